"""Runs one seed, and checks the result. check.py starts it in namespaces of its own."""
import sys
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path

from cluster import DATABASE_PORT, Broker, Client, Database, advised_settings, start_pooler
from faults import draw_faults, draw_partial_fault, inject
from hosts import Host, Network

ROUTES = ["direct", "local PgBouncer", "remote PgBouncer"]
HEALING_SECONDS = 60
SESSION_TTL = 10
# What docs/guarantees.md allows a leader that cannot use the log.
TAKEOVER_SECONDS = 40
# The client's end of a connection in pg_stat_activity.
END = "concat(host(client_addr), '|', client_port)"


def start_servers(network, route):
    """Returns the URL for the brokers, and the hosts, that of the database first."""
    database = Database(network, "database")
    if route == "direct":
        return database.start(), [database]
    if route == "local PgBouncer":
        # It never notices a dead client, so the brokers have to end their transactions themselves.
        database.start()
        return start_pooler(database, database), [database]
    database.start(*advised_settings("postgresql.conf"))
    pooler = Host(network, "pooler")
    return start_pooler(pooler, database, *advised_settings("pgbouncer.ini")), [database, pooler]


def check_locks(database):
    holders = database.query("""select state, now() - xact_start, left(query, 60) from pg_stat_activity
        where usename = 'app' and xact_start < now() - interval '10 s' and pid in (select pid from pg_locks)""")
    if holders:
        yield f"{len(holders)} old transactions hold locks, such as {holders[0]}"


def died_while_opening(database, end):
    """Whether the broker may not have learned the backend of this connection, which it needs to terminate it."""
    last_query = "".join(database.query(f"select query from pg_stat_activity where {END} = '{end}'"))
    if not last_query:
        return True
    # The answer to the engine's first query names the backend. If that answer has arrived, there is no excuse.
    is_first_query = last_query.startswith("select set_config(name, wanted")
    address, port = end.split("|")
    return is_first_query and database.has_unacknowledged_data(address, port)


def check_connections(database, clients, route):
    def on_server():
        return {line for line in database.query("select client_addr, client_port from pg_stat_activity")}

    # A connection that opens or closes meanwhile is not in both lists of the server.
    before = on_server()
    alive = {f"{host.address}|{own}" for host in clients for own, other in host.connections() if other == DATABASE_PORT}
    time.sleep(2)
    addresses = {str(host.address) for host in clients}
    dead = [end for end in (before & on_server()) - alive if end.partition("|")[0] in addresses]
    if route == "direct":
        # Only TCP settings on the server end these soon, and it has none (docs/postgres.md).
        dead = [end for end in dead if not died_while_opening(database, end)]
    if dead:
        example = database.query(f"""select backend_start, state, left(query, 60) from pg_stat_activity
            where {END} = '{dead[0]}'""")
        yield f"the server keeps {len(dead)} dead connections, such as {example}"


def check_owners(brokers):
    periods = sorted((bundle, int(start), int(end), broker.name)
                     for broker in brokers for bundle, start, end in broker.printed("SERVED"))
    if not periods:
        yield "no broker has printed its bundles"
    for (bundle, _, end, first), (next_bundle, start, _, second) in pairwise(periods):
        if bundle == next_bundle and start < end:
            yield f"{first} and {second} have both served {bundle}"


def check_takeover(lost_host, lost_at, survivors):
    def served(broker, first, last):
        return {bundle for bundle, start, _ in broker.printed("SERVED") if first < int(start) / 1e9 < last}

    orphans = served(lost_host, lost_at - SESSION_TTL, lost_at)
    if not orphans:
        yield f"{lost_host.name} had no bundle to take over"
    if unserved := orphans.difference(*(served(broker, lost_at, lost_at + TAKEOVER_SECONDS) for broker in survivors)):
        yield f"{len(unserved)} bundles of {lost_host.name} were not taken over within {TAKEOVER_SECONDS} s"


def may_be_fenced(write, flushes, faults, began):
    """Whether the write was still cached when a fault may have cost its broker alone its session."""
    later = [flush for flush in flushes if flush.bundle == write.bundle and flush.at > write.at]
    if any(flush.fence == write.fence for flush in later):
        return False

    def cuts_off(fault):
        spares_session = fault.kind in ("forgotten connections", "only old connections")
        return not spares_session and fault.seconds > SESSION_TTL / 2 and fault.percent >= 10

    def had_moved_before(fault):
        return any(flush.at - began < fault.start for flush in later)

    return any(fault.host.name == write.broker and write.at - began < fault.end + SESSION_TTL
               for fault in faults if cuts_off(fault) and not had_moved_before(fault))


def run_seed(seed, service, logs):
    """Yields what went wrong."""
    caches = seed % 2 == 1
    route = ROUTES[seed // 2 % len(ROUTES)]
    network = Network(logs)
    url, servers = start_servers(network, route)
    database = servers[0]
    brokers = [Broker(network, name) for name in ("red", "green", "blue")]
    for broker in brokers:
        broker.start(service, url, caches)
    is_partial = seed % 5 == 4
    faults = draw_partial_fault(seed, brokers) if is_partial else draw_faults(seed, brokers, servers)
    lost_hosts = [fault.host for fault in faults if fault.kind == "lost host"]
    survivors = [broker for broker in brokers if broker not in lost_hosts]

    client = Client(survivors, seed, seconds=300)
    # The brokers print the times of this clock.
    began = time.clock_gettime(time.CLOCK_BOOTTIME)
    inject(network, faults)
    time.sleep(HEALING_SECONDS)

    if is_partial:
        _, loss = faults
        yield from check_takeover(loss.host, began + loss.start, survivors)
    yield from check_locks(database)
    if refused := client.write_all_keys(survivors):
        yield f"{len(refused)} keys accept no write, such as {refused[0]}"
    yield from check_connections(database, survivors + servers, route)

    # A lost host cannot flush, but it must stop too, and report that. The others stop under load, one at a time.
    for broker in lost_hosts:
        broker.process.terminate()
    for broker in survivors:
        broker.process.terminate()
        if broker.process.wait(60) != 0:
            yield f"{broker.name} did not stop cleanly"
    for broker in lost_hosts:
        broker.process.wait(60)
    client.stop()
    yield from check_owners(brokers)

    stored = set(map(int, database.query("table writes")))
    lost = [write for write in client.acknowledged if write.number not in stored]
    reported = {broker.name: broker.reported_losses() for broker in brokers}
    flushes = [flush for broker in brokers for flush in broker.flushes()]
    forbidden = Counter(write.broker for write in lost if not (caches and may_be_fenced(write, flushes, faults, began)))
    unreported = Counter(write.broker for write in lost if write.bundle not in reported[write.broker])
    if forbidden:
        yield f"acknowledged writes were lost against the guarantees: {dict(forbidden)}"
    if unreported:
        yield f"acknowledged writes were lost without a report: {dict(unreported)}"
    print(f"{'caching' if caches else 'storing'}, {route}: {len(client.acknowledged)} writes, {len(lost)} lost")


if __name__ == "__main__":
    status = 0
    for failure in run_seed(int(sys.argv[1]), sys.argv[2], Path(sys.argv[3])):
        print("FAILURE:", failure)
        status = 1
    sys.exit(status)
