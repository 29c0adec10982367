"""With short retention, only the readers that have missed records cause findings."""

import re
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import boto3
import losses
import pika
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import DevCluster, wait_until

import kontiki

TIMEOUT_S = 180
TIMERS = [f"--set=broker.timers.{it}_check_ms=200" for it in ("retention", "expiry")]
EARLIEST = {"auto.offset.reset": "earliest"}
MANUAL = EARLIEST | {"enable.auto.commit": False}
COMPACTED = ["cleanup_policy=compact", "compaction_lag_ms_max=1s", "delete_retention_ms=1s"]
LOSSES = {
    ("group_missed", "hung", 20),
    ("group_missed", "stopped", 29),
    ("group_missed", "cache", 1),
    ("subscription_missed", "unattended", 30),
}

# The calls that keep the clients running.
polls: list[Callable[[], object]] = []


def until(what: str, condition: Callable[[], object]) -> None:
    def is_met() -> object:
        for poll in polls:
            poll()
        return condition()

    wait_until(is_met, what, TIMEOUT_S)


def produce(topic: str, count: int, value: bytes | None = b'{"n": 1}', key: bytes = b"a") -> None:
    for _ in range(count):
        producer.produce(topic, value, key)
    assert producer.flush(TIMEOUT_S) == 0


class Reader:
    def __init__(self, group: str, topic: str, settings: dict[str, Any], joins: bool = True):
        self.consumer = Consumer(servers | {"group.id": group} | settings)
        self.topic, self.count = topic, 0
        if joins:
            self.consumer.subscribe([topic])
        else:
            self.consumer.assign([TopicPartition(topic, 0)])
        polls.append(self.poll)

    def poll(self) -> None:
        self.count += sum(not it.error() for it in self.consumer.consume(100, 0.01))

    def await_records(self, count: int) -> None:
        until(f"{count} records of {self.topic}", lambda: self.count >= count)

    def commit(self, offset: int) -> None:
        self.consumer.commit(offsets=[TopicPartition(self.topic, 0, offset)], asynchronous=False)

    def close(self) -> None:
        if self.poll in polls:
            polls.remove(self.poll)
            self.consumer.close()


def reader(group: str, topic: str, settings: dict[str, Any], joins: bool = True) -> Reader:
    opened = Reader(group, topic, settings, joins)
    stack.callback(opened.close)
    return opened


def start_offset(topic: str) -> int | None:
    return client.describe_topic(topic).partitions[0].start_offset


def fetched_records(topic: str) -> int:
    with closing(HTTPConnection(node.address("http"))) as connection:
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
    return int(re.findall(rf'topic_fetched_records_total{{topic="{topic}"}} (\d+)', metrics)[0])


def expire(topic: str, end: int) -> None:
    node.command("topic", "alter", topic, "--set=retention_ms=1s")
    until(f"the expiry of {topic}", lambda: start_offset(topic) == end)


def groups_that_fetch_more_than_they_commit() -> Callable[[], None]:
    produce("orders", 30)
    late = [reader(it, "orders", {"group.protocol": it}) for it in ("classic", "consumer")]
    never, once = reader("never", "orders", MANUAL), reader("once", "orders", MANUAL)
    standalone = reader("standalone", "orders", MANUAL, joins=False)
    stopped = reader("stopped", "orders", MANUAL)
    native = client.consumer("native", "orders", auto_commit=False)
    stack.enter_context(native)
    records: list[kontiki.Record] = []
    polls.append(lambda: records.extend(native.poll(0.01)))

    def finish() -> None:
        until("the assignments", lambda: all(it.consumer.assignment() for it in late))
        until("the native consumer", lambda: len(records) == 30)
        native.commit(records[0])
        never.await_records(30)
        for it in once, standalone, stopped:
            it.await_records(30)
            it.commit(1)
        stopped.close()
        expire("orders", 30)
        reset = reader("reset", "orders", MANUAL, joins=False)
        reset.commit(0)
        reset.close()

    return finish


def a_hung_group_beside_one_with_the_same_client_id() -> Callable[[], None]:
    produce("clicks", 10)
    healthy = reader("healthy", "clicks", MANUAL)
    # With its buffer full, librdkafka fetches nothing until the application polls again.
    hung = reader("hung", "clicks", MANUAL | {"queued.min.messages": 1})

    def finish() -> None:
        healthy.await_records(10)
        hung.await_records(10)
        hung.commit(10)
        polls.remove(hung.poll)
        stack.callback(hung.consumer.close)
        before = fetched_records("clicks")
        produce("clicks", 1)
        until(
            "the prefetch", lambda: healthy.count == 11 and fetched_records("clicks") > before + 1
        )
        produce("clicks", 20)
        healthy.await_records(31)
        healthy.commit(31)
        expire("clicks", 31)

    return finish


def a_stopped_group_before_an_aborted_transaction() -> Callable[[], None]:
    writer = Producer(servers | {"transactional.id": "payments"})
    writer.init_transactions(TIMEOUT_S)
    for end in writer.commit_transaction, writer.abort_transaction:
        writer.begin_transaction()
        writer.produce("payments", b"x")
        writer.flush(TIMEOUT_S)
        end(TIMEOUT_S)
    node.command("group", "reset", "ledger", "--topic=payments", "--from=1")
    return lambda: expire("payments", 4)


def a_stopped_group_before_a_tombstone() -> None:
    node.command("topic", "create", "keys", *(f"--set={it}" for it in COMPACTED))
    produce("keys", 1)
    node.command("group", "reset", "cache", "--topic=keys", "--from=latest")
    produce("keys", 1, None)
    produce("keys", 1, key=b"b")


def filters_on_bodies_that_are_not_json() -> Callable[[], None]:
    client.create_queue("large")
    client.create_feed("large", "changes", "large", cel="has(body.n) && body.n > 0")
    for value in None, b"plain text", b'{"n": 1}':
        produce("changes", 1, value)
    session = boto3.session.Session("any", "any", region_name="us-east-1")
    sns = session.client("sns", endpoint_url=f"http://{node.address('sqs')}")
    arn = sns.create_topic(Name="news")["TopicArn"]
    policy = {"FilterPolicy": '{"n": [1]}', "FilterPolicyScope": "MessageBody"}
    queue = arn.replace(":sns:", ":sqs:").replace(":news", ":large")
    sns.subscribe(TopicArn=arn, Protocol="sqs", Endpoint=queue, Attributes=policy)
    sns.publish(TopicArn=arn, Message="plain text")

    def finish() -> None:
        until("the feed", lambda: client.describe_queue("large").available == 1)
        expire("changes", 3)

    return finish


def a_stream_consumer_that_starts_after_an_expiry() -> None:
    connection = pika.BlockingConnection(pika.URLParameters(f"amqp://{node.address('amqp')}"))
    channel = stack.enter_context(connection).channel()
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("orders", lambda *_: None, arguments={"x-stream-offset": "first"})
    polls.append(lambda: connection.process_data_events(0))


with ExitStack() as stack:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    node = stack.enter_context(DevCluster(folder, *TIMERS, nodes=1))
    client = stack.enter_context(kontiki.Client(node.address("client")))
    servers: dict[str, Any] = {"bootstrap.servers": node.address("kafka"), "log_level": 0}
    producer = Producer(servers)
    for loss in LOSSES:
        losses.expect_loss(*loss)
    for name in "orders", "clicks", "payments", "changes":
        client.create_topic(name)
    node.command("subscription", "create", "unattended", "orders", "--from=earliest")
    a_stopped_group_before_a_tombstone()
    for finish in [
        groups_that_fetch_more_than_they_commit(),
        a_stopped_group_before_an_aborted_transaction(),
        filters_on_bodies_that_are_not_json(),
        a_hung_group_beside_one_with_the_same_client_id(),
    ]:
        finish()
    a_stream_consumer_that_starts_after_an_expiry()

    def has_all_losses() -> bool:
        diagnosis = node.run(*losses.DIAGNOSE)
        assert not (problem := losses.unexpected(diagnosis)), problem
        return losses.reported(diagnosis) == LOSSES

    # The hung group is the last to lose records, so any false alarm is due by then.
    until("the findings of the true losses", has_all_losses)
