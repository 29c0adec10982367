"""The steps of scripts/layout that run clusters. $KONTIKI_BIN is the command line."""

import argparse
import re
import socket
import struct
import subprocess
import time
from collections import Counter
from pathlib import Path

from harness import (
    ENVIRONMENT,
    HOST,
    KONTIKI,
    TIMEOUT_S,
    DevCluster,
    Failure,
    log_tails,
    wait_until,
)
from workloads import WORKLOADS, Target

# The name and flags of each cluster, and the number of messages that a workload sends singly.
TRAINING: list[tuple[str, list[str], int]] = [("plain", [], 150), ("tls", ["--tls"], 30)]
TEST_COUNT = 12
# An entry of the table in coverage.c.
FUNCTION = struct.Struct("=QQ")


class Nodes(DevCluster):
    """A cluster of `server`, with `variables` that its commands do not get."""

    def __init__(self, server: Path, folder: Path, base_port: int, *flags: str) -> None:
        super().__init__(folder, *flags, base_port=base_port)
        self.server = server
        self.variables: dict[str, str] = {}

    def preload(self, name: str) -> None:
        source, library = Path(__file__).with_name(f"{name}.c"), self.folder / f"{name}.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        self.variables["LD_PRELOAD"] = str(library)

    def start(self) -> None:
        self.binary, self.environment = str(self.server), ENVIRONMENT | self.variables
        super().start()
        self.binary, self.environment = KONTIKI, dict(ENVIRONMENT)

    def run_workloads(self, count: int) -> None:
        target = Target(self, count)
        for workload in WORKLOADS:
            started = time.monotonic()
            try:
                workload(target)
            except Exception:
                print(*log_tails(self.data, 10), sep="\n")
                raise
            print(f"  {self.folder.name}: {workload.__name__}, {time.monotonic() - started:.0f} s")
        # Clients that switch to another node would hide these.
        logs = f"{self.log.read_text()}\n{self.node_log()}"
        if problem := re.search(r"^node \d+ exited.*|.*panicked.*", logs, re.MULTILINE):
            raise Failure(problem[0])

    def node_log(self) -> str:
        return "\n".join(log_tails(self.data, 1000))


def survey(server: Path, folder: Path, base_port: int) -> None:
    """Lists the functions that run in the training, in the file `functions` in `folder`."""
    symbols = subprocess.check_output(["readelf", "--wide", "--symbols", server], text=True)
    pattern = r"^ *\d+: (\w+) +\w+ FUNC +\w+ +\w+ +\d+ (\S+)$"
    found = [(int(at, 16), name) for at, name in re.findall(pattern, symbols, re.MULTILINE)]
    table = folder / "coverage"
    table.write_bytes(b"".join(FUNCTION.pack(it, 0) for it in sorted(dict(found))))
    for name, flags, count in TRAINING:
        cluster = Nodes(server, folder / f"survey-{name}", base_port, *flags)
        cluster.preload("coverage")
        cluster.variables["COVERAGE"] = str(table)
        with cluster:
            cluster.run_workloads(count)
        cluster.destroy()

    has_run = dict(FUNCTION.iter_unpack(table.read_bytes()))
    # BOLT cannot follow some of ring's assembly code.
    names = {name for at, name in found if has_run[at] and not name.startswith("ring_core_")}
    # BOLT numbers the local symbols of each name.
    copies = Counter(name for _, name in found)
    numbered = [f"{name}/{number + 1}" for name in names for number in range(copies[name])]
    (folder / "functions").write_text("\n".join([*names, *numbered]))
    print(f"  {sum(has_run.values())} of {len(has_run)} functions ran")


def train(server: Path, folder: Path, base_port: int) -> None:
    """Leaves a profile of each node in `folder`."""
    for name, flags, count in TRAINING:
        with Nodes(server, folder / name, base_port, *flags) as cluster:
            cluster.run_workloads(count)
        # A process writes its profile when it exits. That of `kontiki dev` itself is left out.
        for node, pid in cluster.pids().items():
            profile = cluster.folder / f"profile.{pid}.fdata"
            if not profile.exists():
                raise Failure(f"node {node} wrote no profile:\n{cluster.log.read_text()}")
            profile.rename(folder / profile.name)
        cluster.destroy()


def test(server: Path, folder: Path, base_port: int) -> None:
    with Nodes(server, folder / "test", base_port, "--tls") as cluster:
        cluster.run_workloads(TEST_COUNT)
    cluster.destroy()

    cluster = Nodes(server, folder / "faults", base_port)
    cluster.preload("faults")
    with cluster:
        check_panic(cluster)
    check_exception(cluster)


def check_panic(cluster: Nodes) -> None:
    """A panic ends only its connection, whose destructors close the socket."""
    # ApiVersions 0, with the correlation id of faults.c and without a client id.
    request = struct.pack(">hh4sh", 18, 0, b"trap", -1)
    with socket.create_connection((HOST, cluster.port("kafka")), TIMEOUT_S) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        while connection.recv(4096):
            pass
    wait_until(lambda: "task panicked" in cluster.node_log(), "the panic in the log")
    cluster.command("queue", "create", "after-panic", node=1)
    cluster.command("queue", "send", "after-panic", "hello", node=1)
    print("  a panic is caught")


def check_exception(cluster: Nodes) -> None:
    """RocksDB catches a C++ exception, and returns its text as an error."""
    # A value in TOMBSTONE_LIMITS of storage/rocks/src/tuning.rs.
    cluster.variables["UNPARSABLE"] = "32768"
    try:
        with cluster:
            pass
    except Failure:
        log = cluster.node_log()
        if "Error parsing memtable_op_scan_flush_trigger" not in log:
            raise
        print("  a C++ exception is caught")
    else:
        raise Failure("faults.c caused no exception: compare it with TOMBSTONE_LIMITS")


if __name__ == "__main__":
    steps = {"survey": survey, "train": train, "test": test}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("step", choices=steps)
    parser.add_argument("server", type=Path)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--base-port", type=int, default=0, help="the first of 30 free ports")
    options = parser.parse_args()
    steps[options.step](options.server.resolve(), options.folder.resolve(), options.base_port)
