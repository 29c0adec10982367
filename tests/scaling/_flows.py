"""Writers and readers of numbered messages, and the accounting of those messages."""

import contextlib
import itertools
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import boto3
import botocore.config
import confluent_kafka as kafka
import pika
from _cluster import TIMEOUT_S, Cluster
from checks import eventually, require

# Readers of queues stay this many messages behind, so that each move carries some.
BACKLOG = 30


class Flow:
    """The traffic of one topic or queue. A message's number is its identity."""

    kind = "queue"
    # Whether no fault may store a message twice, and whether the order is defined.
    is_exactly_once, is_ordered = False, True

    def __init__(self, cluster: Cluster, name: str, rate: float = 40) -> None:
        self.cluster, self.name, self.rate = cluster, name, rate
        self.numbers = itertools.count()
        self.acknowledged: set[int] = set()
        self.aborted: set[int] = set()
        # Each delivery's number and position. A redelivery has the same position.
        self.deliveries: list[tuple[int, object]] = []
        self.errors: list[str] = []
        self.is_writing = self.is_reading = False

    def write(self) -> None:
        """Connects, and writes while `is_writing`. It is called again if it fails."""
        raise NotImplementedError

    def read(self) -> None:
        raise NotImplementedError

    def stored(self) -> list[int]:
        """Returns the number of each stored message, in order."""
        return [number for number, _ in dict.fromkeys(self.deliveries)]

    def paced(self, step: int = 1) -> Iterator[int]:
        due = time.monotonic()
        while self.is_writing:
            yield next(self.numbers)
            due = max(due + step / self.rate, time.monotonic() - 0.1)
            time.sleep(max(0, due - time.monotonic()))

    def must_wait(self) -> bool:
        backlog = len(self.acknowledged) - len(self.deliveries)
        return self.is_writing and backlog < BACKLOG

    def note(self, error: object) -> None:
        self.errors.append(f"{time.strftime('%T', time.gmtime())} {error!r:.300}")

    def repeat(self, work: Callable[[], None], is_wanted: Callable[[], bool]) -> None:
        while is_wanted():
            try:
                work()
            except Exception as error:
                self.note(error)
                time.sleep(0.2)

    def undelivered(self) -> set[int]:
        return self.acknowledged - {number for number, _ in self.deliveries}


class KafkaPlain(Flow):
    """A producer and a group consumer with default settings."""

    kind = "topic"

    def __init__(self, cluster: Cluster, name: str, rate: float = 40, partitions: int = 1) -> None:
        super().__init__(cluster, name, rate)
        self.partitions = range(partitions)
        cluster.json(f"topic create {name} --partitions={partitions}")

    def client(self, kind: Any, settings: dict[str, Any]) -> Any:
        servers = {"bootstrap.servers": self.cluster.addresses("kafka")}
        return kind({**servers, "error_cb": self.note, "log_level": 2, **settings})

    def confirm(self, error: Any, record: Any) -> None:
        if error:
            self.note(error)
        else:
            self.acknowledged.add(int(record.key()))

    def write(self) -> None:
        producer = self.client(kafka.Producer, {"on_delivery": self.confirm})
        for number in self.paced():
            producer.produce(self.name, b"plain", str(number))
            producer.poll(0)
        require(not producer.flush(TIMEOUT_S), self.name, "records were not answered")

    def read(self) -> None:
        settings = {"group.id": self.name, "auto.offset.reset": "earliest"}
        with contextlib.closing(self.client(kafka.Consumer, settings)) as consumer:
            consumer.subscribe([self.name])
            while self.is_reading:
                for record in consumer.consume(1000, 0.2):
                    if record.error():
                        self.note(record.error())
                    else:
                        self.deliveries.append((int(record.key()), record.offset()))

    def stored(self) -> list[int]:
        """Reads the topic again, because the consumer read most of it before a move."""
        settings = {"group.id": "audit", "enable.partition.eof": True}
        settings |= {"enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
        numbers, unread = [], set(self.partitions)
        with contextlib.closing(self.client(kafka.Consumer, settings)) as consumer:
            start = kafka.OFFSET_BEGINNING
            consumer.assign([kafka.TopicPartition(self.name, it, start) for it in unread])
            while unread:
                record = consumer.poll(TIMEOUT_S)
                require(record is not None, self.name, f"cannot read partitions {unread}")
                if not record.error():
                    numbers.append(int(record.key()))
                elif record.error().code() == kafka.KafkaError._PARTITION_EOF:
                    unread.discard(record.partition())
                else:
                    self.note(record.error())
        return numbers

    def fill(self, megabytes: float, size: int = 16_000) -> None:
        settings = {"enable.idempotence": True, "queue.buffering.max.kbytes": 32_768}
        producer = self.client(kafka.Producer, {"on_delivery": self.confirm, **settings})
        for _ in range(int(megabytes * 1e6 / size)):
            while len(producer) > 1000:
                producer.poll(0.01)
            number = next(self.numbers)
            partition = self.partitions[number % len(self.partitions)]
            producer.produce(self.name, os.urandom(size), str(number), partition)
        require(not producer.flush(TIMEOUT_S), self.name, "the fill was not answered")


class KafkaTransactional(KafkaPlain):
    """Transactions of five records. Every fourth one is aborted."""

    is_exactly_once = True

    def write(self) -> None:
        producer = self.client(kafka.Producer, {"transactional.id": self.name})
        producer.init_transactions(TIMEOUT_S)
        for count, first in enumerate(self.paced(5)):
            numbers = [first, *itertools.islice(self.numbers, 4)]
            producer.begin_transaction()
            for number in numbers:
                producer.produce(self.name, b"transactional", str(number))
            producer.flush(TIMEOUT_S)
            if count % 4 == 3:
                self.aborted.update(numbers)
                producer.abort_transaction(TIMEOUT_S)
            else:
                producer.commit_transaction(TIMEOUT_S)
                self.acknowledged.update(numbers)


class KafkaLoad(KafkaPlain):
    """An idempotent producer that writes to the partitions in turn, and is timed."""

    is_exactly_once, is_ordered = True, False

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        rate: float,
        partitions: int,
        size: int = 1000,
    ) -> None:
        super().__init__(cluster, name, rate, partitions)
        self.size, self.in_flight_max = size, 50_000
        # The time, partition and latency of each acknowledgment.
        self.timings: list[tuple[float, int, float]] = []

    def time(self, error: Any, record: Any) -> None:
        self.confirm(error, record)
        if not error:
            self.timings.append((time.monotonic(), record.partition(), record.latency()))

    def write(self) -> None:
        # With the default backoffs, a pause would measure the client.
        settings = {
            f"{name}.backoff{bound}.ms": ms
            for name in ("retry", "reconnect")
            for bound, ms in (("", 10), (".max", 50))
        }
        others = {"enable.idempotence": True, "linger.ms": 0, "on_delivery": self.time}
        producer = self.client(kafka.Producer, {**settings, **others})
        for number in self.paced():
            while len(producer) >= self.in_flight_max and self.is_writing:
                producer.poll(0.01)
            partition = self.partitions[number % len(self.partitions)]
            producer.produce(self.name, os.urandom(self.size), str(number), partition)
            producer.poll(0)
        require(not producer.flush(TIMEOUT_S), self.name, "records were not answered")

    def read(self) -> None:
        time.sleep(0.1)

    def undelivered(self) -> set[int]:
        return set()


class Amqp(Flow):
    """A publisher with confirms, and a consumer that holds unacknowledged messages."""

    def __init__(self, cluster: Cluster, name: str, rate: float = 40) -> None:
        super().__init__(cluster, name, rate)
        with self.connect() as connection:
            connection.channel().queue_declare(name, durable=True)

    def connect(self) -> Any:
        url = f"amqp://{self.cluster.next_address('amqp')}"
        return pika.BlockingConnection(pika.URLParameters(url))

    def write(self) -> None:
        with self.connect() as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            persistent = pika.BasicProperties(delivery_mode=2)
            for number in self.paced():
                channel.basic_publish("", self.name, str(number), persistent, True)
                self.acknowledged.add(number)

    def read(self) -> None:
        with self.connect() as connection:
            channel = connection.channel()
            channel.basic_qos(prefetch_count=10)
            for method, _, body in channel.consume(self.name, inactivity_timeout=0.2):
                while self.must_wait():
                    connection.sleep(0.05)
                if method:
                    # AMQP has no positions, so a flagged redelivery repeats the first.
                    is_new = not method.redelivered
                    known = (it for it in reversed(self.deliveries) if it[0] == int(body))
                    new = int(body), len(self.deliveries)
                    self.deliveries.append(new if is_new else next(known, new))
                    channel.basic_ack(method.delivery_tag)
                if not self.is_reading:
                    return
            self.note("the server canceled the consumer")


def sqs(cluster: Cluster) -> Any:
    # The library's retries would hide errors.
    config = botocore.config.Config(retries={"total_max_attempts": 1}, proxies={})
    return boto3.Session("test", "test", region_name="us-east-1").client(
        "sqs", endpoint_url=f"http://{cluster.next_address('sqs')}", config=config
    )


class Sqs(Flow):
    """A standard queue, or a FIFO queue with one group if the name ends in `.fifo`."""

    def __init__(self, cluster: Cluster, name: str, rate: float = 20) -> None:
        super().__init__(cluster, name, rate)
        self.is_exactly_once = self.is_ordered = name.endswith(".fifo")
        attributes = {"VisibilityTimeout": "10"}
        attributes |= {"FifoQueue": "true"} if self.is_ordered else {}
        created = sqs(cluster).create_queue(QueueName=name, Attributes=attributes)
        self.url = created["QueueUrl"]
        self.unanswered: list[int] = []

    def write(self) -> None:
        client = sqs(self.cluster)
        for number in itertools.chain(self.unanswered, self.paced()):
            fifo = {}
            if self.is_ordered:
                fifo = {"MessageGroupId": "all", "MessageDeduplicationId": str(number)}
                self.unanswered = [number]
            client.send_message(QueueUrl=self.url, MessageBody=str(number), **fifo)
            self.acknowledged.add(number)
            self.unanswered = []

    def read(self) -> None:
        client = sqs(self.cluster)
        while self.is_reading:
            if self.must_wait():
                time.sleep(0.05)
                continue
            messages = client.receive_message(
                QueueUrl=self.url, MaxNumberOfMessages=10, WaitTimeSeconds=1
            ).get("Messages", [])
            for it in messages:
                self.deliveries.append((int(it["Body"]), it["MessageId"]))
            for it in messages:
                client.delete_message(QueueUrl=self.url, ReceiptHandle=it["ReceiptHandle"])


def progress(flows: Sequence[Flow], count: int = 5) -> None:
    """Waits until each flow has had further messages acknowledged."""

    def has_reached(flow: Flow, goal: int) -> None:
        detail = f"no writes are acknowledged; last errors: {flow.errors[-3:]}"
        require(len(flow.acknowledged) >= goal, flow.name, detail)

    for flow, goal in [(it, len(it.acknowledged) + count) for it in flows]:
        eventually(partial(has_reached, flow, goal), TIMEOUT_S)


@contextlib.contextmanager
def running(flows: Sequence[Flow]) -> Iterator[None]:
    """Runs the flows during the block, and then lets their readers catch up."""

    def start(flow: Flow, work: Callable[[], None], flag: str) -> threading.Thread:
        setattr(flow, flag, True)
        arguments = work, lambda: getattr(flow, flag)
        thread = threading.Thread(target=flow.repeat, args=arguments, daemon=True)
        thread.start()
        return thread

    writers = [start(it, it.write, "is_writing") for it in flows]
    readers = [start(it, it.read, "is_reading") for it in flows]
    try:
        progress(flows)
        yield
        progress(flows)
        for flow in flows:
            flow.is_writing = False
        for thread in writers:
            thread.join()
        deadline = time.monotonic() + TIMEOUT_S / 2
        while any(it.undelivered() for it in flows) and time.monotonic() < deadline:
            time.sleep(0.2)
    finally:
        for flow in flows:
            flow.is_writing = flow.is_reading = False
        deadline = time.monotonic() + 10
        for thread in writers + readers:
            thread.join(max(0, deadline - time.monotonic()))


def account(flows: Sequence[Flow], forbidden: Sequence[str] = ()) -> None:
    """Prints what became of the messages, and fails if a guarantee was broken.

    `forbidden` names the further columns that must be zero.
    """
    problems = []
    for flow in flows:
        stored = flow.stored()
        found = {
            "lost": sorted((flow.acknowledged - set(stored)) | flow.undelivered()),
            "duplicated": repeated(stored),
            "redelivered": [number for number, _ in repeated(flow.deliveries)],
            "reordered": [
                later
                for earlier, later in itertools.pairwise(dict.fromkeys(stored))
                if flow.is_ordered and later < earlier
            ],
            "aborted but read": sorted(
                flow.aborted & {*stored, *(number for number, _ in flow.deliveries)}
            ),
            "errors": flow.errors,
        }
        counts = ", ".join(f"{len(items)} {name}" for name, items in found.items())
        print(f"  {flow.name}: {len(flow.acknowledged)} acknowledged, {counts}")
        if flow.errors:
            print(f"    first error: {flow.errors[0]}")
        names = ["lost", "aborted but read", *forbidden]
        names += ["duplicated", "reordered"] if flow.is_exactly_once else []
        for name in filter(found.get, dict.fromkeys(names)):
            problems.append(f"{flow.name}, {name}: {found[name][:10]}")
    require(not problems, "messages", "\n".join(problems))


def repeated(items: Sequence[Any]) -> list[Any]:
    return [a for a, b in itertools.pairwise(sorted(items)) if a == b]
