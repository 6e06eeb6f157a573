"""Runs brokers and PostgreSQL on test hosts, and drops packets between them (tests/network/README.md)."""
import argparse
import os
import shutil
import subprocess
import sys
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import ISOLATE, run

DIRECTORY = Path(__file__).resolve().parent
ROOT = DIRECTORY.parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
SEED_TIMEOUT = 600


def seeds(text):
    ranges = [part.split("-", 1) for part in text.split(",")]
    numbers = sorted({seed for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)})
    if not numbers:
        raise ValueError(text)
    return numbers


def build_service(release):
    """Returns the path of today's service, built with today's libraries or with those of a commit."""
    build = ["cargo", "build", "--quiet", "--example", "network-service", "--target-dir"]
    if not release:
        run(*build, TARGET, "--locked", "--workspace", cwd=ROOT)
        return TARGET / "debug/examples/network-service"
    commit = run("git", "rev-parse", "--verify", "--short", release, cwd=ROOT).strip()
    tree = TARGET / "network" / commit
    tree.mkdir(parents=True, exist_ok=True)
    run("git", "archive", "--output", tree / "sources.tar", commit, cwd=ROOT)
    run("tar", "-xf", "sources.tar", cwd=tree)
    shutil.copytree(DIRECTORY, tree / "tests/network", dirs_exist_ok=True)
    run("sed", "-i", r's|^members = \[|&"tests/network", |', tree / "Cargo.toml")
    run(*build, "target", "--package", "deedbook-network", cwd=tree)
    return tree / "target/debug/examples/network-service"


def passes(seed, service):
    logs = TARGET / "network/logs" / str(seed)
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    scenario = [sys.executable, "-Bu", DIRECTORY / "scenario.py", str(seed), service, logs]
    # Only this signal ends `unshare` while its child runs.
    command = ["timeout", "--foreground", "--signal=KILL", str(SEED_TIMEOUT), *ISOLATE, *scenario]
    result = subprocess.run(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    (logs / "check.log").write_text(result.stdout)
    if result.returncode == 0:
        print(f"seed {seed} passed: {result.stdout.splitlines()[-1]}", flush=True)
    else:
        print(f"seed {seed} FAILED, see {logs}\n{textwrap.indent(result.stdout, '    ')}", end="", flush=True)
    return result.returncode == 0


def main():
    parser = argparse.ArgumentParser(prog="scripts/network", description=__doc__)
    parser.add_argument("--seeds", type=seeds, default="0-29", help="such as 3,10-19 (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=5 * os.cpu_count(), help="seeds at a time (default: %(default)s)")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--release", metavar="COMMIT", help="uses the libraries of this commit")
    source.add_argument("--service", type=Path, help="uses this build of the service")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("the test hosts need root")
    service = (options.service or build_service(options.release)).resolve()

    pool = ThreadPoolExecutor(options.jobs)
    try:
        runs = []
        for seed in options.seeds:
            runs.append(pool.submit(passes, seed, service))
            # Creating a database takes most of a core.
            time.sleep(2)
        passed = sum(started.result() for started in runs)
    finally:
        pool.shutdown(cancel_futures=True)
    print(f"{passed} passed, {len(runs) - passed} failed")
    return passed < len(runs)


if __name__ == "__main__":
    sys.exit(main())
