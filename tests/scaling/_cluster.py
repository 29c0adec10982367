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

from _processes import run
from checks import eventually, require
from harness import HOST, LISTENERS, Failure, ServerCluster, reserve_ports

# Only ends a check that hangs.
TIMEOUT_S = 120
CLONE_NEWNET = 0x40000000


class Skipped(Exception):
    """The host cannot run the check."""


class Cluster(ServerCluster):
    # These tests account for every message, or compare all findings, themselves.
    checks_losses = False

    def __init__(self, directory: Path, *settings: str) -> None:
        super().__init__(directory, *settings, nodes=0, off=["management", "registry", "kurrentdb"])
        self.turns = {it: itertools.count() for it in LISTENERS}

    def prepare_host(self, node: int) -> str:
        return HOST

    def addresses(self, listener: str, first: int = 0) -> str:
        """Omits the nodes that are not running."""
        nodes = sorted(self.running, key=lambda node: node != first)
        return ",".join(self.address(listener, node) for node in nodes)

    def next_address(self, listener: str) -> str:
        """Returns the running nodes in turn, as a load balancer does."""
        addresses = self.addresses(listener).split(",")
        return addresses[next(self.turns[listener]) % len(addresses)]

    def add_nodes(self, total: int) -> None:
        nodes = range(len(self.listeners) + 1, total + 1)
        for node in nodes:
            self.add_node(reserve_ports(), self.prepare_host(node))
        for node in nodes:
            self.start_node(node)
        self.wait_until_healthy()

    def json(self, words: str, timeout_s: float = 5 * TIMEOUT_S) -> Any:
        self.check_running()
        done = self.run("--output=json", *words.split(), timeout_s=timeout_s)
        detail = f"status {done.returncode}: {done.stderr}{done.stdout[-2000:]}"
        require(done.returncode == 0, f"kontiki {words}", detail)
        return json.loads(done.stdout or "null")

    def wait_until_healthy(self) -> None:
        nodes = len(self.running)
        self.json(f"cluster health --wait={TIMEOUT_S}s --nodes={nodes}")

    def shards(self) -> dict[int, Any]:
        return {it["shard"]: it for it in self.json("cluster describe")["shards"]}

    def leader(self, shard: int) -> int:
        def elected() -> int:
            leader: int = self.shards()[shard]["leader"]
            require(leader in self.running, "leader", f"shard {shard} has none")
            return leader

        return eventually(elected, TIMEOUT_S)

    def partitions(self, name: str) -> Any:
        """Describes the partitions of a topic or queue."""
        return self.json(f"topic describe {name}")["partitions"]

    def shard_of(self, name: str) -> int:
        return int(self.partitions(name)[0]["shard"])

    def other_shard(self, source: int) -> int:
        """Returns the next data shard, preferably one with another leader."""
        shards = self.shards()
        others = sorted(set(shards) - {0, source}, key=lambda it: it < source)
        return min(others, key=lambda it: shards[it]["leader"] == shards[source]["leader"])

    def rebalance(self) -> None:
        self.json(f"cluster rebalance --wait={TIMEOUT_S}s")
        self.wait_until_healthy()

    def grow(self, total: int) -> None:
        self.add_nodes(total)
        self.json("cluster add-shards --per-node=2")
        self.rebalance()
        moves = self.json("cluster rebalance --partitions")["moves"]
        moved = sum(it["state"] == "moved" for it in moves)
        print(f"  grew to {total} nodes; {moved} of {len(moves)} moves succeeded")
        require(moved, "growth", "`rebalance --partitions` moved nothing")
        self.rebalance()


class Network:
    """A network namespace for each node, with one link to a private bridge.

    The calling thread enters the bridge's namespace, and never leaves it.
    """

    def __init__(self) -> None:
        # The start of a command that runs in each node's namespace.
        self.namespaces: dict[int, list[str]] = {}
        self.holders = contextlib.ExitStack()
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

    def add_host(self, node: int) -> str:
        # This process keeps the namespace until its input is closed.
        command = "unshare", "--net", "sh", "-c", "echo && exec cat"
        pipe = subprocess.PIPE
        holder = self.holders.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe))
        require(holder.stdout and holder.stdout.readline(), "unshare", "failed")
        inside = self.namespaces[node] = ["nsenter", "--net", f"--target={holder.pid}"]
        peer = f"peer name eth0 netns {holder.pid}"
        run(*f"ip link add name node{node} up master switch type veth {peer}".split())
        run(*inside, *f"ip address add 10.0.0.{node}/24 dev eth0".split())
        for device in ("lo", "eth0"):
            run(*inside, "ip", "link", "set", device, "up")
        return f"10.0.0.{node}"


class LimitedCluster(Cluster):
    """Its nodes run in a `Network`."""

    def __init__(self, directory: Path, *settings: str) -> None:
        super().__init__(directory, *settings)
        self.network = Network()

    def close(self) -> None:
        super().close()
        self.network.holders.close()

    def prepare_host(self, node: int) -> str:
        return self.network.add_host(node)

    def server_command(self, node: int) -> list[str]:
        return [*self.network.namespaces[node], self.binary, "server", "--insecure"]

    @contextlib.contextmanager
    def limited(self, mbit: float) -> Iterator[None]:
        """Limits both directions of each node's link."""
        ends: list[tuple[list[str], str]] = []
        for node, inside in self.network.namespaces.items():
            ends += [(inside, "eth0"), ([], f"node{node}")]
        limit = f"tbf rate {mbit}mbit burst 16k latency 1s"
        for inside, device in ends:
            run(*inside, *f"tc qdisc add dev {device} root {limit}".split())
        yield
        for inside, device in ends:
            run(*inside, *f"tc qdisc del dev {device} root".split())
