"""One server of each engine, and its counters.

A server gets a session of its own, as a daemon has, so that the scheduler does not let the brokers' threads starve it.
"""
import contextlib
import glob
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.request
from pathlib import Path

from host import LOOPBACK, Failure, children, free_ports, until

NOBODY = 65534


class Postgres:
    # The statements that are counted, by a part of their text. Each call of the engine sets its isolation level.
    STATEMENTS = {"queries": "set transaction isolation", "member lists": ".members", "polls": ".read("}

    def __init__(self, host, brokers):
        installed = sorted(glob.glob("/usr/lib/postgresql/*/bin"), key=lambda tools: -float(Path(tools).parent.name))
        path = os.pathsep.join([*os.get_exec_path(), *installed])
        if not (initdb := shutil.which("initdb", path=path)):
            raise Failure("initdb is missing; on Debian: apt-get install postgresql")
        tools = Path(initdb).resolve().parent
        [self.port] = free_ports(1)
        self.address = f"postgres://app@{LOOPBACK}:{self.port}/postgres"
        # The counters are read through a Unix socket, so that this is not counted as traffic.
        admin = [f"-h{host.directory}", f"-p{self.port}", "-Uadmin", "-dpostgres"]
        self.psql = [tools / "psql", "-XAtq", *admin]

        os.chown(host.directory, NOBODY, NOBODY)  # The server refuses to run as root.
        user = {"user": NOBODY, "group": NOBODY, "extra_groups": []}
        if host.spawn("initdb", [initdb, "-N", "-Uadmin", "-Atrust", "--no-locale", "-EUTF8", "data"], **user).wait():
            raise Failure("initdb failed")
        command = [tools / "postgres", "-Ddata", f"-h{LOOPBACK}", f"-p{self.port}", f"-k{host.directory}",
                   f"--max_connections={20 * brokers}", "--shared_preload_libraries=pg_stat_statements"]
        self.process = host.spawn("postgres", command, signal.SIGQUIT, start_new_session=True, **user)
        await_start(self.process, lambda: subprocess.run([tools / "pg_isready", "-q", *admin], check=True))
        self.query("create extension pg_stat_statements; create role app login; grant all on database postgres to app")

    def query(self, text):
        return subprocess.check_output([*self.psql, "-c", text], text=True).strip().split("|")

    def counts(self):
        sums = ", ".join(f"sum(calls) filter (where strpos(query, '{text}') > 0)" for text in self.STATEMENTS.values())
        row = self.query(f"select {sums} from pg_stat_statements where userid = 'app'::regrole")
        return {name: int(value or 0) for name, value in zip(self.STATEMENTS, row)}


class Etcd:
    METRICS = {"queries": "grpc_server_started_total", "proposals": "etcd_server_proposals_committed_total",
               "leases": "etcd_debugging_lease_granted_total"}

    def __init__(self, host, _brokers):
        self.port, peer_port = free_ports(2)
        self.url, peer = (f"http://{LOOPBACK}:{port}" for port in (self.port, peer_port))
        self.address = f"etcd://{LOOPBACK}:{self.port}/fleet/"
        self.process = host.spawn("etcd", [
            "etcd", "--data-dir=data", f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}",
            "--enable-grpc-gateway=false"], start_new_session=True)
        await_start(self.process, lambda: self.get("health"))

    def get(self, page):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"{self.url}/{page}", timeout=30) as response:
            return response.read().decode()

    def counts(self):
        page = self.get("metrics")
        return {name: int(sum(map(float, re.findall(rf"^{metric}(?:{{.*}})? (\S+)$", page, re.MULTILINE))))
                for name, metric in self.METRICS.items()}


def await_start(process, probe):
    def answers():
        if process.poll() is not None:
            raise Failure("the server did not start")
        with contextlib.suppress(OSError, subprocess.CalledProcessError):
            return probe()

    until("the server answers", answers)


def freeze(server, seconds):
    with contextlib.ExitStack() as resume:
        def stop(pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
                resume.callback(os.kill, pid, signal.SIGCONT)

        stop(server.process.pid)
        for backend in children(server.process.pid):
            stop(backend)
        time.sleep(seconds)
