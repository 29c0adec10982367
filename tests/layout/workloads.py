"""The training load. Each workload fails unless it gets back what it has sent.

A profile needs the usual paths in about their usual proportions, not high rates. So each workload
sends a fixed number of messages singly to waiting consumers, and then a backlog in bulk. Clients
rotate through the nodes, so that some requests are local and others are forwarded. The sizes,
counts and clients are not those of tests/compare, whose results would otherwise be flattered.
"""

import random
import ssl
import time
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

import boto3
import confluent_kafka as kafka
import kurrentdbclient as kurrent
import pika
from harness import HOST, TIMEOUT_S, DevCluster, Failure, wait_until

import kontiki

NODES = 1, 2, 3
SIZES = 40, 150, 300, 700, 2_500, 6_000
LARGE_SIZES = 24_000, 90_000


class Target:
    """A cluster, and the messages for it."""

    def __init__(self, cluster: DevCluster, count: int) -> None:
        self.cluster, self.count = cluster, count
        self.authority = cluster.login.get("KONTIKI_TLS_CA")
        self.random = random.Random(1)

    def body(self) -> bytes:
        size = self.random.choice(LARGE_SIZES if self.random.random() < 0.04 else SIZES)
        return self.random.randbytes(size // 2).hex().encode()

    def singles(self) -> Iterator[tuple[int, bytes]]:
        """Yields numbers and bodies. Some pauses are long enough for the nodes' timers."""
        for number in range(self.count):
            yield number, self.body()
            if number % 8 == 0:
                time.sleep(self.random.uniform(0, 0.05))

    def backlog(self) -> list[bytes]:
        return [self.body() for _ in range(10 * self.count)]

    def native(self, node: int) -> kontiki.Client:
        security = kontiki.Security(tls_ca=self.authority) if self.authority else kontiki.Security()
        return kontiki.Client(self.cluster.address("client", node), security=security)


class Ledger:
    """Compares the received bodies with the sent ones. Redeliveries are allowed."""

    def __init__(self) -> None:
        self.sent: Counter[bytes] = Counter()
        self.received: list[bytes] = []

    def send(self, body: bytes) -> bytes:
        self.sent[body] += 1
        return body

    def wait(self, poll: Callable[[], object] = lambda: None) -> None:
        def is_complete() -> bool:
            poll()
            return len(self.received) >= self.sent.total() and Counter(self.received) >= self.sent

        wait_until(is_complete, "all messages", TIMEOUT_S, pause_s=0.002)
        if not self.sent.keys() >= set(self.received):
            raise Failure("received a message that was not sent")


def batches(bodies: list[bytes], size: int) -> list[list[bytes]]:
    return [bodies[start : start + size] for start in range(0, len(bodies), size)]


def native_topics(target: Target) -> None:
    ledger = Ledger()
    with target.native(1) as writer, target.native(2) as reader:
        writer.create_topic("visits", partitions=5)
        consumer = reader.consumer("audit", "visits", explicit_commit=True)

        def poll() -> None:
            if records := consumer.poll(timeout=0.1):
                ledger.received += [it.value or b"" for it in records]
                consumer.commit()

        with consumer, writer.producer() as producer:
            for number, body in target.singles():
                producer.send("visits", ledger.send(body), key=f"user-{number}").result()
                if number % 3 == 0:
                    poll()
            for number, body in enumerate(target.backlog()):
                producer.send("visits", ledger.send(body), key=f"user-{number}")
            ledger.wait(poll)


def native_queues(target: Target) -> None:
    ledger = Ledger()
    queues = [f"jobs-{number}" for number in range(4)]
    with target.native(2) as sender, target.native(3) as receiver:
        for queue in queues:
            sender.create_queue(queue)

        def work(message: kontiki.Message) -> None:
            ledger.received.append(message.body)

        with (
            receiver.worker(queues[0], work),
            receiver.worker(queues[1], work, concurrency=24),
            sender.worker(queues[2], work, concurrency=24),
        ):
            for number, body in target.singles():
                queue = queues[number % 4]
                if number % 5 == 0:
                    sender.unit().send(queue, ledger.send(body)).produce("visits", body).commit()
                else:
                    sender.send(queue, ledger.send(body))
                if queue == queues[3]:
                    for message in receiver.receive(queue, wait=20):
                        work(message)
                        receiver.acknowledge(message)
            for number, batch in enumerate(batches(target.backlog()[::3], 40)):
                sender.send_batch(queues[1 + number % 2], map(ledger.send, batch))
            ledger.wait()


def native_events(target: Target) -> None:
    with target.native(3) as client:
        store = client.events()
        for number, body in target.singles():
            store.append(kontiki.NewEvent(f"cart-{number % 9}", "Changed", body))
        if sum(len(list(store.read(f"cart-{it}"))) for it in range(9)) != target.count:
            raise Failure("the streams have another number of events than were appended")


def kafka_topics(target: Target) -> None:
    ledger = Ledger()
    target.cluster.command("topic", "create", "clicks", "--partitions=7")
    common: dict[str, Any] = {"bootstrap.servers": target.cluster.addresses("kafka")}
    if target.authority:
        common |= {"security.protocol": "ssl", "ssl.ca.location": target.authority}
    consumer = kafka.Consumer(common | {"group.id": "report", "auto.offset.reset": "earliest"})
    consumer.subscribe(["clicks"])

    def poll() -> None:
        if records := consumer.consume(500, 0):
            ledger.received += [it.value() or b"" for it in records if not it.error()]
            consumer.commit(asynchronous=True)

    producers = [
        kafka.Producer(common | {"linger.ms": 0, "enable.idempotence": True}),
        kafka.Producer(common | {"linger.ms": 0}),
        kafka.Producer(common | {"linger.ms": 2, "compression.type": "lz4"}),
        kafka.Producer(common | {"enable.idempotence": True, "compression.type": "zstd"}),
    ]
    for number, body in target.singles():
        producer = producers[number % 2]
        producer.produce("clicks", ledger.send(body), f"page-{number}", headers={"origin": "web"})
        producer.flush(TIMEOUT_S)
        # The first wait lasts until the consumer has joined its group.
        ledger.wait(poll) if number == 0 else poll()
    for producer in producers:
        for number, body in enumerate(target.backlog()):
            producer.produce("clicks", ledger.send(body), f"page-{number}")
        producer.flush(TIMEOUT_S)
        ledger.wait(poll)

    producer = kafka.Producer(common | {"transactional.id": "billing"})
    producer.init_transactions(TIMEOUT_S)
    for batch in batches(target.backlog()[::10], 12):
        producer.begin_transaction()
        for body in batch:
            producer.produce("clicks", ledger.send(body))
        producer.commit_transaction(TIMEOUT_S)
    ledger.wait(poll)
    consumer.close()


def amqp_queues(target: Target) -> None:
    ledger = Ledger()
    tls = None
    if target.authority:
        tls = pika.SSLOptions(ssl.create_default_context(cafile=target.authority))
    connections = [
        pika.BlockingConnection(
            pika.ConnectionParameters(HOST, target.cluster.port("amqp", node), ssl_options=tls)
        )
        for node in NODES
    ]
    confirmed = [it.channel() for it in connections]
    for channel in confirmed:
        channel.confirm_delivery()
    confirmed[0].exchange_declare("mail", "topic", durable=True)
    queues = [f"mail-{number}" for number in range(9)]
    # The declaring node leads the queue.
    for number, queue in enumerate(queues):
        confirmed[number % 3].queue_declare(queue, durable=True)
        confirmed[number % 3].queue_bind(queue, "mail", f"{queue}.*")
    properties = pika.BasicProperties("text/plain", delivery_mode=2, headers={"tenant": "blue"})

    def publish(channel: Any, body: bytes) -> None:  # noqa: ANN401
        queue = target.random.choice(queues)
        exchange, key = target.random.choice([("", queue), ("mail", f"{queue}.new")])
        channel.basic_publish(exchange, key, ledger.send(body), properties)

    def receive(channel: Any, delivery: Any, _: object, body: bytes) -> None:  # noqa: ANN401
        ledger.received.append(body)
        channel.basic_ack(delivery.delivery_tag)

    def poll() -> None:
        for connection in connections:
            connection.process_data_events(0)

    # First without consumers, which then start with a backlog.
    for number, body in target.singles():
        publish(confirmed[number % 3], body)
    for number, body in enumerate(target.backlog()[::2]):
        if number % 100 == 0:
            channel = connections[number // 100 % 3].channel()
        publish(channel, body)
    for number, queue in enumerate(queues * 2):
        channel = connections[number // 2 % 3].channel()
        channel.basic_qos(prefetch_count=(1, 8, 30, 120)[number % 4])
        channel.basic_consume(queue, receive)
    ledger.wait(poll)
    for _ in range(3):
        for number, body in target.singles():
            publish(confirmed[number % 3], body)
            poll()
    for body in target.backlog()[::2]:
        publish(channel, body)
    ledger.wait(poll)
    for connection in connections:
        connection.close()


def sqs_queues(target: Target) -> None:
    ledger = Ledger()
    scheme = "https" if target.authority else "http"
    clients = [
        boto3.client(
            "sqs",
            endpoint_url=f"{scheme}://{target.cluster.address('sqs', node)}",
            verify=target.authority,
            region_name="us-east-1",
            aws_access_key_id="any",
            aws_secret_access_key="any",
        )
        for node in NODES
    ]
    url = clients[0].create_queue(QueueName="prints")["QueueUrl"]

    def receive(number: int, count: int) -> None:
        client = clients[number % 3]
        response = client.receive_message(
            QueueUrl=url, MaxNumberOfMessages=count, WaitTimeSeconds=1, AttributeNames=["All"]
        )
        messages = response.get("Messages", [])
        ledger.received += [it["Body"].encode() for it in messages]
        handles = [{"ReceiptHandle": it["ReceiptHandle"]} for it in messages]
        if len(handles) == 1:
            client.delete_message(QueueUrl=url, **handles[0])
        elif handles:
            entries = [it | {"Id": str(index)} for index, it in enumerate(handles)]
            client.delete_message_batch(QueueUrl=url, Entries=entries)

    for number, body in target.singles():
        clients[number // 3 % 3].send_message(QueueUrl=url, MessageBody=ledger.send(body).decode())
        receive(number, 1)
    for number, batch in enumerate(batches(target.backlog()[::5], 10)):
        entries = [
            {"Id": str(index), "MessageBody": ledger.send(body).decode()}
            for index, body in enumerate(batch)
        ]
        clients[number % 3].send_message_batch(QueueUrl=url, Entries=entries)
    ledger.wait(lambda: receive(len(ledger.received) // 10, 10))


def kurrentdb_streams(target: Target) -> None:
    ledger = Ledger()
    query = f"TlsCaFile={target.authority}" if target.authority else "Tls=false"
    # With TLS, the client demands a login, which a cluster without users ignores.
    clients = [
        kurrent.KurrentDBClient(
            f"kurrentdb://any:any@{target.cluster.address('kurrentdb', it)}?{query}"
        )
        for it in NODES
    ]

    def append(number: int, bodies: list[bytes]) -> None:
        events = [kurrent.NewEvent("Booked", ledger.send(it)) for it in bodies]
        clients[number % 3].append_to_stream(
            f"booking-{number % 11}", current_version=kurrent.StreamState.ANY, events=events
        )
        ledger.received += [it.data for it in islice(subscription, len(bodies))]

    with clients[1].subscribe_to_all(filter_include=["Booked"], timeout=TIMEOUT_S) as subscription:
        for number, body in target.singles():
            append(number, [body])
            if number % 4 == 0:
                clients[number % 3].get_stream(f"booking-{number % 11}", backwards=True, limit=5)
        for number, batch in enumerate(batches(target.backlog()[::3], 25)):
            append(number, batch)
    ledger.wait()
    for client in clients:
        client.close()


WORKLOADS = (
    native_topics,
    native_queues,
    native_events,
    kafka_topics,
    amqp_queues,
    sqs_queues,
    kurrentdb_streams,
)
