"""Test hosts: network namespaces around a bridge that can drop packets. It knows nothing of deedbook."""
import json
import os
import socket
import subprocess
import time
from ipaddress import IPv4Network
from pathlib import Path

# The kernel ends all processes of these namespaces with the first one, and removes their links and files.
ISOLATE = ["unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]

SUBNET = IPv4Network("192.0.2.0/24")

ALL_PROTOCOLS = 3
# The source port follows the headers of Ethernet and IPv4.
SOURCE_PORT = slice(34, 36)

# A packet that is dropped on the bridge causes no error at its sender.
CHAINS = "chain faults { }\n" + "".join(
    f"chain {hook} {{ type filter hook {hook} priority 0; jump faults; }}\n" for hook in ("input", "forward", "output"))


def run(*command, **options):
    return subprocess.run(list(map(str, command)), check=True, text=True, stdout=subprocess.PIPE, **options).stdout


def wait_for(what, condition, seconds=60):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.2)


class Network:
    """The bridge, on which the calling process has an address too. That process must run under ISOLATE."""

    def __init__(self, logs):
        if os.getpid() != 1 or json.loads(run("ip", "-json", "route")):
            raise RuntimeError("the test hosts need namespaces of their own, without a route out")
        self.logs = logs
        self.addresses = SUBNET.hosts()
        self.tables = 0
        for directory in "/run", "/dev/shm":
            run("mount", "-t", "tmpfs", "tmpfs", directory)
        run("ip", "link", "add", "name", "switch", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{next(self.addresses)}/{SUBNET.prefixlen}", "dev", "switch")

    def drop(self, *matches):
        """Drops the TCP packets that fit any of these matches of nftables. Returns a function that ends the fault."""
        self.tables += 1
        table = f"bridge fault{self.tables}"
        rules = "".join(f"add rule {table} faults {match} meta l4proto tcp drop\n" for match in matches)
        run("nft", "-f", "-", input=f"table {table} {{ {CHAINS} }}\n{rules}")
        return lambda: run("nft", f"delete table {table}")


class Host:
    def __init__(self, network, name):
        self.network = network
        self.name = name
        self.address = next(network.addresses)
        self.sent = f"ip saddr {self.address}"
        self.received = f"ip daddr {self.address}"
        self.directory = Path("/run") / name
        self.directory.mkdir()
        self.log = network.logs / f"{name}.log"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", "name", name, "up", "master", "switch", "type", "veth", "peer", "eth0", "netns", name)
        self.run("ip", "link", "set", "lo", "up")
        # With one segment in each packet, the rules see packets as a wire would.
        self.run("ip", "link", "set", "eth0", "up", "gso_max_segs", 1)
        self.run("ip", "address", "add", f"{self.address}/{SUBNET.prefixlen}", "dev", "eth0")

    def run(self, *command):
        return run("ip", "netns", "exec", self.name, *command)

    def spawn(self, *command, **variables):
        """Starts a process. With a TMPDIR for each host, no broker can witness the exit of another."""
        variables |= {"PATH": os.environ["PATH"], "TMPDIR": self.directory}
        with self.log.open("a") as log:
            return subprocess.Popen(["ip", "netns", "exec", self.name, *command], cwd=self.directory, env=variables,
                                    stdout=log, stderr=log)

    def connections(self):
        """The local and the remote port of each open connection."""
        lines = self.run("ss", "-Htn", "state", "established").splitlines()
        return [tuple(int(end.rpartition(":")[2]) for end in line.split()[2:4]) for line in lines]

    def has_unacknowledged_data(self, address, port):
        """Whether it has sent data to this peer that was not acknowledged."""
        lines = self.run("ss", "-Htn", "state", "established", "dst", f"{address}:{port}").splitlines()
        return any(int(line.split()[1]) > 0 for line in lines)

    def next_port_to_send(self, text):
        """Waits for a request with this text on the host's link, and returns the local port of its connection."""
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as link:
            link.bind((self.name, ALL_PROTOCOLS))
            while text.encode() not in (packet := link.recv(2048)):
                pass
        return int.from_bytes(packet[SOURCE_PORT], "big")
