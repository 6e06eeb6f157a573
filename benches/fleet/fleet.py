"""The broker processes of one cluster, and the events that they go through."""
import collections
import itertools
import math
import random
import statistics
import subprocess
import time
from pathlib import Path

import servers
from host import Failure, connections_to, cpu_seconds, network_bytes, resident_bytes, until

REPORT_INTERVAL_S = 30
# Longer than a session, which lasts 10 s.
FREEZE_S = 12
# Longer than the time after which a broker closes its spare connections.
SETTLE_S = 11
# The times of a pod: until its process runs, between probes of its readiness, and from its SIGTERM to its drain.
STARTUP_S, PROBE_INTERVAL_S, SHUTDOWN_DELAY_S = (4, 12), 2, 8
SIGNAL_GAP_S = 0.02


def build(libraries):
    """Returns the path of broker.rs, as built with `today`'s libraries or those of a commit. A path is returned as it is."""
    if Path(libraries).is_file():
        return Path(libraries).resolve()
    commit = [] if libraries == "today" else [libraries]
    return subprocess.check_output([Path(__file__).resolve().with_name("build"), *commit], text=True).strip()


class Broker:
    def __init__(self, host, program, address, name, share):
        self.name = name
        self.process = host.spawn(name, [program, address, name, share], stdin=subprocess.PIPE, text=True)
        self.log = host.enter_context(open(host.directory / f"{name}.log"))
        self.partial_line = ""
        self.bundles = set()
        self.stop_seconds = None
        # For each kind of event, how often and when it was last seen.
        self.counts, self.seen_at = collections.Counter(), {}

    def send(self, command):
        print(command, file=self.process.stdin, flush=True)

    def read(self):
        *lines, self.partial_line = (self.partial_line + self.log.read()).split("\n")
        for event, _, argument in (line.partition(" ") for line in lines):
            self.counts[event] += 1
            self.seen_at[event] = time.monotonic()
            if event == "acquire":
                self.bundles.add(argument)
            elif event == "release":
                self.bundles.discard(argument)
            elif event == "stopped":
                self.stop_seconds = float(argument)


class Fleet:
    """New brokers use the programs in turn. The first broker leads until it is stopped or loses its session."""

    def __init__(self, host, server, programs, size, seed, bundle_count):
        self.host, self.server, self.programs = host, server, itertools.cycle(programs)
        self.random = random.Random(seed)
        self.bundle_count, self.share = bundle_count, bundle_count // size
        self.all, self.live, self.leaving = [], [], []
        self.connections_max, self.observed_at = 0, 0
        leader = self.add()
        self.until("the first broker leads", lambda: leader.counts["leading"])
        for _ in range(size - 1):
            self.add()
        self.until("all brokers are ready", lambda: all(broker.counts["ready"] for broker in self.live))
        self.place(leader)
        self.settle(SETTLE_S)

    def place(self, leader):
        leader.send(f"place {self.bundle_count}")

    def add(self):
        name = f"shop-{self.random.getrandbits(32):08x}"
        broker = Broker(self.host, next(self.programs), self.server.address, name, self.share)
        self.all.append(broker)
        self.live.append(broker)
        return broker

    def observe(self):
        """Reads the brokers' events, but seldom enough to leave them the CPU."""
        if time.monotonic() < self.observed_at + 0.2:
            return
        self.observed_at = time.monotonic()
        self.connections_max = max(self.connections_max, connections_to(self.server.port))
        for broker in self.live + self.leaving:
            status = broker.process.poll()
            broker.read()
            if status == 0 and broker in self.leaving:
                self.leaving.remove(broker)
            elif status is not None:
                raise Failure(f"{broker.name} has exited with status {status}")

    def until(self, what, condition, **options):
        until(what, lambda: self.observe() or condition(), **options)

    def settle(self, seconds):
        """Waits until all bundles are served, and none has been acquired for this long."""
        began = time.monotonic()

        def is_settled():
            served = set().union(*(broker.bundles for broker in self.live))
            changed_at = max(began, *(broker.seen_at.get("acquire", 0) for broker in self.live))
            return not self.leaving and len(served) == self.bundle_count and time.monotonic() >= changed_at + seconds

        self.until("all bundles are served", is_settled)

    def idle(self):
        end = time.monotonic() + REPORT_INTERVAL_S
        self.until("each broker has reported its load", lambda: time.monotonic() >= end)

    def deploy(self):
        """Follows a Deployment of Kubernetes, with its default of 25 % for `maxSurge` and `maxUnavailable`."""
        replicas = len(self.live)
        surge, unavailable = math.ceil(replicas / 4), replicas // 4
        old = self.random.sample(self.live, replicas)
        starts, stops, probe_delays = [], [], {}

        def step():
            now = time.monotonic()
            ready = sum(new.seen_at.get("ready", now) + delay < now for new, delay in probe_delays.items())
            while old and len(old) + ready > replicas - unavailable:
                stops.append((max([now + SHUTDOWN_DELAY_S] + [at + SIGNAL_GAP_S for at, _ in stops]), old.pop()))
            while len(probe_delays) + len(starts) < min(replicas, replicas + surge - len(old)):
                starts.append(now + self.random.uniform(*STARTUP_S))
            while starts and min(starts) < now:
                starts.remove(min(starts))
                probe_delays[self.add()] = self.random.uniform(0, PROBE_INTERVAL_S)
            while stops and stops[0][0] < now:
                _, broker = stops.pop(0)
                self.live.remove(broker)
                self.leaving.append(broker)
                broker.send("stop")
            return ready == replicas and not stops

        self.until("all brokers are replaced", step, step=SIGNAL_GAP_S)
        self.settle(0)

    def tenants(self):
        """A new namespace keeps the log busy, so that brokers keep reading the load reports."""
        for _ in range(3):
            self.live[0].send(f"create tenant-{self.random.getrandbits(32):08x}/carts")
            self.idle()

    def freeze(self):
        servers.freeze(self.server, FREEZE_S)
        self.settle(SETTLE_S)

    def lose(self):
        for broker in self.random.sample(self.live[1:], round(len(self.live) / 3)):
            self.live.remove(broker)
            broker.process.kill()
        self.settle(2)

    def counts(self):
        events = sum((broker.counts for broker in self.all), collections.Counter())
        return {"seconds": time.monotonic(), "server CPU seconds": cpu_seconds(self.server.process.pid),
                "MB on the network": network_bytes() / 1e6, "acquired bundles": events["acquire"],
                "lost sessions": events["lost-session"], "unclean closes": events["unclean"]}

    def measure(self, event):
        """Runs the method of this name, and returns its costs. They do not include reading the server's counters."""
        self.connections_max = 0
        before = self.server.counts() | self.counts()
        running = list(self.live)
        getattr(self, event)()
        after = self.counts() | self.server.counts()
        costs = {name: after[name] - before[name] for name in after}
        if stops := [broker.stop_seconds for broker in running if broker.stop_seconds]:
            costs |= {"seconds of the median stop": statistics.median(stops), "seconds of the slowest stop": max(stops)}
        return costs | {
            "most connections": self.connections_max,
            "MB of the median broker": statistics.median(resident_bytes(broker.process.pid) for broker in self.live) / 1e6,
            "bundles of the fullest broker": max(len(broker.bundles) for broker in self.live)}
