"""PostgreSQL, PgBouncer and the brokers of service.rs on test hosts, and a client that records each write."""
import http.client
import random
import re
import shutil
import threading
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import Host, run, wait_for

MANUAL = Path(__file__).resolve().parents[2] / "docs/postgres.md"
AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
DATABASE_PORT = 5432
POOLER_PORT = 6432
HTTP_PORT = 8080
KEYS = [f"key-{number}" for number in range(36)]
WRITES_PER_SECOND = 9

# The manual advises 20 connections for each broker.
CONNECTIONS = 60


class Database(Host):
    def start(self, *settings):
        """Returns its URL."""
        self.programs = max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda tools: float(tools.parent.name))
        shutil.chown(self.directory, "postgres")
        data = self.directory / "data"
        run(*AS_POSTGRES, self.programs / "initdb", "-N", "-Atrust", "--no-locale", "-EUTF8", data, cwd="/")
        (data / "pg_hba.conf").write_text("local all all trust\nhost all all all trust\n")
        options = [f"--{setting}" for setting in (f"max_connections={CONNECTIONS + 5}", *settings)]
        self.spawn(*AS_POSTGRES, self.programs / "postgres", "-D", data, "-h*", "-k", self.directory, *options)
        wait_for("PostgreSQL", lambda: "ready to accept" in self.log.read_text())
        self.query("""create role app login; alter database postgres owner to app; set role app;
            create table bundles (name text primary key); create table writes (number bigint primary key)""")
        return f"postgres://app@{self.address}:{DATABASE_PORT}/postgres"

    def query(self, sql):
        """Uses the Unix socket, which no fault affects."""
        psql = [self.programs / "psql", "-XAt", "-h", self.directory, "-p", DATABASE_PORT, "-Upostgres", "-dpostgres"]
        return run(*psql, "-c", sql, env={}).splitlines()


def advised_settings(file):
    """The settings that the manual gives for a configuration file."""
    block = re.search(rf"```ini\n# {re.escape(file)}\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    return ["".join(line.split()) for line in block.splitlines()]


def start_pooler(host, database, *settings):
    """Returns its URL."""
    (host.directory / "users").write_text('"app" ""\n')
    (host.directory / "pgbouncer.ini").write_text("\n".join([
        "[databases]", f"postgres = host={database.address} port={DATABASE_PORT}",
        "[pgbouncer]", f"listen_addr = {host.address}", f"listen_port = {POOLER_PORT}", "unix_socket_dir =",
        "auth_type = trust", "auth_file = users", "pool_mode = transaction", f"default_pool_size = {CONNECTIONS}",
        "max_client_conn = 500", *settings, ""]))
    host.spawn(*AS_POSTGRES, "pgbouncer", "pgbouncer.ini")
    wait_for("PgBouncer", lambda: "process up" in host.log.read_text())
    return f"postgres://app@{host.address}:{POOLER_PORT}/postgres"


class Broker(Host):
    def start(self, service, url, caches):
        style = {"CACHES": "1"} if caches else {}
        address = f"{self.address}:{HTTP_PORT}"
        self.process = self.spawn(service, NAME=self.name, ADDRESS=address, DATABASE_URL=url, **style)
        wait_for(self.name, lambda: self.printed("LISTENING"))

    def printed(self, word):
        """The other words of each line of its output that begins with this one."""
        return [line.split()[1:] for line in self.log.read_text().splitlines() if line.startswith(word)]

    def flushes(self):
        """Those that succeeded, each with a time just before it read the cache."""
        return [Flush(bundle, fence, int(nanoseconds) / 1e9) for bundle, fence, nanoseconds in self.printed("FLUSHED")]

    def reported_losses(self):
        """The bundles in the report of `close`, and those whose `release` it has logged as failed."""
        failed = re.findall(r"a hook failed.* kind=release bundle=(\S+)", self.log.read_text(), re.IGNORECASE)
        return {*failed, *(bundle for bundle, in self.printed("LEFT"))}

    def post(self, path, seconds):
        """The status and the body of the response."""
        connection = http.client.HTTPConnection(str(self.address), HTTP_PORT, timeout=seconds)
        try:
            connection.request("POST", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return None, repr(error)
        finally:
            connection.close()


Write = namedtuple("Write", "number broker bundle fence at")
Flush = namedtuple("Flush", "bundle fence at")


class Client:
    """Writes a new number to each key in turn, through any broker, for `seconds` at most."""

    def __init__(self, brokers, seed, seconds):
        self.acknowledged = []
        self.numbers = iter(range(2**62))
        self.stopped = threading.Event()
        self.requests = ThreadPoolExecutor(max_workers=500)
        self.thread = threading.Thread(target=self.send_all, args=(brokers, random.Random(seed), seconds), daemon=True)
        self.thread.start()

    def send_all(self, brokers, draw, seconds):
        for index in range(int(seconds * WRITES_PER_SECOND)):
            if self.stopped.wait(1 / WRITES_PER_SECOND):
                return
            # An impatient client makes the service drop a transaction. A patient one outlasts the TCP timeout.
            self.requests.submit(self.write, draw.choice(brokers), KEYS[index % len(KEYS)], draw.choice([3, 40]))

    def write(self, broker, key, seconds):
        """Returns why the write failed, or None."""
        number = next(self.numbers)
        status, body = broker.post(f"/sets/{key}/{number}", seconds)
        if status != 200:
            return f"{key} through {broker.name}: {status} {body}"
        *owner, nanoseconds = body.split()
        self.acknowledged.append(Write(number, *owner, int(nanoseconds) / 1e9))

    def write_all_keys(self, brokers):
        """Writes each key once. Returns the failures."""
        def write(index):
            return self.write(brokers[index % len(brokers)], KEYS[index], 10)
        with ThreadPoolExecutor(max_workers=6) as requests:
            return list(filter(None, requests.map(write, range(len(KEYS)))))

    def stop(self):
        self.stopped.set()
        self.thread.join()
        self.requests.shutdown()
