"""Passes empty, 50 kB and the largest messages through each gateway.

A limit that counts only items is then exceeded in bytes. The argument and the
environment are those of pairs.py.
"""

import itertools
import json
import sys
import uuid
from collections.abc import Callable, Iterable
from http.client import HTTPConnection
from typing import Any

import confluent_kafka
import kurrentdbclient
import pika
from _clients import TIMEOUT_S, addresses, aws, command, first, native

KIB, MIB = 1 << 10, 1 << 20
STORE = "_events"


def bodies(size: int, count: int) -> list[bytes]:
    return [(b"%05d" % number).ljust(size, b"x")[:size] for number in range(count)]


def expect(step: str, found: Iterable[bytes], sent: list[bytes]) -> None:
    found = list(itertools.islice(found, len(sent)))
    assert found == sent, f"{step}: {len(found)} messages differ from {len(sent)} sent"


def follower(listener: str, topic: str) -> str:
    """Returns the address of a node that does not lead the topic."""
    described = json.loads(command("topic", "describe", topic, "--output=json"))
    return addresses(listener)[int(described["partitions"][0]["leader"]) % 3]


def kafka(name: str, sent: list[bytes]) -> None:
    native.create_topic(name, partitions=1, settings={"message_bytes_max": "64MiB"})
    servers = {"bootstrap.servers": addresses("kafka")[0]}
    limits = {"message.max.bytes": 64 * MIB, "batch.size": 64 * MIB}
    # On a busy machine such a batch can time out. Its retry must not duplicate it.
    options = {"linger.ms": 100, "enable.idempotence": True}
    producer = confluent_kafka.Producer({**servers, **limits, **options})
    producer.list_topics(name, TIMEOUT_S)
    errors: list[Any] = []
    for body in sent:
        producer.produce(name, body, on_delivery=lambda it, _: errors.append(it))
    assert producer.flush(TIMEOUT_S) == 0 and not any(errors), set(errors)
    consumer = confluent_kafka.Consumer({**servers, "group.id": name})
    consumer.assign([confluent_kafka.TopicPartition(name, 0, 0)])
    records = consumer.consume(len(sent), TIMEOUT_S)
    expect("fetch", (record.value() or b"" for record in records), sent)
    consumer.close()
    native.delete_topic(name)


def connect(address: str) -> Any:
    return pika.BlockingConnection(pika.URLParameters(f"amqp://{address}?heartbeat=0"))


def publish(name: str, sent: list[bytes], kind: str, properties: Any = None) -> None:
    with connect(addresses("amqp")[0]) as connection:
        channel = connection.channel()
        channel.queue_declare(name, durable=True, arguments={"x-queue-type": kind})
        for body in sent:
            channel.basic_publish("", name, body, properties)

        def stored() -> Any:
            return channel.queue_declare(name, passive=True).method.message_count

        # Waiting for each confirm would prevent large batches.
        first(lambda: range(stored() == len(sent)))


def consume(channel: Any, name: str, prefetch: int, **arguments: Any) -> Any:
    channel.basic_qos(prefetch_count=prefetch)
    deliveries = channel.consume(name, inactivity_timeout=TIMEOUT_S, **arguments)
    return (body for _, _, body in deliveries)


def amqp_queue(name: str, sent: list[bytes]) -> None:
    publish(name, sent, "classic")
    readers: dict[str, Callable[[Any], Iterable[bytes]]] = {
        "large prefetch": lambda channel: consume(channel, name, 60_000),
        "unlimited prefetch": lambda channel: consume(channel, name, 0),
        "get": lambda channel: (channel.basic_get(name)[2] for _ in sent),
    }
    # Nothing is acknowledged, so each node delivers all messages.
    for address, (step, read) in zip(addresses("amqp"), readers.items(), strict=True):
        with connect(address) as connection:
            first(lambda: range(native.describe_queue(name).available == len(sent)))
            # Each get waits for a commit.
            expected = sent[:50] if step == "get" else sent
            found = itertools.islice(read(connection.channel()), len(expected))
            # Messages that wait too long for the client return to the queue.
            expect(step, sorted(found), expected)
    native.delete_queue(name)


def amqp_stream(name: str, sent: list[bytes]) -> None:
    publish(name, sent, "stream")
    with connect(follower("amqp", name)) as connection:
        channel, start = connection.channel(), {"x-stream-offset": "first"}
        expect("consume", consume(channel, name, 60_000, arguments=start), sent)
        channel.queue_delete(name)


def management(name: str, sent: list[bytes]) -> None:
    """Checks that headers count toward the size of a response."""
    headers = {"padding": "x" * 100_000}
    publish(name, sent, "classic", pika.BasicProperties(headers=headers))
    get = {"count": len(sent), "ackmode": "ack_requeue_false", "encoding": "auto"}
    connection = HTTPConnection(addresses("management")[0], timeout=TIMEOUT_S)
    found: list[Any] = []

    def get_more() -> range:
        path, kind = f"/api/queues/%2F/{name}/get", {"content-type": "application/json"}
        connection.request("POST", path, json.dumps(get), kind)
        response = connection.getresponse()
        text = response.read()
        assert response.status == 200, text
        assert len(text) < 12 * MIB, f"a response has {len(text)} bytes"
        found.extend(json.loads(text))
        return range(len(found) >= len(sent))

    first(get_more)
    assert all(it["properties"]["headers"] == headers for it in found)
    expect("get", (it["payload"].encode() for it in found), sent)
    native.delete_queue(name)


def batches(sent: list[bytes], bytes_max: int, field: str) -> Iterable[Any]:
    count = min(10, bytes_max // len(sent[0]))
    for start in range(0, len(sent), count):
        batch = enumerate(sent[start : start + count])
        yield [{"Id": str(number), field: body.decode()} for number, body in batch]


SQS = itertools.cycle([aws("sqs", address) for address in addresses("sqs")])
SNS = itertools.cycle([aws("sns", address) for address in addresses("sqs")])


def receive_all(url: str, sent: list[bytes]) -> None:
    found: list[bytes] = []
    while len(found) < len(sent):
        received = next(SQS).receive_message(
            QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20
        )
        found += [message["Body"].encode() for message in received["Messages"]]
    expect("receive", sorted(found), sent)
    next(SQS).delete_queue(QueueUrl=url)


def create_queue(name: str) -> Any:
    attributes = {"VisibilityTimeout": "600"}
    return next(SQS).create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]


def sqs(name: str, sent: list[bytes]) -> None:
    url = create_queue(name)
    for entries in batches(sent, MIB, "MessageBody"):
        result = next(SQS).send_message_batch(QueueUrl=url, Entries=entries)
        assert not result.get("Failed"), result["Failed"]
    receive_all(url, sent)


def sns(name: str, sent: list[bytes]) -> None:
    url, topic = create_queue(name), next(SNS).create_topic(Name=name)["TopicArn"]
    next(SNS).subscribe(
        TopicArn=topic,
        Protocol="sqs",
        Endpoint=topic.replace(":sns:", ":sqs:"),
        Attributes={"RawMessageDelivery": "true"},
    )
    for entries in batches(sent, 256 * KIB, "Message"):
        result = next(SNS).publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)
        assert not result.get("Failed"), result["Failed"]
    receive_all(url, sent)
    next(SNS).delete_topic(TopicArn=topic)


def kurrent(name: str, sent: list[bytes]) -> None:
    def connect(address: str) -> Any:
        return kurrentdbclient.KurrentDBClient(f"kurrentdb://{address}?Tls=false")

    # The first read creates the store.
    with connect(addresses("kurrentdb")[0]) as client:
        start = client.get_commit_position()
    command("topic", "alter", STORE, "--set=message_bytes_max=17MiB")
    with connect(follower("kurrentdb", STORE)) as client:
        events = [kurrentdbclient.NewEvent("Scanned", body) for body in sent]
        count, state = 16 * MIB // max(len(sent[0]), 1), kurrentdbclient.StreamState.ANY
        for at in range(0, len(sent), count):
            batch = events[at : at + count]
            client.append_to_stream(name, current_version=state, events=batch)
        client.create_subscription_to_stream(name, name, message_timeout=600)
        readers: dict[str, Callable[[], Any]] = {
            "forwards": lambda: client.read_stream(name),
            "backwards": lambda: client.read_stream(name, backwards=True),
            "$all": lambda: client.read_all(commit_position=start + 1),
            "$all backwards": lambda: client.read_all(backwards=True),
            "catch-up": lambda: client.subscribe_to_stream(name),
            "catch-up $all": lambda: client.subscribe_to_all(commit_position=start),
            "persistent": lambda: client.read_subscription_to_stream(
                name, name, event_buffer_size=len(sent)
            ),
        }
        for step, read in readers.items():
            with read() as found:
                expected = sent[::-1] if "backwards" in step else sent
                expect(step, (event.data for event in found), expected)
        client.delete_subscription(name, name)
    command("topic", "alter", STORE, "--reset=message_bytes_max")


# Sizes and counts. The empty messages fill more than a page. 700 of 50 kB exceed the
# limits of responses and of unconfirmed publishes (32 MiB). Where a read has no limit
# in items, 1,700 also exceed that of a message between nodes (80 MiB).
CASES: dict[Callable[[str, list[bytes]], None], list[tuple[int, int]]] = {
    kafka: [(0, 1_100), (50_000, 1_700), (64 * MIB - KIB, 1)],
    amqp_queue: [(0, 1_100), (50_000, 700), (16 * MIB, 2)],
    amqp_stream: [(0, 1_100), (50_000, 1_700), (16 * MIB, 2)],
    management: [(0, 200)],
    # AWS refuses an empty body.
    sqs: [(1, 20), (50_000, 100), (MIB, 5)],
    sns: [(1, 20), (50_000, 100), (256 * KIB, 15)],
    kurrent: [(0, 1_100), (50_000, 700), (16 * MIB, 2)],
}


def main() -> None:
    failures = 0
    for check, cases in CASES.items():
        for size, count in cases:
            try:
                check(f"sizes-{uuid.uuid4().hex}", bodies(size, count))
            except Exception as error:
                print(f"{check.__name__}, {count} of {size} bytes: {error!r}")
                failures += 1
    sys.exit(f"{failures} checks failed" if failures else 0)


main()
