"""Third-party clients with their defaults. Each workload yields between its steps."""

from collections.abc import Callable, Iterator
from typing import Any

import boto3
import pika
from _cluster import Cluster
from confluent_kafka import Consumer, Producer

Steps = Iterator[None]
Workload = Callable[[Cluster, str], Steps]


def channel(cluster: Cluster, queue: str, **arguments: int) -> Any:
    address = pika.URLParameters(f"amqp://{cluster.listeners[1]['amqp']}")
    opened = pika.BlockingConnection(address).channel()
    opened.queue_declare(queue, durable=True, arguments=arguments)
    return opened


def publish(opened: Any, queue: str) -> Steps:
    while True:
        opened.basic_publish("", queue, b"job")
        opened.connection.process_data_events(0)
        yield


def handle(opened: Any, delivery: Any, _: Any, body: bytes) -> None:
    settle = opened.basic_nack if body == b"bad" else opened.basic_ack
    settle(delivery.delivery_tag)


def healthy_worker(cluster: Cluster, name: str) -> Steps:
    opened = channel(cluster, name)
    opened.basic_consume(name, handle)
    return publish(opened, name)


def hung_worker(cluster: Cluster, name: str) -> Steps:
    opened = channel(cluster, name)
    opened.basic_qos(prefetch_count=10)
    opened.basic_consume(name, lambda *_: None, consumer_tag="worker-7")
    return publish(opened, name)


def crash_loop(cluster: Cluster, name: str) -> Steps:
    for _ in publish(channel(cluster, name), name):
        worker = channel(cluster, name)
        worker.basic_qos(prefetch_count=2)
        next(worker.consume(name))
        worker.connection.close()
        yield from [None] * 4


def poison_message(cluster: Cluster, name: str) -> Steps:
    opened = channel(cluster, name)
    opened.basic_publish("", name, b"bad")
    opened.basic_consume(name, handle)
    return publish(opened, name)


def full_queue(cluster: Cluster, name: str) -> Steps:
    opened = channel(cluster, name, **{"x-max-length": 10, "x-max-length-bytes": 1000})
    opened.confirm_delivery()
    for _ in range(55):
        opened.basic_publish("", name, b"job")
    opened.basic_consume(name, handle)
    return publish(opened, name)


def poller(cluster: Cluster, name: str, deletes: bool) -> Steps:
    sqs = boto3.session.Session("any", "any", region_name="us-east-1").client(
        "sqs", endpoint_url=f"http://{cluster.listeners[1]['sqs']}"
    )
    url = sqs.create_queue(QueueName=name)["QueueUrl"]
    while True:
        sqs.send_message(QueueUrl=url, MessageBody="job")
        received = sqs.receive_message(QueueUrl=url, VisibilityTimeout=3600)
        for message in received.get("Messages", []) if deletes else []:
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        yield


def kafka(cluster: Cluster, topic: str) -> dict[str, Any]:
    cluster.json(f"topic create {topic} --partitions=3")
    return {"bootstrap.servers": cluster.addresses("kafka"), "log_level": 0}


def group(cluster: Cluster, name: str, then: str) -> Steps:
    """Commits one record, and then `polls`, `hangs` or `stops`."""
    settings = kafka(cluster, name)
    producer = Producer(settings)
    consumer = Consumer(settings | {"group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe([name])
    producer.produce(name, b"first")
    assert consumer.poll(120), "no record arrived"
    consumer.commit(asynchronous=False)
    if then == "stops":
        consumer.close()
    while True:
        producer.produce(name, b"record")
        producer.poll(0)
        if then == "polls":
            consumer.consume(100, 0.1)
        yield


def transactions(cluster: Cluster, name: str, commits: bool) -> Steps:
    own = {"transactional.id": name, "transaction.timeout.ms": 900_000}
    producer = Producer(kafka(cluster, name) | own)
    producer.init_transactions()
    producer.begin_transaction()
    while True:
        producer.produce(name, b"record")
        producer.flush()
        yield
        if commits:
            producer.commit_transaction()
            producer.begin_transaction()
