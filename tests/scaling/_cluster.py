"""A cluster of `$KONTIKI_BIN` that can grow, on loopback or in network namespaces."""

import contextlib
import ctypes
import itertools
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from _processes import Failure, run
from checks import eventually, require
from cluster import reserve_ports

LISTENERS = ("client", "peer", "http", "kafka", "sqs", "amqp")
# Only ends a check that hangs.
TIMEOUT_S = 120
CLONE_NEWNET = 0x40000000


class Skipped(Exception):
    """The host cannot run the check."""


class Cluster(contextlib.ExitStack):
    def __init__(self, directory: Path, *settings: str) -> None:
        super().__init__()
        self.directory, self.settings = directory, settings
        self.binary = os.environ["KONTIKI_BIN"]
        self.environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("KONTIKI_", "OTEL_"))
        }
        self.listeners: dict[int, dict[str, str]] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.members = ""
        self.ports = self.free_ports()
        self.turns = {it: itertools.count() for it in LISTENERS}

    def free_ports(self) -> Iterator[int]:
        while True:
            reservation, ports = reserve_ports()
            self.enter_context(reservation)
            yield from ports

    def prepare_host(self, node: int) -> str:
        return "127.0.0.1"

    def server_command(self, node: int) -> list[str]:
        return [self.binary, "server"]

    def addresses(self, listener: str) -> str:
        return ",".join(self.listeners[node][listener] for node in list(self.processes))

    def next_address(self, listener: str) -> str:
        """Returns the running nodes in turn, as a load balancer does."""
        addresses = self.addresses(listener).split(",")
        return addresses[next(self.turns[listener]) % len(addresses)]

    def add_nodes(self, total: int) -> None:
        nodes = range(len(self.listeners) + 1, total + 1)
        for node in nodes:
            host = self.prepare_host(node)
            self.listeners[node] = {it: f"{host}:{next(self.ports)}" for it in LISTENERS}
        self.members = self.members or ",".join(
            f"{node}={self.listeners[node]['peer']}" for node in nodes
        )
        for node in nodes:
            self.start(node)
        self.wait_until_healthy()

    def start(self, node: int) -> None:
        command = [
            *self.server_command(node),
            f"--node-id={node}",
            f"--data-dir={self.directory}/data/{node}",
            *(f"--{it}-listen={at}" for it, at in self.listeners[node].items()),
            *(f"--{it}-listen=off" for it in ("management", "registry", "kurrentdb")),
            f"--initial-members={self.members}",
            f"--parent-pid={os.getpid()}",
            *(f"--set={setting}" for setting in self.settings),
        ]
        self.directory.mkdir(exist_ok=True)
        with open(self.directory / f"node-{node}.log", "ab") as log:
            process = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)
        self.processes[node] = self.enter_context(process)
        self.callback(process.kill)

    def kill(self, node: int) -> None:
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def command(self, words: str, timeout_s: float = 5 * TIMEOUT_S) -> Any:
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise Failure(f"node {node} exited with status {process.returncode}")
        flags = f"--bootstrap={self.addresses('client')}", "--output=json"
        done = subprocess.run(
            [self.binary, *flags, *words.split()],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout_s,
        )
        detail = f"status {done.returncode}: {done.stderr}{done.stdout[-2000:]}"
        require(done.returncode == 0, f"kontiki {words}", detail)
        return json.loads(done.stdout or "null")

    def wait_until_healthy(self) -> None:
        nodes = len(self.processes)
        self.command(f"cluster health --wait={TIMEOUT_S}s --nodes={nodes}")

    def shards(self) -> dict[int, Any]:
        return {it["shard"]: it for it in self.command("cluster describe")["shards"]}

    def leader(self, shard: int) -> int:
        def elected() -> int:
            leader: int = self.shards()[shard]["leader"]
            require(leader in self.processes, "leader", f"shard {shard} has none")
            return leader

        return eventually(elected, TIMEOUT_S)

    def partitions(self, name: str) -> Any:
        """Describes the partitions of a topic or queue."""
        return self.command(f"topic describe {name}")["partitions"]

    def shard_of(self, name: str) -> int:
        return int(self.partitions(name)[0]["shard"])

    def other_shard(self, source: int) -> int:
        """Returns the next data shard, preferably one with another leader."""
        shards = self.shards()
        others = sorted(set(shards) - {0, source}, key=lambda it: it < source)
        return min(others, key=lambda it: shards[it]["leader"] == shards[source]["leader"])

    def rebalance(self) -> None:
        self.command(f"cluster rebalance --wait={TIMEOUT_S}s")
        self.wait_until_healthy()

    def grow(self, total: int) -> None:
        self.add_nodes(total)
        self.command("cluster add-shards --per-node=2")
        self.rebalance()
        moves = self.command("cluster rebalance --partitions")["moves"]
        moved = sum(it["state"] == "moved" for it in moves)
        print(f"  grew to {total} nodes; {moved} of {len(moves)} moves succeeded")
        require(moved, "growth", "`rebalance --partitions` moved nothing")
        self.rebalance()


class LimitedCluster(Cluster):
    """Each node has its own network namespace, and one link to a private bridge.

    The calling thread enters the bridge's namespace, and never leaves it.
    """

    def __init__(self, directory: Path, *settings: str) -> None:
        super().__init__(directory, *settings)
        self.namespaces: dict[int, list[str]] = {}
        try:
            if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
                raise OSError(f"unshare: {os.strerror(ctypes.get_errno())}")
            for line in (
                "ip link set lo up",
                "ip link add name switch up type bridge",
                "ip address add 10.0.0.254/24 dev switch",
                "ip link add name probe type veth",
                "tc qdisc add dev probe root tbf rate 1mbit burst 16k latency 1s",
                "nsenter --version",
            ):
                run(*line.split())
        except (OSError, Failure) as error:
            raise Skipped(
                "needs root (or `unshare --map-root-user`), ip, tc and nsenter, and a "
                f"kernel with bridge, veth and tbf: {error}"
            ) from None

    def prepare_host(self, node: int) -> str:
        # This process keeps the namespace until its input is closed.
        command = "unshare", "--net", "sh", "-c", "echo && exec cat"
        pipe = subprocess.PIPE
        holder = self.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe))
        require(holder.stdout and holder.stdout.readline(), "unshare", "failed")
        inside = self.namespaces[node] = ["nsenter", "--net", f"--target={holder.pid}"]
        peer = f"peer name eth0 netns {holder.pid}"
        run(*f"ip link add name node{node} up master switch type veth {peer}".split())
        run(*inside, *f"ip address add 10.0.0.{node}/24 dev eth0".split())
        for device in ("lo", "eth0"):
            run(*inside, "ip", "link", "set", device, "up")
        return f"10.0.0.{node}"

    def server_command(self, node: int) -> list[str]:
        return [*self.namespaces[node], self.binary, "server", "--insecure"]

    @contextlib.contextmanager
    def limited(self, mbit: float) -> Iterator[None]:
        """Limits both directions of each node's link."""
        ends: list[tuple[list[str], str]] = []
        for node, inside in self.namespaces.items():
            ends += [(inside, "eth0"), ([], f"node{node}")]
        limit = f"tbf rate {mbit}mbit burst 16k latency 1s"
        for inside, device in ends:
            run(*inside, *f"tc qdisc add dev {device} root {limit}".split())
        yield
        for inside, device in ends:
            run(*inside, *f"tc qdisc del dev {device} root".split())
