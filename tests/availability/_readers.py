"""Many consumers of one kind in one process, and the backlog that they drain.

The process stores the backlog, reports `ready`, and starts its consumers after a line of input.
They acknowledge each message at once. A message's body starts with its number. As in programs.py,
each kind imports only its own library.
"""

import asyncio
import base64
import itertools
import os
from contextlib import closing
from functools import cached_property, partial
from typing import Any

from programs import (
    INTERVAL_S,
    PASSWORD,
    USER,
    Setup,
    finish,
    kafka_login,
    keep_running,
    pika_targets,
    report,
    sqs_client,
    wait_for_start,
)

DIGITS = 8
# With its overhead, a write must stay below the default limits of 1 MB.
WRITE_BYTES_MAX = 900_000
# The prefetch of AMQP and the credit of gRPC, which have no bounded default.
UNACKNOWLEDGED_MAX = 100


def received(body: bytes | str, delivery_count: int = 1) -> None:
    report("received", number := int(body[:DIGITS]))
    if delivery_count > 1:
        report("attempt", f"{number} {delivery_count}")


class Readers:
    """Each consumer has a thread. A source is a queue, a topic or a stream."""

    # The nodes' listener.
    protocol: str

    def __init__(self, setup: Setup) -> None:
        self.setup, self.address = setup, setup.addresses[0]
        self.sources = [f"{setup.name}-{it}" for it in range(setup.settings["queues"])]
        # The source of each consumer, and its index among the consumers of that source.
        places = (divmod(it, len(self.sources)) for it in range(setup.settings["consumers"]))
        self.consumers = [(self.sources[source], index) for index, source in places]

    def run(self) -> None:
        self.create()
        size, numbers = self.setup.settings["message_bytes"], itertools.count()
        per_write, filler = min(WRITE_BYTES_MAX // size, 500), partial(self.filler, size - DIGITS)
        for source, index in self.consumers:
            share = itertools.islice(numbers, self.setup.settings["messages_per_consumer"])
            while batch := list(itertools.islice(share, per_write)):
                self.store(source, index, [b"%0*d" % (DIGITS, it) + filler() for it in batch])
                for number in batch:
                    report("acknowledged", number)
        wait_for_start()
        self.start()

    @staticmethod
    def filler(size: int) -> bytes:
        return os.urandom(size)

    @cached_property
    def native(self) -> Any:
        import kontiki

        return kontiki.Client(self.setup.settings["bootstrap"])

    def create(self) -> None:
        for source in self.sources:
            self.native.create_queue(source)

    def store(self, source: str, index: int, bodies: list[bytes]) -> None:
        self.native.send_batch(source, bodies)

    def start(self) -> None:
        for consumer in self.consumers:
            keep_running(partial(self.consume, *consumer))
        finish()

    def consume(self, source: str, index: int) -> None:
        raise NotImplementedError


class AsyncReaders(Readers):
    """The consumers share one thread."""

    def start(self) -> None:
        async def repeat(source: str) -> None:
            while True:
                try:
                    await self.receive(source)
                except Exception as error:
                    report("error", repr(error))
                await asyncio.sleep(INTERVAL_S)

        async def main() -> None:
            await asyncio.gather(*(repeat(source) for source, _ in self.consumers))

        asyncio.run(main())

    async def receive(self, source: str) -> None:
        raise NotImplementedError


class Amqp(AsyncReaders):
    protocol = "amqp"

    def create(self) -> None:
        from pika import BlockingConnection

        # Only quorum queues report delivery counts.
        arguments = {"x-queue-type": "quorum"}
        with BlockingConnection(pika_targets([self.address], self.setup.authority)) as connection:
            channel = connection.channel()
            for source in self.sources:
                channel.queue_declare(source, durable=True, arguments=arguments)

    async def receive(self, source: str) -> None:
        from _amqp import Connection
        from pika.spec import Basic

        connection = await Connection.open(self.setup)
        with closing(connection.writer):
            await connection.call(Basic.Qos(prefetch_count=UNACKNOWLEDGED_MAX), Basic.QosOk)
            await connection.call(Basic.Consume(queue=source), Basic.ConsumeOk)
            while True:
                delivery: Any = await connection.expect(Basic.Deliver)
                properties, body = await connection.content()
                headers: Any = properties.headers or {}
                received(body, 1 + headers.get("x-delivery-count", 0))
                connection.send(Basic.Ack(delivery.delivery_tag))


class Grpc(AsyncReaders):
    """It uses the generated stub, because the Python client would choose the node itself."""

    protocol = "queue"

    @cached_property
    def stub(self) -> Any:
        import grpc

        from kontiki.v1.queue_pb2_grpc import QueueStub

        with open(self.setup.authority, "rb") as file:
            credentials = grpc.ssl_channel_credentials(file.read())
        return QueueStub(grpc.aio.secure_channel(self.address, credentials))

    async def receive(self, source: str) -> None:
        from kontiki.v1.queue_pb2 import Settlement, StreamingReceiveRequest

        login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        stream = self.stub.StreamingReceive(metadata=[("authorization", f"Basic {login}")])
        await stream.write(StreamingReceiveRequest(queue=source, credit=UNACKNOWLEDGED_MAX))
        async for response in stream:
            done = []
            for it in response.messages:
                received(it.body, it.deliveries)
                done.append(Settlement(receipt=it.receipt, acknowledge=Settlement.Acknowledged()))
            if done:
                await stream.write(StreamingReceiveRequest(settlements=done, credit=len(done)))


class Sqs(Readers):
    protocol = "sqs"

    @staticmethod
    def filler(size: int) -> bytes:
        """SQS carries only text."""
        return base64.b64encode(os.urandom(size))[:size]

    def create(self) -> None:
        self.client = sqs_client(self.setup, self.address, max_pool_connections=len(self.consumers))
        self.urls = {it: self.client.create_queue(QueueName=it)["QueueUrl"] for it in self.sources}

    def consume(self, source: str, index: int) -> None:
        url, count = self.urls[source], "ApproximateReceiveCount"
        response = self.client.receive_message(
            QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20, AttributeNames=[count]
        )
        entries = []
        for number, it in enumerate(response.get("Messages", [])):
            received(it["Body"], int(it["Attributes"][count]))
            entries.append({"Id": str(number), "ReceiptHandle": it["ReceiptHandle"]})
        if entries:
            self.client.delete_message_batch(QueueUrl=url, Entries=entries)


class Fetch(Readers):
    """Each consumer reads a partition of its own."""

    protocol = "kafka"

    @cached_property
    def settings(self) -> dict[str, Any]:
        return {"bootstrap.servers": self.address, **kafka_login(self.setup.authority)}

    @cached_property
    def producer(self) -> Any:
        from confluent_kafka import Producer

        return Producer(self.settings)

    def partitions(self, source: str) -> int:
        return sum(it == source for it, _ in self.consumers)

    def create(self) -> None:
        for source in self.sources:
            self.native.create_topic(source, partitions=self.partitions(source))

    def store(self, source: str, index: int, bodies: list[bytes]) -> None:
        errors: list[object] = []
        partition = index % self.partitions(source)
        for body in bodies:
            self.producer.produce(
                source, body, partition=partition, on_delivery=lambda it, _: errors.append(it)
            )
        self.producer.flush()
        if error := next(filter(None, errors), None):
            raise ConnectionError(error)

    def consume(self, source: str, index: int) -> None:
        from confluent_kafka import Consumer, TopicPartition

        settings = self.settings | {"group.id": source, "enable.auto.commit": False}
        with closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(source, index, 0)])
            while True:
                record: Any = consumer.poll()
                if record.error():
                    report("error", record.error())
                else:
                    received(record.value())


class Share(Fetch):
    """The consumers of a topic form a share group. Each poll acknowledges the previous one."""

    def partitions(self, source: str) -> int:
        return 1

    def create(self) -> None:
        from confluent_kafka import admin

        super().create()
        kafka: Any = admin
        client = kafka.AdminClient(self.settings)
        start = kafka.ConfigEntry(
            "share.auto.offset.reset", "earliest", incremental_operation=kafka.AlterConfigOpType.SET
        )
        for source in self.sources:
            group = kafka.ConfigResource("group", source, incremental_configs=[start])
            client.incremental_alter_configs([group])[group].result()

    def consume(self, source: str, index: int) -> None:
        from confluent_kafka import ShareConsumer

        with closing(ShareConsumer(self.settings | {"group.id": source})) as member:
            member.subscribe([source])
            while True:
                records: Any = member.poll()
                for record in records:
                    if record.error():
                        report("error", record.error())
                    else:
                        received(record.value(), record.delivery_count())


class Persistent(AsyncReaders):
    """The consumers of a stream share a persistent subscription of KurrentDB."""

    protocol = "kurrentdb"

    @property
    def uri(self) -> str:
        return f"kurrentdb://{USER}:{PASSWORD}@{self.address}?TlsCaFile={self.setup.authority}"

    @cached_property
    def client(self) -> Any:
        from kurrentdbclient import AsyncKurrentDBClient

        return AsyncKurrentDBClient(self.uri)

    def create(self) -> None:
        from kurrentdbclient import KurrentDBClient

        self.writer = KurrentDBClient(self.uri)
        for source in self.sources:
            self.writer.create_subscription_to_stream(source, source, max_subscriber_count=0)

    def store(self, source: str, index: int, bodies: list[bytes]) -> None:
        from kurrentdbclient import NewEvent, StreamState

        events = [NewEvent("Stored", it, content_type="application/octet-stream") for it in bodies]
        self.writer.append_to_stream(source, current_version=StreamState.ANY, events=events)

    async def receive(self, source: str) -> None:
        await self.client.connect()
        async with await self.client.read_subscription_to_stream(source, source) as subscription:
            async for event in subscription:
                received(event.data, 1 + (event.retry_count or 0))
                await subscription.ack(event)


READERS: dict[str, type[Readers]] = {
    "amqp": Amqp,
    "grpc": Grpc,
    "sqs": Sqs,
    "fetch": Fetch,
    "share": Share,
    "persistent": Persistent,
}
