"""pika against a cluster; each side of a conversation uses another node."""

import datetime
import decimal
import subprocess
import sys
import time
from typing import Any

import pika
import pika.exceptions

NODES = sys.argv[1].split(",")


def connect(node: int) -> Any:
    return pika.BlockingConnection(pika.URLParameters(f"amqp://{NODES[node]}")).channel()


def take(channel: Any, queue: str, **options: Any) -> Any:
    delivery = next(channel.consume(queue, inactivity_timeout=20, **options))
    assert delivery[0] is not None, f"nothing came from {queue}"
    return delivery


def properties_and_returns() -> None:
    sender, receiver = connect(0), connect(1)
    sender.confirm_delivery()
    sender.exchange_declare("pika.events", "topic", durable=True)
    queue = receiver.queue_declare("", exclusive=True).method.queue
    receiver.queue_bind(queue, "pika.events", "order.*")
    headers: dict[str, Any] = {
        "text": "grüße",
        "nested": {"list": [1, 2**40, None, True, b"\xff"]},
        "price": decimal.Decimal("-3.14"),
        "at": datetime.datetime(2030, 1, 2, tzinfo=datetime.timezone.utc),
    }
    sent = pika.BasicProperties("text/plain", headers=headers, priority=3, timestamp=9)
    sender.basic_publish("pika.events", "order.new", b"x" * 300_000, sent)
    method, properties, body = take(receiver, queue)
    assert (method.exchange, method.routing_key) == ("pika.events", "order.new")
    assert vars(properties) == vars(sent) and body == b"x" * 300_000
    receiver.connection.close()
    try:
        sender.basic_publish("pika.events", "order.new", b"", mandatory=True)
    except pika.exceptions.UnroutableError:
        return
    raise AssertionError("the exclusive queue has outlived its connection")


def direct_replies() -> None:
    caller, server = connect(1), connect(2)
    caller.queue_declare("pika.rpc")
    replies = caller.consume("amq.rabbitmq.reply-to", True, inactivity_timeout=0.05)
    next(replies)
    for number in "123":
        asked = pika.BasicProperties(reply_to="amq.rabbitmq.reply-to")
        caller.basic_publish("", "pika.rpc", number, asked)
        _, properties, body = take(server, "pika.rpc", auto_ack=True)
        server.queue_declare(properties.reply_to, passive=True)
        answer = pika.BasicProperties(correlation_id=number)
        server.basic_publish("", properties.reply_to, body * 2, answer)
        _, properties, body = next(reply for reply in replies if reply[0])
        assert (properties.correlation_id, body.decode()) == (number, number * 2)


def delays() -> None:
    channel = connect(2)
    kind = {"x-delayed-type": "fanout"}
    channel.exchange_declare("pika.later", "x-delayed-message", arguments=kind)
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, "pika.later")
    for delay in (3_600_000, 200):
        properties = pika.BasicProperties(headers={"x-delay": delay})
        channel.basic_publish("pika.later", "", str(delay), properties)
    assert take(channel, queue)[2] == b"200"


def transactions() -> None:
    setup = connect(0)
    for queue in ("pika.input", "pika.output"):
        setup.queue_declare(queue, durable=True)
    no_room = {"x-max-length": 0, "x-overflow": "reject-publish"}
    setup.queue_declare("pika.full", durable=True, arguments=no_room)
    setup.basic_publish("", "pika.input", b"order")

    def process(channel: Any, *targets: str) -> Any:
        channel.tx_select()
        method, _, body = take(channel, "pika.input")
        for target in targets:
            channel.basic_publish("", target, body)
        channel.basic_ack(method.delivery_tag)
        channel.tx_commit()
        return method

    try:
        process(connect(1), "pika.output", "pika.full")
        raise AssertionError("a commit to a full queue has succeeded")
    except pika.exceptions.ChannelClosedByBroker as closed:
        assert closed.reply_code == 406, closed
    worker = connect(2)
    assert process(worker, "pika.output").redelivered
    worker.connection.close()
    for queue, count in (("pika.input", 0), ("pika.output", 1), ("pika.full", 0)):
        assert setup.queue_delete(queue).method.message_count == count, queue


def fair_dispatch() -> None:
    channel = connect(0)
    channel.queue_declare("pika.fair", durable=True)
    workers = [connect(node) for node in range(3)]
    shares: list[list[bytes]] = [[], [], []]
    for worker, share in zip(workers, shares, strict=True):
        worker.basic_consume("pika.fair", lambda *got, to=share: to.append(got[3]))

    def deal(count: int) -> list[int]:
        """Publishes a burst, and returns how many of its messages each worker got."""
        # A consumer is skipped while its node stalls, so wait until each responds.
        for worker in workers:
            worker.queue_declare("pika.fair", passive=True)
        for share in shares:
            share.clear()
        for number in range(count):
            channel.basic_publish("", "pika.fair", str(number))
        while sum(map(len, shares)) < count:
            for worker in workers:
                worker.connection.process_data_events(0.05)
        return list(map(len, shares))

    # A consumer gets its turn with its first receive, which follows `consume-ok`.
    served: set[int] = set()
    deadline = time.monotonic() + 60
    while len(served) < len(workers):
        assert time.monotonic() < deadline, f"only workers {served} are served"
        served |= {index for index, count in enumerate(deal(3)) if count}
    # Not exact: on a busy machine, a consumer can miss its turns of one burst.
    bursts = [deal(30) for _ in range(10)]
    assert min(map(sum, zip(*bursts, strict=True))) >= 50, bursts
    # The totals would also be even if the workers took turns with whole bursts.
    assert sum(min(burst) >= 5 for burst in bursts) > len(bursts) / 2, bursts
    channel.queue_delete("pika.fair")


def hold() -> None:
    channel = connect(1)
    for _ in range(100):
        take(channel, "pika.jobs")
    print("holding", flush=True)
    time.sleep(60)


def killed_consumer() -> None:
    channel = connect(0)
    channel.queue_declare("pika.jobs", durable=True, arguments={"x-queue-type": "quorum"})
    for number in range(100):
        channel.basic_publish("", "pika.jobs", str(number))
    command = [sys.executable, __file__, sys.argv[1], "hold"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as consumer:
        assert consumer.stdout and consumer.stdout.readline() == b"holding\n"
        consumer.kill()
    for number in range(100):
        method, properties, body = take(channel, "pika.jobs")
        assert method.redelivered and int(body) == number
        assert properties.headers["x-delivery-count"] == 1
    channel.queue_delete("pika.jobs")


if sys.argv[-1] == "hold":
    hold()
else:
    for check in (
        properties_and_returns,
        direct_replies,
        delays,
        transactions,
        fair_dispatch,
        killed_consumer,
    ):
        check()
        print("ok", check.__name__)
