"""Every limit of SQS at its value, and one beyond."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any

from _cluster import INVALID, Queue, fifo, refused, sqs, text, unique
from _queues import redrive

MIB = 1 << 20


def at_most(high: int, attempt: Callable[[int], object], code: str = INVALID) -> None:
    with refused(code):
        attempt(high + 1)
    attempt(high)


def between(low: int, high: int, attempt: Callable[[int], object], code: str = INVALID) -> None:
    with refused(code):
        attempt(low - 1)
    attempt(low)
    at_most(high, attempt, code)


def check_limits_of_queues() -> None:
    def create(end: str, length: int) -> None:
        name = (unique() + end).rjust(length, "q")
        sqs.create_queue(QueueName=name, Attributes={"FifoQueue": str(bool(end))})

    def change(name: str, value: int) -> None:
        queue.set(**{name: str(value)})
        assert queue.attributes(name) == {name: str(value)}

    def allow(count: int) -> None:
        policy = {
            "redrivePermission": "byQueue",
            "sourceQueueArns": [queue.arn] * count,
        }
        dead.set(RedriveAllowPolicy=json.dumps(policy))

    queue, dead = Queue(), Queue()
    at_most(80, partial(create, ""))
    at_most(80, partial(create, ".fifo"))
    for name in ["a.b", "a b", "ü", "standard.fifo"]:
        with refused(INVALID):
            sqs.create_queue(QueueName=name)
    for name, low, high in [
        ("VisibilityTimeout", 0, 43_200),
        ("MessageRetentionPeriod", 60, 1_209_600),
        ("DelaySeconds", 0, 900),
        ("MaximumMessageSize", 1_024, MIB),
        ("ReceiveMessageWaitTimeSeconds", 0, 20),
    ]:
        between(low, high, partial(change, name), "InvalidAttributeValue")
    between(1, 10, allow, "InvalidAttributeValue")
    between(1, 1_000, lambda n: queue.set(RedrivePolicy=redrive(dead, n)))
    between(1, 1_000, lambda n: sqs.list_queues(MaxResults=n))
    at_most(50, lambda n: queue.tag_queue(Tags={str(k): "v" for k in range(n)}))
    between(1, 128, lambda n: dead.tag_queue(Tags={"ü" * n: "v"}))
    at_most(256, lambda n: dead.tag_queue(Tags={"k": "ü" * n}))
    move = partial(sqs.start_message_move_task, SourceArn=dead.arn)
    at_most(500, lambda n: move(MaxNumberOfMessagesPerSecond=n))


def check_limits_of_messages() -> None:
    queue, small, ordered = Queue(), Queue(MaximumMessageSize="1024"), fifo()
    at_most(MIB, lambda n: queue.send("a" * n))
    assert len(queue.next()["Body"]) == MIB
    at_most(
        1_024 - len("kStringv"),
        lambda n: small.send("a" * n, MessageAttributes={"k": text("v")}),
    )
    with refused("MissingParameter"):
        queue.send("")
    between(0, 900, lambda n: queue.send(DelaySeconds=n))
    at_most(128, lambda n: ordered.send(MessageGroupId="~" * n))
    between(
        1,
        128,
        lambda n: ordered.send(MessageGroupId="g", MessageDeduplicationId="!" * n),
    )
    between(0, 20, lambda n: queue.receive(WaitTimeSeconds=n, VisibilityTimeout=0))
    between(0, 43_200, lambda n: queue.receive(VisibilityTimeout=n))
    between(1, 10, lambda n: queue.receive(MaxNumberOfMessages=n))


def check_limits_of_message_attributes() -> None:
    def send(attributes: dict[str, Any]) -> None:
        queue.send(MessageAttributes=attributes)

    queue = Queue()
    at_most(10, lambda n: send({f"k{k}": text("v") for k in range(n)}))
    between(1, 256, lambda n: send({"k" * n: text("v")}))
    at_most(256, lambda n: send({"ü" * n: text("v")}))
    at_most(256, lambda n: send({"k": text("v", "String.".ljust(n, "x"))}))
    between(1, 38, lambda n: send({"k": text("9" * n, "Number")}))
    for name in [
        "aWs.a",
        "Amazon.a",
        "kontiki.other",
        ".a",
        "a.",
        "a..b",
        "a\r\nb: c",
    ]:
        with refused(INVALID):
            send({name: text("v")})
    for value in [
        text(""),
        text("\1"),
        text("v", "Text"),
        text("v", "Binary"),
        text("NaN", "Number"),
    ]:
        with refused(INVALID):
            send({"k": value})


def check_the_characters_of_xml() -> None:
    queue, allowed = Queue(), "\t\n\r \x7f\x85\ud7ff\ue000\ufffd\U00010000\U0010ffff"
    for forbidden in "\0\x08\x0b\x0c\x0e\x1f\ufffe\uffff":
        with refused("InvalidMessageContents", f"#x{ord(forbidden):X}'"):
            queue.send(allowed + forbidden)
    queue.send(allowed)
    assert queue.next()["Body"] == allowed


def check_limits_of_batches() -> None:
    def send(*entries: tuple[str, int], **more: Any) -> None:
        sends = [{"Id": name, "MessageBody": "a" * size} | more for name, size in entries]
        assert len(queue.send_message_batch(Entries=sends)["Successful"]) == len(sends)

    queue = Queue()
    full = {f"k{k}": text("1", "Number") for k in range(10)}
    at_most(
        10,
        lambda n: send(*((str(k), 1) for k in range(n)), MessageAttributes=full),
        "TooManyEntriesInBatchRequest",
    )
    at_most(MIB, lambda n: send(("a", 100), ("b", n - 100)), "BatchRequestTooLong")
    between(1, 80, lambda n: send(("i" * n, 1)), "InvalidBatchEntryId")
    with refused("EmptyBatchRequest"):
        send()
    with refused("BatchEntryIdsNotDistinct", "Id a repeated."):
        send(("a", 1), ("a", 1))
