"""Runs one seed, and checks the result. check.py starts it in namespaces of its own."""
import sys
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path

from cluster import DATABASE_PORT, Broker, Client, Database, advised_settings, start_pooler
from faults import draw_faults, inject
from hosts import Host, Network

ROUTES = ["direct", "local PgBouncer", "remote PgBouncer"]
HEALING_SECONDS = 60
SESSION_TTL = 10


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


def check_connections(database, clients):
    def on_server():
        return {line for line in database.query("select client_addr, client_port from pg_stat_activity")}

    # A connection that opens or closes meanwhile is not in both lists of the server.
    before = on_server()
    alive = {f"{host.address}|{own}" for host in clients for own, other in host.connections() if other == DATABASE_PORT}
    time.sleep(2)
    addresses = {str(host.address) for host in clients}
    dead = [end for end in (before & on_server()) - alive if end.partition("|")[0] in addresses]
    if dead:
        yield f"the server keeps {len(dead)} dead connections"


def check_owners(brokers):
    periods = sorted((bundle, int(start), int(end), broker.name)
                     for broker in brokers for bundle, start, end in broker.printed("SERVED"))
    if not periods:
        yield "no broker has printed its bundles"
    for (bundle, _, end, first), (next_bundle, start, _, second) in pairwise(periods):
        if bundle == next_bundle and start < end:
            yield f"{first} and {second} have both served {bundle}"


def may_be_fenced(write, faults, began):
    """Whether a fault may have cost the write's broker its session, while the others kept theirs."""
    def cuts_off(fault):
        return fault.kind != "forgotten connections" and fault.seconds > SESSION_TTL / 2 and fault.percent >= 10

    return any(fault.host.name == write.broker and write.sent_at - began < fault.end + SESSION_TTL
               for fault in filter(cuts_off, faults))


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
    faults = draw_faults(seed, brokers, servers)
    lost_hosts = [fault.host for fault in faults if fault.kind == "lost host"]
    survivors = [broker for broker in brokers if broker not in lost_hosts]

    client = Client(survivors, seed, seconds=300)
    began = time.monotonic()
    inject(network, faults)
    time.sleep(HEALING_SECONDS)

    yield from check_locks(database)
    if refused := client.write_all_keys(survivors):
        yield f"{len(refused)} keys accept no write, such as {refused[0]}"
    yield from check_connections(database, survivors + servers)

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
    forbidden = Counter(write.broker for write in lost if not (caches and may_be_fenced(write, faults, began)))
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
