"""Queues, streams, exchanges and bindings, declared by pika.

Arguments: the addresses of AMQP, and those of the management API.
"""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pika
from _api import api, connect, eventually, run


def refused(connection: Any, code: int, text: str, method: str, *args: Any, **more: Any) -> None:
    try:
        getattr(connection.channel(), method)(*args, **more)
    except (pika.exceptions.ChannelClosed, pika.exceptions.ConnectionClosed) as closed:
        assert closed.reply_code == code and text in closed.reply_text, closed
    else:
        raise AssertionError(f"{method}{args} {more} was not refused")


def confirmed(host: str, *queues: str) -> Any:
    channel = connect(host).channel()
    channel.confirm_delivery()
    for queue in queues:
        channel.queue_declare(queue)
    return channel


def count(channel: Any, queue: str) -> int:
    return int(channel.queue_declare(queue, passive=True).method.message_count)


def queue_refusals(host: str) -> None:
    channel, other = confirmed(host), connect(host, 0)
    ttl = {"x-message-ttl": 134_217_728_000}
    channel.queue_declare("q", arguments=ttl)
    channel.queue_declare("q", arguments=ttl | {"unknown": 1})
    channel.basic_publish("", "q", b"one")
    thing = f"queue 'q' in vhost '{host}'"
    cases: list[tuple[int, str, str, dict[str, Any]]] = [
        (404, f"NOT_FOUND - no queue 'n' in vhost '{host}'", "n", {"passive": True}),
        (403, "queue name 'amq.x' contains reserved prefix 'amq.*'", "amq.x", {}),
        (406, f"'durable' for {thing}: received 'true' but", "q", {"durable": True}),
        (406, "inequivalent arg 'auto_delete'", "q", {"auto_delete": True}),
        (406, "received none but current is the value '134217728000'", "q", {}),
        (
            406,
            "received '1' but current is '1342",
            "q",
            {"arguments": {"x-message-ttl": 1}},
        ),
        (
            405,
            "cannot obtain exclusive access",
            "q",
            {"exclusive": True, "arguments": ttl},
        ),
        (
            406,
            "invalid property 'non-durable'",
            "n",
            {"arguments": {"x-queue-type": "quorum"}},
        ),
    ]
    for code, text, name, more in cases:
        refused(other, code, text, "queue_declare", name, **more)
    invalid = {
        "x-message-ttl": "1",
        "x-expires": 0,
        "x-max-length": -1,
        "x-overflow": "spill",
        "x-max-priority": 256,
        "x-queue-type": "heap",
        "x-dead-letter-routing-key": "without-exchange",
    }
    for name, value in invalid.items():
        text = f"invalid arg '{name}'"
        refused(other, 406, text, "queue_declare", "n", arguments={name: value})
    refused(other, 406, f"{thing} not empty", "queue_delete", "q", if_empty=True)
    assert channel.queue_purge("q").method.message_count == 1
    channel.basic_consume("q", print)
    refused(other, 406, f"{thing} in use", "queue_delete", "q", if_unused=True)
    assert channel.queue_delete("never").method.message_count == 0


def exchange_refusals(host: str) -> None:
    channel, other = confirmed(host, "q"), connect(host, 0)
    channel.exchange_declare("x", "topic")
    channel.exchange_declare("amq.topic", "topic", durable=True)
    channel.queue_bind("q", "x", "#")
    refused(other, 406, "received 'direct' but current is 'topic'", "exchange_declare", "x")
    refused(other, 406, "arg 'durable'", "exchange_declare", "x", "topic", durable=True)
    refused(other, 404, "no exchange 'n'", "exchange_declare", "n", passive=True)
    refused(other, 403, "reserved prefix", "exchange_declare", "amq.x")
    refused(other, 403, "deletion of system exchange", "exchange_delete", "amq.direct")
    refused(other, 403, "not permitted on the default exchange", "queue_bind", "q", "")
    refused(other, 406, "in use", "exchange_delete", "x", if_unused=True)
    refused(other, 404, "no queue 'n'", "queue_bind", "n", "x")
    refused(other, 404, "no exchange 'n'", "queue_bind", "q", "n")
    refused(other, 406, "x-match", "queue_bind", "q", "amq.match", "", {"x-match": "no"})
    refused(other, 406, "exchange type 'odd'", "exchange_declare", "n", "odd")
    channel.queue_unbind("n", "n", "k")
    channel.exchange_delete("n")


def lifetimes(host: str) -> None:
    channel, other = confirmed(host), connect(host, 0)
    name = channel.queue_declare("", exclusive=True).method.queue
    assert name.startswith("amq.gen-")
    for exchange in "ab":
        channel.exchange_declare(exchange, "fanout", auto_delete=True)
    channel.exchange_bind("b", "a")
    channel.queue_bind(name, "b")
    for method in ["queue_delete", "queue_purge", "basic_get"]:
        refused(other, 405, "RESOURCE_LOCKED", method, name)
    channel.connection.close()
    refused(other, 404, "no queue", "queue_declare", name, passive=True)
    refused(other, 404, "no exchange", "exchange_declare", "a", passive=True)


def concurrent_declarations(host: str) -> None:
    def declare(number: int) -> None:
        channel = connect(host, -(number % 2)).channel()
        channel.confirm_delivery()
        for name in "abcde":
            channel.exchange_declare(name)
            channel.queue_declare(name)
            channel.queue_bind(name, name)
            channel.basic_publish(name, name, b"", mandatory=True)

    list(ThreadPoolExecutor(8).map(declare, range(8)))
    channel = confirmed(host)
    assert [count(channel, name) for name in "abcde"] == [8] * 5


def routing(host: str) -> None:
    channel = confirmed(host, "loop", "typed", "one", "two")
    channel.basic_publish("amq.direct", "nowhere", b"")
    channel.exchange_declare("x", "fanout")
    channel.exchange_bind("x", "amq.fanout")
    channel.exchange_bind("amq.fanout", "x")
    channel.queue_bind("loop", "x")
    channel.basic_publish("amq.fanout", "", b"")
    channel.queue_bind("typed", "amq.headers", "", {"n": 1, "b": True})
    for number in [1, 2]:
        properties = pika.BasicProperties(headers={"n": number, "b": True})
        channel.basic_publish("amq.headers", "", b"", properties)
    assert [count(channel, "loop"), count(channel, "typed")] == [1, 1]
    for kind in ["x-random", "x-consistent-hash"]:
        channel.exchange_declare(kind, kind)
        channel.queue_bind("one", kind, "10")
        channel.queue_bind("two", kind, "10")
        for number in range(50):
            channel.basic_publish(kind, str(number), b"")
        got = [channel.queue_purge(it).method.message_count for it in ["one", "two"]]
        assert sum(got) == 50 and min(got) > 0, got


def isolation(host: str) -> None:
    channel, native = confirmed(host, "q"), f"vhost:{host}:q"
    root = confirmed("%2F")
    refused(root.connection, 404, "no queue", "queue_declare", native, passive=True)
    root.queue_declare(native, exclusive=True)
    root.basic_publish("", native, b"")
    assert (count(channel, "q"), count(root, native)) == (0, 1)
    root.connection.close()


def limits_and_dead_letters(host: str) -> None:
    channel = confirmed(host, "dead")
    dead = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    channel.queue_declare("short", arguments=dead | {"x-max-length": 1})
    channel.basic_publish("", "short", b"old")
    channel.basic_publish("", "short", b"new")
    eventually(lambda: count(channel, "dead"))
    method, _, body = channel.basic_get("dead", auto_ack=True)
    assert (method.exchange, method.routing_key, body) == ("", "dead", b"old")
    limit = {"x-queue-type": "quorum", "x-delivery-limit": 2}
    channel.queue_declare("poison", durable=True, arguments=dead | limit)
    channel.basic_publish("", "poison", b"")
    for _ in range(3):
        method = eventually(lambda: channel.basic_get("poison")[0])
        channel.basic_reject(method.delivery_tag)
    eventually(lambda: count(channel, "dead"))


def streams(host: str) -> None:
    channel = confirmed(host)
    arguments = {"x-queue-type": "stream", "x-max-age": "7D"}
    for _ in range(2):
        channel.queue_declare("a log", durable=True, arguments=arguments)
    refused(connect(host), 406, "inequivalent", "queue_declare", "a log", durable=True)
    channel.queue_bind("a log", "amq.topic", "a.*")
    channel.basic_publish("", "a log", b"1", mandatory=True)
    channel.basic_publish("amq.topic", "a.b", b"2", mandatory=True)
    channel.basic_qos(prefetch_count=2)
    read = channel.consume("a log", arguments={"x-stream-offset": "first"})
    assert [next(read)[2], next(read)[2]] == [b"1", b"2"]
    confirmed(host).queue_delete("a log")
    assert api("GET", f"bindings/{host}") == []


def delays(host: str) -> None:
    channel = confirmed(host, "q")
    kind = {"x-delayed-type": "fanout"}
    channel.exchange_declare("later", "x-delayed-message", arguments=kind)
    channel.queue_bind("q", "later")
    for delay in [3_600_000, 50]:
        properties = pika.BasicProperties(headers={"x-delay": delay})
        channel.basic_publish("later", "", str(delay), properties)
    assert eventually(lambda: channel.basic_get("q", auto_ack=True)[2]) == b"50"
    assert api("GET", f"queues/{host}/q")["messages_delayed"] == 1
    # The time to live starts after the delay.
    channel.queue_declare("dead")
    expiring = {
        "x-message-ttl": 100,
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": "dead",
    }
    channel.queue_declare("short", arguments=expiring)
    channel.queue_bind("short", "later")
    for delay in [3_600_000, 300]:
        properties = pika.BasicProperties(headers={"x-delay": delay})
        channel.basic_publish("later", "", str(delay), properties)
    assert eventually(lambda: channel.basic_get("dead", auto_ack=True)[2]) == b"300"
    assert api("GET", f"queues/{host}/short")["messages_delayed"] == 1


run(
    queue_refusals,
    exchange_refusals,
    lifetimes,
    concurrent_declarations,
    routing,
    isolation,
    limits_and_dead_letters,
    streams,
    delays,
)
