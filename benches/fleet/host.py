"""The processes of a run, and the network namespace that they share."""
import contextlib
import ctypes
import os
import re
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

LOOPBACK = "127.0.0.1"
CLONE_NEWNET = 0x40000000
TCP_ESTABLISHED = "01"


class Failure(Exception):
    """A problem that is reported without a traceback."""


class Host(contextlib.ExitStack):
    """Starts processes, each with a log in the directory, and ends them when it is closed."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory

    def spawn(self, name, command, stop=signal.SIGKILL, **options):
        with open(self.directory / f"{name}.log", "a") as log:
            process = subprocess.Popen(list(map(str, command)), cwd=self.directory, stdout=log, stderr=log, **options)
        self.callback(process.wait)
        self.callback(process.send_signal, stop)
        return process


def run(main):
    """Exits with the result of a function. A signal unwinds it, so that its processes are ended."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        sys.exit(main())
    except (Failure, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


def isolate():
    """Moves to a network that has only a loopback device, so that all its traffic is the benchmark's."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise Failure("cannot create a network namespace; run this as root")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def free_ports(count):
    with contextlib.ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()[1] for _ in range(count)]


def network_bytes():
    """Both directions, with the headers of the packets."""
    return int(re.search(r"lo:\s*(\d+)", Path("/proc/self/net/dev").read_text())[1])


def connections_to(port):
    sockets = map(str.split, Path("/proc/self/net/tcp").read_text().splitlines())
    return sum(local.endswith(f":{port:04X}") and state == TCP_ESTABLISHED for _, local, _, state, *_ in sockets)


def resident_bytes(pid):
    """Without the program's code, which its processes share."""
    return 1024 * int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])


def children(pid):
    return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def cpu_seconds(pid):
    """Includes the children, both running and ended."""
    try:
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") + sum(map(cpu_seconds, children(pid)))
    except (FileNotFoundError, ProcessLookupError):
        return 0


def until(what, condition, step=0.2, seconds=300):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {what}")
        time.sleep(step)
