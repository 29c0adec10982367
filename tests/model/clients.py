"""The client of each protocol, created on first use."""

import contextlib
from functools import cached_property
from typing import Any, TypeVar

import boto3
import botocore.config
import confluent_kafka
import kurrentdbclient
import pika
from cluster import Cluster
from confluent_kafka.admin import AdminClient
from google.protobuf.message import Message

R = TypeVar("R", bound=Message)
# Only ends a call that hangs.
TIMEOUT_S = 60


class Clients:
    """Connections to one node, which forwards the requests for other leaders."""

    def __init__(self, cluster: Cluster, node: int) -> None:
        self.cluster = cluster
        self.node = node
        self.closing = contextlib.ExitStack()
        self.native = cluster.connect(node)
        self.closing.callback(self.native.close)

    def close(self) -> None:
        self.closing.close()

    def call(self, method: str, request: Message, response: type[R]) -> R:
        """Calls an idempotent method for which the Python package has no wrapper."""
        return self.native.connection.call(method, request, response, idempotent=True)

    def kafka_options(self) -> dict[str, Any]:
        options: dict[str, Any] = {
            "bootstrap.servers": self.cluster.addresses("kafka", self.node),
            "log_level": 0,
            "reconnect.backoff.ms": 20,
            "reconnect.backoff.max.ms": 200,
        }
        if user := self.cluster.user():
            options |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
            options["sasl.username"], options["sasl.password"] = user
        return options

    def authority(self, listener: str) -> str:
        """Returns the part of a URL with the login and the address."""
        address, user = self.cluster.address(listener, self.node), self.cluster.user()
        return f"{':'.join(user)}@{address}" if user else address

    def metadata(self) -> list[tuple[str, str]]:
        """Returns the login for a gRPC channel that is not the Python package's."""
        return [it for it in self.native.connection.metadata() if it[0] == "authorization"]

    def kafka_producer(self, options: dict[str, Any]) -> confluent_kafka.Producer:
        limits = {"message.max.bytes": 8 << 20, "message.timeout.ms": TIMEOUT_S * 1000}
        return confluent_kafka.Producer(self.kafka_options() | limits | options)

    def kafka_consumer(
        self, group: str, isolation: str = "read_committed"
    ) -> contextlib.closing[confluent_kafka.Consumer]:
        options = {
            "group.id": group,
            "isolation.level": isolation,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.wait.max.ms": 10,
        }
        consumer = confluent_kafka.Consumer(self.kafka_options() | options)
        return contextlib.closing(consumer)

    @cached_property
    def kafka_admin(self) -> AdminClient:
        return AdminClient(self.kafka_options())

    @cached_property
    def amqp(self) -> Any:
        return self.connect_amqp()

    @cached_property
    def amqp_publisher(self) -> Any:
        """pika would raise a refused publish again in a consumer's event loop."""
        return self.connect_amqp()

    def connect_amqp(self) -> Any:
        url = f"amqp://{self.authority('amqp')}?heartbeat=0"
        connection = pika.BlockingConnection(pika.URLParameters(url))
        self.closing.callback(lambda: connection.close() if connection.is_open else None)
        return connection

    @cached_property
    def kurrentdb(self) -> kurrentdbclient.KurrentDBClient:
        # This client sends a password only with TLS.
        tls = f"TlsCaFile={self.cluster.ca_file}" if self.cluster.user() else "Tls=false"
        url = f"kurrentdb://{self.authority('kurrentdb')}?{tls}&DefaultDeadline={TIMEOUT_S}"
        client = kurrentdbclient.KurrentDBClient(url)
        self.closing.callback(client.close)
        return client

    @cached_property
    def sqs(self) -> Any:
        return self.aws("sqs")

    @cached_property
    def sns(self) -> Any:
        return self.aws("sns")

    def aws(self, service: str) -> Any:
        client = boto3.client(
            service,
            endpoint_url=f"http://{self.cluster.address('sqs', self.node)}",
            region_name="us-east-1",
            aws_access_key_id="test",
            aws_secret_access_key="test",
            # A retry would hide a refusal, or repeat its effect.
            config=botocore.config.Config(retries={"total_max_attempts": 1}),
        )
        self.closing.callback(client.close)
        return client
