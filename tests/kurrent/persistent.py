"""Checks persistent subscriptions with KurrentDB's official Python client.

The argument lists the KurrentDB addresses of a cluster. KONTIKI_BIN is the command
line, and KONTIKI_BOOTSTRAP has the cluster's native addresses.
"""

import os
import re
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness import wait_until
from kurrentdbclient import (
    KurrentDBClient,
    NewEvent,
    RecordedEvent,
    StreamState,
    exceptions,
)
from kurrentdbclient.common import AbstractPersistentSubscription as Consumer
from kurrentdbclient.persistent import SubscriptionInfo

NODES = sys.argv[1].split(",")
GROUP = "billing"
# Only ends a check that hangs.
TIMEOUT_S = 60
# Longer than TIMEOUT_S, so that no check passes because an event has timed out.
LONG_S = 600


def connect(address: str) -> KurrentDBClient:
    return KurrentDBClient(f"kurrentdb://{address}?Tls=false")


client, other = connect(NODES[0]), connect(NODES[-1])


def append(stream: str, count: int) -> list[uuid.UUID]:
    events = [NewEvent(type="Paid", data=b"{}") for _ in range(count)]
    client.append_to_stream(stream, current_version=StreamState.ANY, events=events)
    return [each.id for each in events]


def consume(stream: str, buffer: int = 10, on: KurrentDBClient = client) -> Consumer:
    return on.read_subscription_to_stream(
        GROUP, stream, event_buffer_size=buffer, timeout=TIMEOUT_S
    )


def take(consumer: Consumer, count: int) -> list[RecordedEvent]:
    return [next(consumer) for _ in range(count)]


def acknowledge(consumer: Consumer, count: int) -> list[uuid.UUID]:
    settled = []
    for _ in range(count):
        event = next(consumer)
        consumer.ack(event)
        settled.append(event.id)
    return settled


def ids(events: Iterable[RecordedEvent]) -> list[uuid.UUID]:
    return [each.id for each in events]


def wait_for(stream: str, holds: Callable[[SubscriptionInfo], bool]) -> None:
    def check() -> bool:
        assert holds(info := client.get_subscription_info(GROUP, stream)), info
        return True

    wait_until(check, timeout_s=TIMEOUT_S, retry_on=(AssertionError,))


def kontiki(*arguments: str) -> str:
    command = [os.environ["KONTIKI_BIN"], *arguments]
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S)


@contextmanager
def raises(error: type[Exception], text: str = "") -> Iterator[None]:
    try:
        yield
    except error as raised:
        assert text in str(raised), raised
    else:
        raise AssertionError(f"expected {error.__name__}")


def check_consumers_on_two_nodes_compete(stream: str) -> None:
    client.create_subscription_to_stream(
        GROUP, stream, max_subscriber_count=2, message_timeout=LONG_S
    )
    with consume(stream, 3) as first, consume(stream, 3, other) as second:
        with raises(exceptions.MaximumSubscriptionsReachedError):
            consume(stream)
        events = append(stream, 7)
        held = take(first, 3)
        assert sorted(ids(held + take(second, 3))) == sorted(events[:6])
        first.ack(held[0])
        assert next(first).id == events[6], "an acknowledgement makes room"


def check_every_node_describes_the_consumers_of_all_nodes(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, message_timeout=LONG_S)

    def counts(info: SubscriptionInfo) -> list[tuple[int, int]]:
        return sorted((it.total_items, it.in_flight_messages) for it in info.connections)

    with consume(stream, 2) as first:
        with consume(stream, 3, other) as second:
            append(stream, 5)
            take(first, 2)
            take(second, 3)
            for address in NODES:
                with connect(address) as asked:
                    info = asked.get_subscription_info(GROUP, stream)
                    [listed] = asked.list_subscriptions_to_stream(stream)
                assert counts(info) == counts(listed) == [(2, 2), (3, 3)], info
                assert all(each.from_ for each in info.connections), info
        wait_for(stream, lambda info: counts(info) == [(2, 2)])


def check_round_robin_alternates(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, consumer_strategy="RoundRobin")
    with consume(stream) as first, consume(stream) as second:
        events = append(stream, 4)
        assert (ids(take(first, 2)), ids(take(second, 2))) == (
            events[::2],
            events[1::2],
        )


def check_parking_and_replay(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, max_retry_count=1, message_timeout=LONG_S)
    parked, failing, skipped = append(stream, 3)
    with consume(stream, 1) as consumer:
        assert next(consumer).id == parked
        consumer.nack(parked, "park")
        for retries in (0, 1):
            event = next(consumer)
            assert (event.id, event.retry_count) == (failing, retries)
            consumer.nack(event, "retry")
        assert next(consumer).id == skipped
        consumer.nack(skipped, "skip")
        wait_for(stream, lambda info: info.parked_message_count == 2)
        client.replay_parked_events(GROUP, stream)
        assert sorted(acknowledge(consumer, 2)) == sorted([parked, failing])
        wait_for(stream, lambda info: info.last_checkpointed_event_position == "2")


def check_the_parked_stream(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, message_timeout=LONG_S)
    events, parked = (
        append(stream, 3),
        f"$persistentsubscription-{stream}::{GROUP}-parked",
    )
    with consume(stream, 1) as consumer:
        for _ in events:
            consumer.nack(next(consumer), "park")
        wait_for(stream, lambda info: info.parked_message_count == 3)
    assert ids(other.get_stream(parked, resolve_links=True)) == events
    client.set_stream_metadata(parked, metadata={"$tb": 1})
    links = client.get_stream(parked, backwards=True)
    assert [link.data.decode() for link in links] == [f"2@{stream}", f"1@{stream}"]
    client.delete_stream(parked, current_version=StreamState.ANY)
    assert client.get_subscription_info(GROUP, stream).parked_message_count == 0
    with raises(exceptions.NotFoundError):
        client.get_stream(parked)


def check_deleted_events_are_skipped(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream)
    append(stream, 3)
    client.delete_stream(stream, current_version=StreamState.ANY)
    events = append(stream, 1)
    for on in (client, other):
        with consume(stream, on=on) as consumer:
            assert ids(take(consumer, 1)) == events


def check_redelivery_after_a_disconnect(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, max_retry_count=0, message_timeout=LONG_S)
    events = append(stream, 3)
    with consume(stream) as consumer:
        consumer.ack(take(consumer, 3)[0])
    with consume(stream, on=other) as consumer:
        assert sorted(acknowledge(consumer, 2)) == sorted(events[1:])


def check_redelivery_after_the_timeout(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, message_timeout=1)
    first, _ = append(stream, 2)
    with consume(stream, 1) as consumer:
        got = [(each.id, each.retry_count) for each in take(consumer, 2)]
        assert got == [(first, 0), (first, 1)]


def check_pinned_keeps_each_stream_in_order(prefix: str) -> None:
    client.create_subscription_to_all(
        prefix,
        from_end=True,
        consumer_strategy="Pinned",
        message_timeout=LONG_S,
        filter_include=[f"{prefix}-.*"],
        filter_by_stream_name=True,
    )
    streams = [f"{prefix}-{number}" for number in range(4)]
    for stream in streams * 10:
        append(stream, 2)
    handled: list[tuple[str, int]] = []

    def work(on: KurrentDBClient) -> None:
        with on.read_subscription_to_all(
            prefix, event_buffer_size=3, timeout=TIMEOUT_S
        ) as consumer:
            joined.wait(TIMEOUT_S)
            with raises(exceptions.CancelledError, "was dropped"):
                for event in consumer:
                    handled.append((event.stream_name, event.stream_position))
                    consumer.ack(event)
                    if len(handled) == 80:
                        finished.set()

    joined, finished = threading.Barrier(2), threading.Event()
    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, on) for on in (client, other)]
        finished.wait(TIMEOUT_S)
        client.delete_subscription(prefix)
        for worker in workers:
            worker.result()
    for stream in streams:
        assert [number for name, number in handled if name == stream] == [*range(20)]


def check_updates_lose_no_events(stream: str) -> None:
    events = append(stream, 4)
    client.create_subscription_to_stream(GROUP, stream, stream_position=1)
    with consume(stream) as consumer:
        assert ids(take(consumer, 3)) == events[1:]
        consumer.ack(events[1])
        wait_for(stream, lambda info: info.last_checkpointed_event_position == "1")
        client.update_subscription_to_stream(GROUP, stream, consumer_strategy="Pinned")
        with raises(exceptions.CancelledError, "was dropped"):
            next(consumer)
    client.update_subscription_to_stream(GROUP, stream, from_end=True)
    with consume(stream) as consumer:
        assert acknowledge(consumer, 2) == events[2:]
        wait_for(stream, lambda info: info.last_checkpointed_event_position == "3")
        client.update_subscription_to_stream(GROUP, stream, max_retry_count=3)
        with raises(exceptions.CancelledError, "was dropped"):
            next(consumer)
    client.update_subscription_to_stream(GROUP, stream, stream_position=0)
    later = append(stream, 1)
    with consume(stream) as consumer:
        assert acknowledge(consumer, 1) == later, "the checkpoint overrides the start"
    assert len(client.list_subscriptions_to_stream(stream)) == 1


def check_a_future_start_and_links(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, stream_position=2, resolve_links=True)
    append(stream, 2)
    (target,) = append(f"{stream}-target", 1)
    link = NewEvent(type="$>", data=f"0@{stream}-target".encode())
    client.append_to_stream(stream, current_version=1, events=link)
    with consume(stream) as consumer:
        assert acknowledge(consumer, 1) == [target]
        wait_for(stream, lambda info: info.last_checkpointed_event_position == "2")


def check_a_category(category: str) -> None:
    stream, events = f"$ce-{category}", append(f"{category}-1", 2)
    client.create_subscription_to_stream(GROUP, stream, resolve_links=True, message_timeout=LONG_S)
    events += append(f"{category}-2", 1)
    with consume(stream, 1) as consumer:
        assert acknowledge(consumer, 3) == events
        last = str(client.get_current_version(stream))
        wait_for(stream, lambda info: info.last_checkpointed_event_position == last)


def check_a_connected_consumer_does_not_undo_an_earlier_start(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream, stream_position=5)
    with consume(stream) as consumer:
        client.update_subscription_to_stream(GROUP, stream, stream_position=0)
        events = append(stream, 2)
        with raises(exceptions.CancelledError, "was dropped"):
            next(consumer)
    with consume(stream) as consumer:
        assert acknowledge(consumer, 2) == events


def check_other_messages_in_the_queue_are_discarded(stream: str) -> None:
    client.create_subscription_to_stream(GROUP, stream)
    name = rf'"(kurrent\.{GROUP}\.{stream}\.\w+\.q[^."]+)"'
    (queue,) = set(re.findall(name, kontiki("queue", "list", "--output=json")))
    kontiki("queue", "send", queue, "not an event")
    events = append(stream, 1)
    with consume(stream, 1) as consumer:
        assert acknowledge(consumer, 1) == events


def check_events_with_the_same_id_are_settled_separately(prefix: str) -> None:
    client.create_subscription_to_all(
        prefix,
        from_end=True,
        message_timeout=LONG_S,
        filter_include=[f"{prefix}-.*"],
        filter_by_stream_name=True,
    )
    event = NewEvent(type="Paid", data=b"{}")
    first, second = f"{prefix}-1", f"{prefix}-2"
    for stream in (first, second):
        client.append_to_stream(stream, current_version=StreamState.ANY, events=event)
    with client.read_subscription_to_all(prefix, timeout=TIMEOUT_S) as consumer:
        assert next(consumer).stream_name == first
        consumer.ack(event.id)
        assert next(consumer).stream_name == second
        consumer.nack(event.id, "retry")
        again = next(consumer)
        assert (again.stream_name, again.retry_count) == (second, 1)


def check_one_of_many_creations_wins(stream: str) -> None:
    def create(on: KurrentDBClient) -> bool:
        try:
            on.create_subscription_to_stream(GROUP, stream)
        except exceptions.AlreadyExistsError:
            return False
        return True

    events = append(stream, 1)
    for _ in range(2):
        with ThreadPoolExecutor() as pool:
            assert sum(pool.map(create, [client, other] * 2)) == 1
        with consume(stream) as consumer:
            assert acknowledge(consumer, 1) == events
        client.delete_subscription(GROUP, stream)
        with raises(exceptions.NotFoundError):
            consume(stream)


with client, other:
    for name, check in list(globals().items()):
        if name.startswith("check_"):
            print(name, flush=True)
            check(uuid.uuid4().hex)
