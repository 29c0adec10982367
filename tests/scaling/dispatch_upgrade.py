"""Turns, priorities and demand of a queue whose consumers use nodes of two releases."""

import contextlib
import itertools
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pika
from _cluster import TIMEOUT_S, Cluster
from checks import equal, eventually, require
from harness import KONTIKI
from network import Skipped
from upgrade import MixedCluster, version

PREFETCH = 10
# The time in which a consumer's credit reaches the leader.
SETTLE_S = 1.0


@contextlib.contextmanager
def channel_at(cluster: Cluster, node: int) -> Iterator[Any]:
    url = f"amqp://{cluster.address('amqp', node)}"
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        yield connection.channel()


class Queue:
    """A queue with a given leader, and consumers that acknowledge nothing."""

    def __init__(self, cluster: Cluster, leader: int, arguments: dict[str, object]) -> None:
        self.cluster, self.stack = cluster, contextlib.ExitStack()
        self.consumers: list[tuple[Any, list[int]]] = []
        self.name, self.published = f"queue-{time.monotonic_ns()}", 0
        self.publisher = self.stack.enter_context(channel_at(cluster, leader))
        self.publisher.queue_declare(self.name, durable=True, arguments=arguments)
        self.publisher.tx_select()
        shard = next(n for n, it in cluster.shards().items() if n and it["leader"] == leader)
        if cluster.shard_of(self.name) != shard:
            cluster.json(f"queue move {self.name} --to-shard={shard}")
            eventually(lambda: equal("move", "the shard", cluster.shard_of(self.name), shard), 10)

    def close(self) -> None:
        self.stack.close()

    def consume(self, node: int, priority: int = 0) -> None:
        channel = self.stack.enter_context(channel_at(self.cluster, node))
        numbers: list[int] = []
        channel.basic_qos(prefetch_count=PREFETCH)
        table = {"x-priority": priority}
        channel.basic_consume(self.name, lambda *it: numbers.append(int(it[3])), arguments=table)
        self.consumers.append((channel.connection, numbers))

    def burst(self, count: int) -> list[list[int]]:
        """Stores `count` messages at once. Returns all numbers that each consumer has got."""
        time.sleep(SETTLE_S)
        for number in range(self.published, self.published + count):
            self.publisher.basic_publish("", self.name, str(number))
        self.publisher.tx_commit()
        self.published += count
        expected = min(self.published, PREFETCH * len(self.consumers))
        deadline = time.monotonic() + TIMEOUT_S
        while sum(len(it) for _, it in self.consumers) < expected and time.monotonic() < deadline:
            for connection, _ in self.consumers:
                connection.process_data_events(0.01)
        return [list(numbers) for _, numbers in self.consumers]


def check_dispatch(cluster: Cluster, leader: int, first: int, second: int) -> None:
    step = f"leader {leader}, consumers at {first} and {second}"
    with contextlib.closing(Queue(cluster, leader, {})) as queue:
        queue.consume(first)
        queue.consume(second)
        shares = [[len(it) for it in queue.burst(count)] for count in (2, 6, 8)]
        equal(step, "the shares", shares, [[1, 1], [4, 4], [8, 8]])
    with contextlib.closing(Queue(cluster, leader, {})) as queue:
        queue.consume(first)
        queue.consume(second, priority=1)
        equal(step, "the first burst", queue.burst(7), [[], [*range(7)]])
        equal(step, "both bursts", queue.burst(8), [[*range(10, 15)], [*range(10)]])
    with contextlib.closing(Queue(cluster, leader, {"x-max-length": 1})) as queue:
        queue.consume(first)
        queue.consume(second)
        kept = sorted(itertools.chain(*queue.burst(2 * PREFETCH)))
        equal(step, "the messages that consumers had credit for", kept, [*range(2 * PREFETCH)])


def check_upgrade(directory: Path, options: Namespace) -> None:
    if not options.earlier:
        raise Skipped("needs --earlier, the binary of an earlier release")
    earlier = str(options.earlier.resolve())
    require(version(earlier) != version(KONTIKI), "start", "both binaries have the same version")
    with MixedCluster(directory, earlier) as cluster:
        cluster.add_nodes(3)
        cluster.replace(2, KONTIKI, [])
        for leader in 1, 2:
            for first, second in itertools.permutations((2, 3)):
                check_dispatch(cluster, leader, first, second)
