"""One class for each way to write and read a message, on the protocol's own client."""

import json
import os
import subprocess
import sys
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

import boto3
import confluent_kafka
import kurrentdbclient
import pika
from harness import wait_until

import kontiki

# Only ends a check that hangs.
TIMEOUT_S = 60
# The headers in which a consumer finds each property: of a message, or of an event.
NAMES = {
    "content-type": [
        "content-type",
        "kontiki.event.content-type",
        "kontiki-event-content-type",
    ],
    "correlation-id": ["correlation-id"],
    "message-id": ["message-id", "kontiki.event.id", "kontiki-event-id"],
}
native = kontiki.Client()


@dataclass
class Message:
    body: bytes
    properties: dict[str, Any]
    headers: dict[str, Any] = field(default_factory=dict)
    # The message as its client library returned it.
    received: Any = None

    def all_headers(self) -> dict[str, bytes]:
        return {
            name: value if isinstance(value, bytes) else str(value).encode()
            for name, value in (self.properties | self.headers).items()
        }


class Client(Protocol):
    # "queue", "topic" or "stream" (of the event store)
    place: str

    def write(self, name: str, message: Message) -> None: ...

    def read(self, name: str) -> Message: ...

    def write_again(self, name: str, message: Message) -> None:
        """Writes a message that `read` has returned, without any change."""
        self.write(name, Message(message.body, {}, message.headers))


def addresses(listener: str) -> list[str]:
    """Returns a listener's addresses in the output of `kontiki dev`, by node id."""
    lines = map(str.split, Path(sys.argv[1]).read_text().splitlines())
    return next(words[1] for words in lines if words[:1] == [listener]).split(",")


def address(listener: str) -> str:
    return addresses(listener)[0]


def aws(service: str, endpoint: str) -> Any:
    return boto3.client(
        service,
        endpoint_url="http://" + endpoint.removeprefix("http://"),
        region_name="us-east-1",
        aws_access_key_id="test",
        aws_secret_access_key="test",
    )


def command(*arguments: str) -> str:
    done = subprocess.run([os.environ["KONTIKI_BIN"], *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def first(poll: Callable[[], Any]) -> Any:
    return wait_until(poll, "a message", TIMEOUT_S, pause_s=0)[0]


def of_headers(body: bytes, pairs: Any, received: Any = None) -> Message:
    headers, properties = dict(pairs), {}
    for name, aliases in NAMES.items():
        for alias in filter(headers.__contains__, reversed(aliases)):
            properties[name] = headers[alias].decode()
    return Message(body, properties, headers, received)


class GrpcQueue(Client):
    place = "queue"

    def write(self, name: str, message: Message) -> None:
        sent = kontiki.OutgoingMessage(message.body, headers=message.all_headers())
        native.send(name, sent)

    def read(self, name: str) -> Message:
        message = first(lambda: native.receive(name, wait=1))
        return of_headers(message.body, message.headers)


class GrpcExchangeInUnit(GrpcQueue):
    def write(self, name: str, message: Message) -> None:
        sent = kontiki.OutgoingMessage(message.body, headers=message.all_headers())
        native.unit().publish("", name, sent).commit()


class GrpcTopic(Client):
    place = "topic"

    def write(self, name: str, message: Message) -> None:
        with native.producer() as producer:
            producer.send(name, message.body, headers=message.all_headers())

    def read(self, name: str) -> Message:
        with native.consumer(name, name, explicit_commit=True) as consumer:
            record = first(lambda: consumer.poll(1))
        return of_headers(record.value, record.headers)


class CommandLine(Client):
    place = "queue"

    def write(self, name: str, message: Message) -> None:
        # Arguments cannot contain the NUL bytes of `kontiki.amqp.types`.
        headers = message.all_headers().items()
        flags = [f"--header={k}={v.decode()}" for k, v in headers if 0 not in v]
        command("queue", "send", name, message.body.decode(), *flags)

    def read(self, name: str) -> Message:
        output = command("queue", "receive", name, "--wait=60s", "--output=json")
        message = json.loads(output)[0]
        pairs = [(it["name"], it["value"].encode()) for it in message["headers"]]
        return of_headers(message["body"].encode(), pairs)


class Kafka(Client):
    place = "topic"

    def __init__(self) -> None:
        servers = {"bootstrap.servers": address("kafka")}
        self.producer = confluent_kafka.Producer(
            {**servers, "compression.type": "zstd", "transactional.id": "protocols"}
        )
        self.producer.init_transactions(TIMEOUT_S)
        self.consumer = confluent_kafka.Consumer({**servers, "group.id": "protocols"})

    def write(self, name: str, message: Message) -> None:
        headers: Any = message.all_headers()
        # Without this, the producer looks up a new topic only after a second.
        self.producer.list_topics(name, TIMEOUT_S)
        self.producer.begin_transaction()
        try:
            self.producer.produce(name, message.body, headers=headers)
            self.producer.commit_transaction(TIMEOUT_S)
        except confluent_kafka.KafkaException:
            self.producer.abort_transaction(TIMEOUT_S)
            raise

    def read(self, name: str) -> Message:
        self.consumer.list_topics(name, TIMEOUT_S)
        self.consumer.assign([confluent_kafka.TopicPartition(name, 0, 0)])
        record = first(lambda: self.consumer.consume(1, 1))
        assert record.error() is None, record.error()
        return of_headers(record.value(), record.headers() or [])


class Sqs(Client):
    place = "queue"

    def __init__(self) -> None:
        self.client = aws("sqs", address("sqs"))

    def url(self, name: str) -> Any:
        return self.client.get_queue_url(QueueName=name)["QueueUrl"]

    def send(self, name: str, body: str, attributes: Any) -> None:
        self.client.send_message(
            QueueUrl=self.url(name), MessageBody=body, MessageAttributes=attributes
        )

    def write(self, name: str, message: Message) -> None:
        headers = message.all_headers()
        # Only reserved names are exempt from the limit of ten attributes.
        for extra in [it for it in headers if not it.startswith("kontiki.")][10:]:
            del headers[extra]
        attributes = {
            key: {"DataType": "Binary", "BinaryValue": value}
            if 0 in value
            else {"DataType": "String", "StringValue": value.decode()}
            for key, value in headers.items()
            if value or key.startswith("kontiki.")
        }
        self.send(name, message.body.decode(), attributes)

    def write_again(self, name: str, message: Message) -> None:
        self.send(name, message.received["Body"], message.received["MessageAttributes"])

    def read(self, name: str) -> Message:
        message = first(
            lambda: self.client.receive_message(
                QueueUrl=self.url(name),
                WaitTimeSeconds=1,
                MessageAttributeNames=["All"],
                MessageSystemAttributeNames=["All"],
            ).get("Messages")
        )
        pairs = [
            (key, it.get("BinaryValue") or it["StringValue"].encode())
            for key, it in message.get("MessageAttributes", {}).items()
        ]
        return of_headers(message["Body"].encode(), pairs, message)


class AmqpQueue(Client):
    place = "queue"
    arguments: dict[str, Any] = {}

    def __init__(self) -> None:
        url = f"amqp://{address('amqp')}?heartbeat=0"
        self.connection: Any = pika.BlockingConnection(pika.URLParameters(url))

    def publish(self, name: str, body: bytes, properties: Any) -> None:
        with self.connection.channel() as channel:
            channel.confirm_delivery()
            # The default exchange routes only to the topics that AMQP has declared.
            channel.queue_bind(name, "amq.direct", name)
            channel.basic_publish("amq.direct", name, body, properties, mandatory=True)

    def write(self, name: str, message: Message) -> None:
        fields = {key.replace("-", "_"): it for key, it in message.properties.items()}
        properties = pika.BasicProperties(headers=message.headers, **fields)
        self.publish(name, message.body, properties)

    def write_again(self, name: str, message: Message) -> None:
        self.publish(name, message.body, message.received)

    def read(self, name: str) -> Message:
        with self.connection.channel() as channel:
            channel.basic_qos(prefetch_count=1)
            deliveries = channel.consume(
                name, arguments=self.arguments, inactivity_timeout=TIMEOUT_S
            )
            method, received, body = next(deliveries)
        assert method is not None, "no message arrived"
        properties = {key: getattr(received, key.replace("-", "_")) for key in NAMES}
        return Message(body, properties, received.headers or {}, received)


class AmqpStream(AmqpQueue):
    place = "topic"
    arguments = {"x-stream-offset": "first"}


class Kurrent(Client):
    place = "stream"

    def __init__(self) -> None:
        url = f"kurrentdb://{address('kurrentdb')}?Tls=false"
        self.client = kurrentdbclient.KurrentDBClient(url)

    def write(self, name: str, message: Message) -> None:
        metadata = {"$correlationId": message.properties["correlation-id"]}
        event = kurrentdbclient.NewEvent(
            type="Paid",
            data=message.body,
            metadata=json.dumps(metadata).encode(),
            content_type=message.properties["content-type"],
            id=uuid.UUID(message.properties["message-id"]),
        )
        state = kurrentdbclient.StreamState.NO_STREAM
        self.client.append_to_stream(name, current_version=state, events=[event])

    def write_again(self, name: str, message: Message) -> None:
        self.write(name, message)

    def read(self, name: str) -> Message:
        (event,) = self.client.get_stream(name)
        properties = {
            "content-type": event.content_type,
            "correlation-id": json.loads(event.metadata)["$correlationId"],
            "message-id": str(event.id),
        }
        return Message(event.data, properties)
