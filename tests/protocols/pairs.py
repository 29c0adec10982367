"""Passes a message between every pair of protocols, and sends it again as it was read.

The argument is a file with the output of `kontiki dev`. KONTIKI_BIN is the command
line, and KONTIKI_BOOTSTRAP has the cluster's native addresses.
"""

import itertools
import sys
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import _clients
from _clients import Client, Message, command, first, native

import kontiki

CLIENTS: list[Client] = [
    _clients.GrpcQueue(),
    _clients.GrpcExchangeInUnit(),
    _clients.GrpcTopic(),
    _clients.CommandLine(),
    _clients.Kafka(),
    _clients.Sqs(),
    _clients.AmqpQueue(),
    _clients.AmqpStream(),
    _clients.Kurrent(),
]
# Long enough to be compressed. KurrentDB accepts only UUIDs and two content types.
BODY = b"tea " * 100
PROPERTIES = {
    "content-type": "application/octet-stream",
    "correlation-id": "order-17",
    "message-id": "7d0f0c5e-3c1b-4f0e-9d59-0e6d1f1a2b3c",
}
TRUSTED = """
    amqp.user-id sqs.sender dlq.source dlq.path dlq.original-queue dlq.original-id
    dlq.deliveries dlq.routes source.topic source.offset event.revision exchange
    routing-key cc expires-at deliver-at sent-at schema-exempt
""".split()
FORGED = {f"kontiki.{name}": "forged" for name in TRUSTED} | {
    "kontiki.sqs.notification": '{"TopicArn": "forged"}',
    "kontiki.reply-to": "queue:elsewhere",
    "kontiki.event.type": "Refunded",
}
STORE = "_events"


def unique() -> str:
    return f"pairs-{uuid.uuid4().hex}"


@contextmanager
def place(kind: str, **settings: str) -> Iterator[str]:
    name = unique()
    if kind == "queue":
        native.create_queue(name, settings=settings)
    elif kind == "topic":
        native.create_topic(name, partitions=1)
    yield name
    if kind == "queue":
        native.delete_queue(name)
    elif kind == "topic":
        native.delete_topic(name)


@contextmanager
def feed(kind: str, source: str, queue: str) -> Iterator[None]:
    if kind == "stream":
        events = kontiki.EventFilter(streams=source)
        native.create_feed(source, STORE, queue, events=events)
    else:
        native.create_feed(source, source, queue)
    yield
    native.delete_feed(source)


def direct(writer: Client, message: Message, *, again: bool = False) -> Message:
    with place(writer.place) as name:
        (writer.write_again if again else writer.write)(name, message)
        return writer.read(name)


def passed(writer: Client, reader: Client, message: Message, dies: bool) -> Message:
    """Writes a message and reads it: as a dead letter if it `dies`.

    A feed copies it from a topic or an event store if it has to reach a queue.
    """
    if writer.place == reader.place and not dies:
        with place(writer.place) as name:
            writer.write(name, message)
            return reader.read(name)
    exchange = unique()
    command("exchange", "create", exchange, "--kind=fanout")
    with (
        place("queue", dead_letter_exchange=exchange) as queue,
        place(reader.place) as target,
    ):
        flags = ["--to-topic"] if reader.place == "topic" else []
        command("bind", exchange, target, *flags)
        if writer.place == "queue":
            writer.write(queue, message)
        else:
            with place(writer.place) as source:
                writer.write(source, message)
                with feed(writer.place, source, queue):
                    first(partial(available, queue))
        if dies:
            native.reject(first(partial(native.receive, queue, wait=1)), "failed")
        received = reader.read(target if dies else queue)
    command("exchange", "delete", exchange)
    return received


def available(queue: str) -> range:
    return range(native.describe_queue(queue).available)


def expect_intact(message: Message, step: str) -> None:
    assert (message.body, message.properties) == (BODY, PROPERTIES), (
        f"{step}: {message.properties} with the headers {list(message.headers)}"
    )


def forwarding(writer: Client, reader: Client, dies: bool) -> None:
    received = passed(writer, reader, Message(BODY, PROPERTIES), dies)
    expect_intact(received, "read")
    again = direct(reader, received, again=True)
    expect_intact(again, "sent again by the reader")
    assert "kontiki.dlq.source" not in again.headers, again.headers
    expect_intact(direct(writer, received), "sent again by the writer")


def forging(writer: Client, reader: Client, dies: bool) -> None:
    received = passed(writer, reader, Message(BODY, PROPERTIES, FORGED), dies)
    expect_intact(received, "read")
    seen = f"{received.headers} {received.received}"
    for sign in ["forged", "kontiki.reply-to", "reply_to=", "type=Refunded"]:
        assert sign not in seen, f"{sign!r} in {seen}"
    assert received.headers.get("kontiki.event.type") != b"Refunded", seen


def routes(writer: Client, reader: Client) -> list[bool]:
    """Returns whether the message becomes a dead letter, for each route of a pair."""
    if reader.place == "stream":
        # Only appends reach an event store, so `forwarding` appends what others read.
        return [False] if writer.place == "stream" else []
    is_reachable = reader.place in ("queue", writer.place)
    return [False, True] if is_reachable else [True]


def main() -> None:
    failures = 0
    for writer, reader in itertools.product(CLIENTS, repeat=2):
        for dies, check in itertools.product(routes(writer, reader), [forwarding, forging]):
            try:
                check(writer, reader, dies)
            except Exception as error:
                pair = f"{type(writer).__name__} to {type(reader).__name__}"
                print(f"{check.__name__}, {pair}, dead letter {dies}: {error!r}")
                failures += 1
    sys.exit(f"{failures} checks failed" if failures else 0)


main()
