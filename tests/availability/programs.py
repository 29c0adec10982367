"""Producers and consumers of numbered messages: `programs.py FUNCTION SETUP_AS_JSON`.

A program writes until it gets a line of input, and reads until it is killed. A burst, such as a
backlog, first reports `ready` and waits for a line. Each event is printed as
`@ MONOTONIC_SECONDS EVENT DETAIL`:

    sent, acknowledged, received   a message, by its number
    error                          a call has failed, after any retries of its library
    disconnected                   a working connection has ended, and the program opens another
    exited                         a worker has ended, and the program restarts it
    finished                       every sent message has its result
    attempt                        a message's number, and its delivery count if that exceeds 1

Each program imports only its own library, to start quickly.
"""

import itertools
import json
import os
import select
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, NoReturn

USER, PASSWORD = "application", "only-for-this-test"
INTERVAL_S = 0.2
# A backlog is 80 s of a full link, which exceeds the default timeouts of requests.
BACKLOG_MESSAGES, BACKLOG_MESSAGE_BYTES = 10_000, 10_000
NUMBERS = itertools.count()


@dataclass
class Setup:
    # The topic or queue.
    name: str
    addresses: list[str]
    settings: dict[str, Any]
    # The file of the CA that signed the nodes' certificate. Empty if they have no TLS.
    authority: str


@cache
def tls_context(authority: str) -> ssl.SSLContext | None:
    return ssl.create_default_context(cafile=authority) if authority else None


def kafka_login(authority: str) -> dict[str, Any]:
    login = {"sasl.mechanism": "PLAIN", "sasl.username": USER, "sasl.password": PASSWORD}
    if authority:
        return login | {"security.protocol": "SASL_SSL", "ssl.ca.location": authority}
    return login | {"security.protocol": "SASL_PLAINTEXT"}


def report(event: str, detail: object = "") -> None:
    text = " ".join(str(detail).split())[:300]
    os.write(1, f"@ {time.monotonic():.4f} {event} {text}\n".encode())


def is_writing(wait_s: float = 0) -> bool:
    return not select.select([0], [], [], wait_s)[0]


def wait_for_start() -> None:
    report("ready")
    os.read(0, 1)


def numbers(wait: Callable[[float], object] = time.sleep) -> Iterator[int]:
    while is_writing():
        due = time.monotonic() + INTERVAL_S
        report("sent", number := next(NUMBERS))
        yield number
        while (left := due - time.monotonic()) > 0:
            wait(left)


def write(send: Callable[[str], object]) -> None:
    for number in numbers():
        try:
            send(str(number))
            report("acknowledged", number)
        except Exception as error:
            report("error", repr(error))


def keep_running(work: Callable[[], object], event: str = "error") -> None:
    def repeat() -> None:
        while True:
            try:
                work()
            except Exception as error:
                report(event, repr(error))
                time.sleep(INTERVAL_S)

    threading.Thread(target=repeat, daemon=True).start()


def finish() -> NoReturn:
    report("finished")
    while True:
        time.sleep(60)


def kafka_producer(setup: Setup) -> Any:
    """Returns a producer, and starts a consumer. The key of a record is its number."""
    import confluent_kafka as kafka

    def confirm(error: Any, record: Any) -> None:
        report(*(("error", error) if error else ("acknowledged", int(record.key()))))

    def read() -> None:
        record: Any = consumer.poll()
        report(*(("error", record.error()) if record.error() else ("received", int(record.key()))))

    # The library logs the settings that only the other role uses, and ignores them.
    settings = {"bootstrap.servers": ",".join(setup.addresses), **setup.settings}
    settings |= kafka_login(setup.authority)
    consumer = kafka.Consumer(settings)
    consumer.subscribe([setup.name])
    keep_running(read)
    return kafka.Producer({**settings, "on_delivery": confirm})


def librdkafka(setup: Setup) -> None:
    producer = kafka_producer(setup)
    for number in numbers(producer.poll):
        producer.produce(setup.name, key=str(number))
    producer.flush()
    finish()


def librdkafka_backlog(setup: Setup) -> None:
    producer, value = kafka_producer(setup), os.urandom(BACKLOG_MESSAGE_BYTES)
    wait_for_start()
    while is_writing(0.1):
        producer.poll(0)
        for number in itertools.islice(NUMBERS, max(0, BACKLOG_MESSAGES - len(producer))):
            producer.produce(setup.name, value, str(number))
    producer.flush()
    finish()


def amqp_urls(addresses: Sequence[str]) -> list[str]:
    return [f"amqp://{USER}:{PASSWORD}@{it}" for it in addresses]


def pika_targets(addresses: Sequence[str], authority: str) -> list[Any]:
    import pika

    targets = [pika.URLParameters(it) for it in amqp_urls(addresses)]
    if context := tls_context(authority):
        for target in targets:
            target.ssl_options = pika.SSLOptions(context, target.host)
    return targets


def on_channel(setup: Setup, work: Callable[[Any, Callable[[], None]], None]) -> None:
    """Reconnects until `work` returns, as pika leaves that to the application.

    Losing a connection is an error only if `work` has not reported any progress on it.
    """
    import pika

    targets = pika_targets(setup.addresses, setup.authority)
    while True:
        has_worked = threading.Event()
        try:
            with pika.BlockingConnection(targets) as connection:
                return work(connection.channel(), has_worked.set)
        except Exception as error:
            is_lost = isinstance(error, pika.exceptions.AMQPConnectionError) and has_worked.is_set()
            report("disconnected" if is_lost else "error", repr(error))
            time.sleep(0 if is_lost else INTERVAL_S)


def start_pika_consumer(setup: Setup) -> None:
    def read(channel: Any, progress: Callable[[], None]) -> None:
        for method, properties, _ in channel.consume(setup.name):
            report("received", properties.message_id)
            progress()
            channel.basic_ack(method.delivery_tag)

    keep_running(partial(on_channel, setup, read))


def pika(setup: Setup) -> None:
    from pika import BasicProperties

    def publish(channel: Any, progress: Callable[[], None]) -> None:
        channel.confirm_delivery()
        for number in itertools.chain(list(unconfirmed), numbers()):
            unconfirmed[:] = [number]
            properties = BasicProperties(delivery_mode=2, message_id=str(number))
            channel.basic_publish("", setup.name, b"", properties)
            report("acknowledged", unconfirmed.pop())
            progress()

    unconfirmed: list[int] = []
    start_pika_consumer(setup)
    on_channel(setup, publish)
    finish()


def pika_backlog(setup: Setup) -> None:
    """Confirms are asynchronous. It does not reconnect, so a lost connection lowers its rate."""
    import pika

    def confirm(frame: Any) -> None:
        tag, is_ack = frame.method.delivery_tag, frame.method.NAME == "Basic.Ack"
        earlier = itertools.takewhile(lambda it: it <= tag, unconfirmed)
        for number in list(earlier) if frame.method.multiple else [tag]:
            del unconfirmed[number]
            report(*(("acknowledged", number) if is_ack else ("error", "basic.nack")))

    def fill(channel: Any) -> None:
        for tag in itertools.islice(tags, is_writing() * (BACKLOG_MESSAGES - len(unconfirmed))):
            unconfirmed[tag] = None
            properties = pika.BasicProperties(delivery_mode=2, message_id=str(tag))
            channel.basic_publish("", setup.name, body, properties)
        if unconfirmed:
            connection.ioloop.call_later(0.1, partial(fill, channel))
        else:
            connection.ioloop.stop()

    def start(channel: Any) -> None:
        channel.confirm_delivery(confirm, lambda _: fill(channel))

    def open_channel(_: object) -> None:
        connection.channel(on_open_callback=start)

    def fail(_: object, error: object) -> None:
        report("error", repr(error))
        connection.ioloop.stop()

    unconfirmed: dict[int, None] = {}
    tags, body = itertools.count(1), os.urandom(BACKLOG_MESSAGE_BYTES)
    start_pika_consumer(setup)
    wait_for_start()
    target = pika_targets(setup.addresses, setup.authority)[0]
    connection = pika.SelectConnection(target, open_channel, fail, fail)
    connection.ioloop.start()
    finish()


def celery_task(setup: Setup) -> Any:
    from celery import Celery

    def receive(number: str) -> None:
        report("received", number)

    app = Celery(broker=amqp_urls(setup.addresses), task_default_queue=setup.name)
    app.conf.update(setup.settings)
    if setup.authority:
        app.conf.broker_use_ssl = {"ca_certs": setup.authority, "cert_reqs": ssl.CERT_REQUIRED}
    # Without confirms, `delay()` would not tell whether the broker has the task.
    app.conf.broker_transport_options |= {"confirm_publish": True}
    return app.task(receive, name="receive")


def celery_worker(setup: Setup) -> None:
    from celery.worker.consumer.delayed_delivery import DelayedDelivery

    # With quorum queues, this step would wait for every address, including the failed node's.
    DelayedDelivery.include_if = lambda *_: False
    flags = ["--concurrency=1", f"--hostname={setup.name}", *setup.settings.pop("flags", [])]
    celery_task(setup).app.worker_main(["--quiet", "worker", "--loglevel=INFO", *flags])


def celery(setup: Setup) -> None:
    def work() -> None:
        status = subprocess.call([sys.executable, __file__, "celery_worker", sys.argv[2]])
        report("exited", f"the worker, with status {status}")

    keep_running(work)
    write(celery_task(setup).delay)
    finish()


def sqs_client(setup: Setup, address: str, **config: Any) -> Any:
    from boto3 import Session
    from botocore.config import Config

    key, url = setup.settings["key"], f"{'https' if setup.authority else 'http'}://{address}"
    session = Session(key["id"], key["secret"], region_name="us-east-1")
    return session.client(
        "sqs", endpoint_url=url, verify=setup.authority or None, config=Config(**config)
    )


def boto3(setup: Setup) -> None:
    from _balancer import balance

    def read() -> None:
        response = client.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)
        for message in response.get("Messages", []):
            report("received", message["Body"])
            client.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    nodes = {it: setup.settings["http"][it] for it in setup.addresses}
    client = sqs_client(setup, balance(nodes, tls_context(setup.authority)))
    url = client.get_queue_url(QueueName=setup.name)["QueueUrl"]
    keep_running(read)
    write(lambda body: client.send_message(QueueUrl=url, MessageBody=body))
    finish()


def python(setup: Setup) -> None:
    import kontiki

    def handle(message: kontiki.Message) -> None:
        report("received", int(message.body))

    client = kontiki.Client(setup.addresses, **setup.settings)
    keep_running(lambda: client.worker(setup.name, handle).run(), "exited")
    write(partial(client.send, setup.name))
    finish()


def rust(setup: Setup) -> None:
    """The commands `produce` and `consume`, which use the Rust client's producer and consumer.

    `produce` confirms only at its exit, so until then a delivery counts as the acknowledgement.
    """
    command = [setup.settings["binary"], f"--bootstrap={','.join(setup.addresses)}"]

    def read() -> None:
        words = ["consume", setup.name, "--from=earliest", f"--group={setup.settings['group.id']}"]
        with subprocess.Popen(command + words, stdout=subprocess.PIPE) as consumer:
            for line in consumer.stdout or ():
                report("acknowledged", int(line))
                report("received", int(line))
        raise ChildProcessError(f"consume exited with status {consumer.returncode}")

    keep_running(read, "exited")
    while is_writing():
        producer = subprocess.Popen([*command, "produce", setup.name], 0, stdin=subprocess.PIPE)
        assert producer.stdin
        sent = []
        with suppress(BrokenPipeError):
            for number in numbers():
                producer.stdin.write(b"%d\n" % number)
                sent.append(number)
        producer.stdin.close()
        if status := producer.wait():
            report("error", f"produce exited with status {status}")
        else:
            for number in sent:
                report("acknowledged", number)
    finish()


def storm(setup: Setup) -> None:
    from _storm import connect_all

    wait_for_start()
    connect_all(setup)


def readers(setup: Setup) -> None:
    from _readers import READERS

    READERS[setup.settings["reader"]](setup).run()


if __name__ == "__main__":
    globals()[sys.argv[1]](Setup(**json.loads(sys.argv[2])))
