"""Writes that no client repeats are stored, although their connection closes or their node stops.

These are AMQP publishes without confirms, Kafka's `acks=0`, and gRPC's `ACKS_NONE`.
"""

import socket
import tempfile
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc
import pika
from confluent_kafka import Producer
from harness import Failure, ServerCluster, wait_until
from pika.exceptions import AMQPConnectionError

from kontiki.v1 import log_pb2 as log
from kontiki.v1.log_pb2_grpc import LogStub

BODY = bytes(1_000)
COUNT = 3_000
TIMEOUT_S = 90
QUEUES = ("amqp-close", "amqp-socket", "amqp-stop")
TOPICS = ("kafka-close", "kafka-stop", "grpc-stop", "grpc-timeout")
# The number of messages that have left each client.
sent: Counter[str] = Counter()


def connect(node: int = 1) -> pika.BlockingConnection:
    return pika.BlockingConnection(pika.URLParameters(f"amqp://{cluster.address('amqp', node)}"))


def publish(connection: pika.BlockingConnection, queue: str, count: int) -> None:
    channel = connection.channel()
    for _ in range(count):
        channel.basic_publish("", queue, BODY)
        sent[queue] += 1


def produce(topic: str, is_done: Callable[[], bool]) -> None:
    def report(error: object, _: object) -> None:
        sent[topic] += error is None

    settings = {"acks": 0, "batch.num.messages": 10, "log_level": 0, "on_delivery": report}
    producer = Producer({"bootstrap.servers": cluster.address("kafka"), **settings})
    while not is_done():
        for _ in range(100):
            producer.produce(topic, BODY)
        assert producer.flush(TIMEOUT_S) == 0


def call(stub: LogStub, topic: str, count: int, timeout_ms: int = 0) -> bool:
    records = log.RecordSet(records=[log.Record(value=BODY)] * count)
    partitions = [log.PartitionRecords(topic=topic, records=records)]
    request = log.ProduceRequest(acks=log.ACKS_NONE, timeout_ms=timeout_ms, partitions=partitions)
    is_accepted = not stub.Produce(request).results[0].HasField("error")
    sent[topic] += count * is_accepted
    return is_accepted


def stored(name: str) -> int:
    if name in QUEUES:
        with connect(3) as connection:
            declared = connection.channel().queue_declare(name, passive=True)
            return declared.method.message_count or 0
    query = log.ListOffsetsRequest.Query(topic=name, latest=True)
    with grpc.insecure_channel(cluster.address("client", 3)) as channel:
        request = log.ListOffsetsRequest(queries=[query])
        return int(LogStub(channel).ListOffsets(request).results[0].offset)


def expect_stored(*names: str) -> None:
    try:
        wait_until(lambda: all(stored(it) >= sent[it] > 0 for it in names), timeout_s=TIMEOUT_S)
    except Failure:
        raise Failure({it: f"{stored(it)} of {sent[it]} stored" for it in names}) from None


def lead(node: int) -> None:
    transfers = [("cluster", "transfer-leadership", str(it), f"--to={node}") for it in range(2)]
    wait_until(lambda: not any(cluster.run(*it).returncode for it in transfers))


def a_connection_that_closes_at_once_loses_nothing() -> None:
    with connect() as connection:
        publish(connection, "amqp-close", COUNT)
    assert stored("amqp-close") == COUNT, "close-ok means that the messages are stored"
    connection = connect()
    publish(connection, "amqp-socket", COUNT)
    transport: Any = connection._impl._transport
    transport._sock.shutdown(socket.SHUT_RDWR)
    produce("kafka-close", lambda: sent["kafka-close"] >= COUNT)
    expect_stored("amqp-socket", "kafka-close")


def a_stopping_node_stores_what_its_clients_have_sent() -> None:
    names, process = ("amqp-stop", "kafka-stop", "grpc-stop"), cluster.running[1].process

    def amqp() -> None:
        with suppress(AMQPConnectionError):
            publish(connect(), "amqp-stop", 10**9)

    def native() -> None:
        with grpc.insecure_channel(cluster.address("client")) as channel, suppress(grpc.RpcError):
            while call(LogStub(channel), "grpc-stop", 10):
                pass

    with ThreadPoolExecutor() as threads:
        kafka = threads.submit(produce, "kafka-stop", lambda: process.poll() is not None)
        clients = [kafka, threads.submit(amqp), threads.submit(native)]
        try:
            wait_until(lambda: all(sent[it] >= COUNT / 10 for it in names), "busy clients")
        finally:
            status = cluster.running.pop(1).stop()
        for client in clients:
            client.result(TIMEOUT_S)
    assert status == 0
    expect_stored(*names)


def a_short_timeout_drops_no_accepted_write() -> None:
    cluster.start()
    lead(2)
    cluster.kill(2)
    with grpc.insecure_channel(cluster.address("client", 3)) as channel:
        for _ in range(10):
            assert call(LogStub(channel), "grpc-timeout", 1, timeout_ms=1)
    expect_stored("grpc-timeout")


with (
    tempfile.TemporaryDirectory() as folder,
    ServerCluster(Path(folder), "cluster.shards=1") as cluster,
):
    cluster.command("cluster", "health", "--wait=90s")
    for name in QUEUES:
        cluster.command("queue", "create", name)
    for name in TOPICS:
        cluster.command("topic", "create", name, "--partitions=1")
    lead(1)
    a_connection_that_closes_at_once_loses_nothing()
    a_stopping_node_stores_what_its_clients_have_sent()
    a_short_timeout_drops_no_accepted_write()
