"""Checks that readers of a category continue after a node failure and after a restore.

It starts three nodes of its own, on free ports from KONTIKI_FIRST_PORT. KONTIKI_BIN is
the command line.
"""

import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from kurrentdbclient import (
    KurrentDBClient,
    NewEvent,
    RecordedEvent,
    StreamState,
    exceptions,
)

KONTIKI = os.environ["KONTIKI_BIN"]
NODES = (1, 2, 3)
CATEGORY, GROUP = "$ce-order", "billing"
# Only ends a check that hangs.
TIMEOUT_S = 60


def free_addresses() -> Iterator[str]:
    for port in range(int(os.environ.get("KONTIKI_FIRST_PORT", "14700")), 1 << 15):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        yield f"127.0.0.1:{port}"


free = free_addresses()
LISTENERS = ("client", "peer", "http", "kurrentdb")
ADDRESSES = {node: {name: next(free) for name in LISTENERS} for node in NODES}
processes: dict[int, subprocess.Popen[bytes]] = {}


def kontiki(node: int, *arguments: str) -> None:
    command = [KONTIKI, "--bootstrap", ADDRESSES[node]["client"], *arguments]
    subprocess.run(command, check=True, timeout=2 * TIMEOUT_S)


def start(directory: str) -> None:
    members = ",".join(f"{node}={ADDRESSES[node]['peer']}" for node in NODES)
    unused = ("kafka", "sqs", "amqp", "management", "registry")
    for node in NODES:
        listeners = ADDRESSES[node] | dict.fromkeys(unused, "off")
        command = [KONTIKI, "server", f"--node-id={node}", "--set=cluster.shards=1"]
        command += [f"--data-dir={directory}/{node}", f"--initial-members={members}"]
        command += [f"--{name}-listen={at}" for name, at in listeners.items()]
        processes[node] = subprocess.Popen(command)
    kontiki(1, "cluster", "health", "--wait", f"{TIMEOUT_S}s")


def kill(*nodes: int) -> None:
    for node in nodes:
        process = processes.pop(node)
        process.kill()
        process.wait()


def connect(node: int) -> KurrentDBClient:
    return KurrentDBClient(f"kurrentdb://{ADDRESSES[node]['kurrentdb']}?Tls=false")


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            if condition():
                return
        except exceptions.GrpcError as error:
            print("retrying:", error)
        assert time.monotonic() < deadline
        time.sleep(0.1)


def transfer_to_node_1(shard: str) -> bool:
    """Fails if node 1 lags, or if another node wins the election."""
    try:
        kontiki(1, "cluster", "transfer-leadership", shard, "--to", "1")
    except subprocess.CalledProcessError:
        return False
    return True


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

        wait_until(is_stored)


def check_continues(client: KurrentDBClient, before: list[RecordedEvent]) -> None:
    """Resumes all readers after the third event, and appends two events."""
    wait_until(lambda: links(client) == before)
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
    start(f"{directory}/first")
    with connect(1) as client:
        append(client, range(6))
        client.create_subscription_to_stream(GROUP, CATEGORY, resolve_links=True)
        consume(client, range(3))
        before = links(client)
    kontiki(1, "backup", "create", f"{directory}/backup")
    wait_until(lambda: transfer_to_node_1("0") and transfer_to_node_1("1"))
    kill(1)
    with connect(2) as client:
        check_continues(client, before)
    kill(2, 3)
    start(f"{directory}/second")
    kontiki(1, "backup", "restore", f"{directory}/backup")
    with connect(3) as client:
        check_continues(client, before)


with tempfile.TemporaryDirectory() as temporary:
    try:
        check(temporary)
    finally:
        kill(*processes)
