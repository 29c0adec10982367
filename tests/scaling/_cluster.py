"""A cluster of `$KONTIKI_BIN` that can grow, on loopback or in network namespaces."""

import contextlib
import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from _processes import run
from checks import eventually, require
from harness import HOST, LISTENERS, ServerCluster, reserve_ports
from network import Network

# Only ends a check that hangs.
TIMEOUT_S = 120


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
