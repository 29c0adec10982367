"""Checks that readers of a category continue after a node failure and after a restore.

It starts three nodes of its own.
"""

import tempfile
from collections.abc import Iterable
from functools import partial
from itertools import islice
from pathlib import Path

from harness import ServerCluster, log_tails, wait_until
from kurrentdbclient import (
    KurrentDBClient,
    NewEvent,
    RecordedEvent,
    StreamState,
    exceptions,
)

UNUSED = ("kafka", "sqs", "amqp", "management", "registry")
CATEGORY, GROUP = "$ce-order", "billing"
# Only ends a check that hangs.
TIMEOUT_S = 60


until = partial(wait_until, timeout_s=TIMEOUT_S, pause_s=0.1, retry_on=(exceptions.GrpcError,))


def start() -> None:
    cluster.start()
    cluster.command("cluster", "health", f"--wait={TIMEOUT_S}s", node=1)


def connect(node: int) -> KurrentDBClient:
    return KurrentDBClient(f"kurrentdb://{cluster.address('kurrentdb', node)}?Tls=false")


def transfer_to_node_1(shard: str) -> bool:
    """Fails if node 1 lags, or if another node wins the election."""
    return cluster.run("cluster", "transfer-leadership", shard, "--to=1", node=1).returncode == 0


def append(client: KurrentDBClient, numbers: range) -> None:
    """Appends an event to the category, and one to another, for each number."""
    for number in numbers:
        for stream in f"order-{number}", f"user-{number}":
            event = NewEvent(type="Created", data=b"{}")
            client.append_to_stream(stream, current_version=StreamState.NO_STREAM, events=[event])


def numbers(events: Iterable[RecordedEvent]) -> list[int]:
    return [int(event.stream_name.removeprefix("order-")) for event in events]


def links(client: KurrentDBClient) -> list[RecordedEvent]:
    return list(client.get_stream(CATEGORY, resolve_links=False))


def consume(client: KurrentDBClient, expected: range) -> None:
    """Acknowledges the next events, and waits until that is stored."""
    with client.read_subscription_to_stream(
        GROUP, CATEGORY, event_buffer_size=1, timeout=TIMEOUT_S
    ) as consumer:
        for number in expected:
            event = next(consumer)
            assert numbers([event]) == [number], (event, number)
            consumer.ack(event)
        revision = links(client)[expected[-1]].stream_position

        def is_stored() -> bool:
            info = client.get_subscription_info(GROUP, CATEGORY)
            return int(info.last_checkpointed_event_position or -1) >= revision

        until(is_stored)


def check_continues(client: KurrentDBClient, before: list[RecordedEvent]) -> None:
    """Resumes all readers after the third event, and appends two events."""
    until(lambda: links(client) == before)
    count, checkpoint = len(before), before[2].stream_position
    with client.subscribe_to_stream(
        CATEGORY, stream_position=checkpoint, resolve_links=True, timeout=TIMEOUT_S
    ) as subscription:
        append(client, range(count, count + 2))
        assert numbers(islice(subscription, count - 1)) == list(range(3, count + 2))
    rest = client.get_stream(CATEGORY, stream_position=checkpoint + 1, resolve_links=True)
    assert numbers(rest) == list(range(3, count + 2))
    consume(client, range(3, count + 2))


def check(directory: str) -> None:
    start()
    with connect(1) as client:
        append(client, range(6))
        client.create_subscription_to_stream(GROUP, CATEGORY, resolve_links=True)
        consume(client, range(3))
        before = links(client)
    cluster.command("backup", "create", f"{directory}/backup", node=1)
    until(lambda: transfer_to_node_1("0") and transfer_to_node_1("1"))
    cluster.kill(1)
    with connect(2) as client:
        check_continues(client, before)
    cluster.destroy()
    start()
    cluster.command("backup", "restore", f"{directory}/backup", node=1)
    with connect(3) as client:
        check_continues(client, before)


with tempfile.TemporaryDirectory() as temporary:
    cluster = ServerCluster(Path(temporary), "cluster.shards=1", off=UNUSED)
    try:
        check(temporary)
    finally:
        cluster.close()
        print(*log_tails(cluster.folder, 5), sep="\n", flush=True)
