"""Draws silent faults from a seed, and injects them."""
import math
import random
import sched
import time
from dataclasses import dataclass

from cluster import HTTP_PORT
from hosts import Host

OUTAGES = ["outage", "outage of sent packets", "outage of received packets"]


@dataclass
class Fault:
    kind: str
    host: Host
    start: float
    seconds: float
    # The share of the packets or connections that it affects.
    percent: int = 100

    def __str__(self):
        return f"{self.kind} ({self.percent} %) at {self.host.name}, from {self.start:.0f} s for {self.seconds:.0f} s"

    @property
    def end(self):
        """A fault that never heals counts as over when it has begun."""
        return self.start + (self.seconds if self.seconds < math.inf else 0)

    def matches(self):
        sent, received = self.host.sent, self.host.received
        match self.kind:
            case "outage" | "lost host":
                return [sent, received]
            case "outage of sent packets":
                return [sent]
            case "outage of received packets":
                return [received]
            case "packet loss":
                return [f"{packets} numgen random mod 100 < {self.percent}" for packets in (sent, received)]
            case "forgotten connections":
                connections = self.host.connections()
                chosen = random.Random(self.start).sample(connections, len(connections) * self.percent // 100)
                return [f"{packets} tcp sport {source} tcp dport {destination}" for own, other in chosen
                        for packets, source, destination in ((sent, own, other), (received, other, own))]
            case "only old connections":
                log_port = self.host.next_port_to_send(".read(")
                return [f"{sent} tcp dport != {HTTP_PORT} tcp flags & (syn | ack) == syn",
                        f"{sent} tcp sport {log_port}", f"{received} tcp dport {log_port}"]


def draw_faults(seed, brokers, servers):
    """Two to four faults, which may overlap. At most one broker is lost."""
    draw = random.Random(seed)
    kinds = [*OUTAGES, "outage", "lost host", "packet loss", "forgotten connections", "forgotten connections"]
    faults = []
    for kind in draw.sample(kinds, draw.randint(2, 4)):
        host = draw.choice(draw.choice([brokers, servers]))
        fault = Fault(kind, host, start=draw.uniform(2, 70), seconds=draw.uniform(3, 60))
        if kind == "lost host":
            fault.host = draw.choice(brokers)
            fault.seconds = math.inf
        elif kind == "forgotten connections":
            fault.percent = draw.choice([50, 100])
            fault.seconds = math.inf
        elif kind == "packet loss":
            fault.percent = draw.randint(1, 20)
        faults.append(fault)
    return sorted(faults, key=lambda fault: fault.start)


def draw_partial_fault(seed, brokers):
    """The leader loses its connection for the log, and cannot open any. Meanwhile another broker is lost."""
    draw = random.Random(seed)
    leader, *others = brokers
    # By then the leader has closed the spare connections of its start.
    start = draw.uniform(20, 30)
    return [Fault("only old connections", leader, start, seconds=70),
            Fault("lost host", draw.choice(others), start + draw.uniform(1, 25), seconds=math.inf)]


def inject(network, faults):
    """Returns at the end of the last fault."""
    schedule = sched.scheduler()

    def begin(fault):
        print(time.strftime("%T", time.gmtime()), fault)
        heal = network.drop(*fault.matches())
        if fault.seconds < math.inf:
            schedule.enter(fault.seconds, 0, heal)

    for fault in faults:
        schedule.enter(fault.start, 0, begin, [fault])
    schedule.run()
