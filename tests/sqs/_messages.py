"""Send, receive, delete, visibility, FIFO."""

import hashlib
from typing import Any

from _cluster import INVALID, Queue, bodies, fifo, refused, text


def md5_of(attributes: dict[str, Any]) -> str:
    def sized(data: bytes) -> bytes:
        return len(data).to_bytes(4, "big") + data

    digest = hashlib.md5()
    for name, one in sorted(attributes.items()):
        digest.update(sized(name.encode()) + sized(one["DataType"].encode()))
        if "BinaryValue" in one:
            digest.update(b"\2" + sized(one["BinaryValue"]))
        else:
            digest.update(b"\1" + sized(one["StringValue"].encode()))
    return digest.hexdigest()


def check_a_message_arrives_unchanged_with_its_digests() -> None:
    queue, body = Queue(), ' <a>&amp;"\\ +%41\r\n\t]]> ü\U0001f600 '
    attributes = {
        "z.note": text(body),
        "Price": text("-1.5e3", "Number.float"),
        "image": {"DataType": "Binary.png", "BinaryValue": b"\0\xff"},
        "ascii": {"DataType": "Binary", "BinaryValue": b"text"},
    }
    trace = f"Root=1-5759e988-{'a' * 24};Parent={'b' * 16}"
    system = {"AWSTraceHeader": text(trace)}
    sent = queue.send(body, MessageAttributes=attributes, MessageSystemAttributes=system)
    got = queue.next(VisibilityTimeout=0)
    assert (got["Body"], got["MessageAttributes"]) == (body, attributes), got
    assert got["MessageId"] == sent["MessageId"]
    assert got["Attributes"]["AWSTraceHeader"] == trace
    assert got["MD5OfBody"] == hashlib.md5(body.encode()).hexdigest()
    assert got["MD5OfBody"] == sent["MD5OfMessageBody"]
    assert got["MD5OfMessageAttributes"] == md5_of(attributes)
    assert sent["MD5OfMessageAttributes"] == md5_of(attributes)
    assert sent["MD5OfMessageSystemAttributes"] == md5_of(system)
    [some] = queue.receive(MessageAttributeNames=["z.*", "Price"], VisibilityTimeout=0)
    assert sorted(some["MessageAttributes"]) == ["Price", "z.note"]
    assert some["MD5OfMessageAttributes"] == md5_of(some["MessageAttributes"])
    [bare] = queue.receive_message()["Messages"]
    assert sorted(bare) == ["Body", "MD5OfBody", "MessageId", "ReceiptHandle"]


def check_visibility_and_old_handles() -> None:
    queue = Queue()
    queue.send()
    first = queue.next(VisibilityTimeout=1)
    second = queue.next(VisibilityTimeout=600)
    assert second["Attributes"] == first["Attributes"] | {"ApproximateReceiveCount": "2"}
    assert "Messages" not in queue.receive_message()
    queue.hide(second, 0)
    queue.hide(second, 600)
    assert queue.counts() == [1, 0, 0]
    queue.next(VisibilityTimeout=600)
    queue.hide(first, 0)
    third = queue.next()
    queue.delete(first)
    queue.delete(first)
    assert queue.counts() == [0, 0, 0]
    with refused(INVALID, "Message does not exist"):
        queue.hide(third, 5)
    with refused("ReceiptHandleIsInvalid"):
        Queue().delete(third)


def check_delays() -> None:
    queue = Queue(DelaySeconds="900")
    queue.send("late")
    queue.send("now", DelaySeconds=0)
    queue.send("soon", DelaySeconds=1)
    assert sorted(bodies([queue.next(), queue.next()])) == ["now", "soon"]
    assert queue.counts() == [0, 2, 1]


def check_entries_of_batches_fail_alone() -> None:
    def outcome(result: Any) -> tuple[list[str], list[str]]:
        assert all(one["SenderFault"] for one in result["Failed"])
        failed = [f"{one['Id']} {one['Code']}" for one in result["Failed"]]
        return [one["Id"] for one in result["Successful"]], failed

    queue = Queue()
    sends = [{"Id": str(n), "MessageBody": body} for n, body in enumerate("a\0c")]
    sent = queue.send_message_batch(Entries=sends)
    assert outcome(sent) == (["0", "2"], ["1 InvalidMessageContents"])
    got = queue.receive()
    assert [m["MessageId"] for m in got] == [m["MessageId"] for m in sent["Successful"]]
    entries: list[dict[str, Any]] = [{"Id": "x", "ReceiptHandle": "garbage"}]
    entries += [{"Id": m["Body"], "ReceiptHandle": m["ReceiptHandle"]} for m in got]
    expected = (["a", "c"], ["x ReceiptHandleIsInvalid"])
    changes = [entry | {"VisibilityTimeout": 0} for entry in entries]
    assert outcome(queue.change_message_visibility_batch(Entries=changes)) == expected
    assert queue.counts() == [2, 0, 0]
    assert outcome(queue.delete_message_batch(Entries=entries)) == expected
    assert queue.counts() == [0, 0, 0]


def check_fifo_order_and_handles() -> None:
    queue = fifo()
    sent = [queue.send(body, MessageGroupId=body[0]) for body in ["a1", "a2", "b1"]]
    numbers = [one["SequenceNumber"] for one in sent]
    assert numbers == sorted(set(numbers)) and len(numbers[0]) == 20
    first = queue.next(ReceiveRequestAttemptId="one")
    assert queue.next(ReceiveRequestAttemptId="one") == first
    assert first["Attributes"]["SequenceNumber"] == numbers[0]
    assert bodies(queue.receive()) == ["b1"]
    queue.hide(first, 0)
    with refused(INVALID, "The receipt handle has expired"):
        queue.delete(first)
    again = queue.receive()
    assert bodies(again) == ["a1", "a2"]
    queue.delete(again[0])
    queue.delete(again[0])


def check_a_fifo_receive_takes_one_group_first() -> None:
    queue = fifo()
    for body in ["a1", "b1", "c1", "a2", "b2", "c2"]:
        queue.send(body, MessageGroupId=body[0])
    first = queue.receive(MaxNumberOfMessages=2)
    assert bodies(first) == ["a1", "a2"]
    assert bodies(queue.receive(MaxNumberOfMessages=2)) == ["b1", "b2"]
    queue.hide(first[0], 0)
    assert bodies(queue.receive()) == ["c1", "c2", "a1"]


def check_deduplication() -> None:
    for scope, stored in [("queue", 0), ("messageGroup", 1)]:
        queue = fifo(DeduplicationScope=scope)
        first = queue.send("a", MessageGroupId="g")
        queue.delete(queue.next())
        same = hashlib.sha256(b"a").hexdigest()
        again = queue.send("b", MessageGroupId="g", MessageDeduplicationId=same)
        assert again["MessageId"] == first["MessageId"]
        queue.send("a", MessageGroupId="other")
        assert queue.counts() == [stored, 0, 0]


def check_parameters_of_the_other_queue_type() -> None:
    queue = Queue(FifoQueue="true")
    with refused("MissingParameter", "MessageGroupId"):
        queue.send()
    with refused(INVALID, "MessageGroupId"):
        queue.send_message_batch(Entries=[{"Id": "a", "MessageBody": "a"}])
    with refused(INVALID, "ContentBasedDeduplication"):
        queue.send(MessageGroupId="g")
    with refused(INVALID, "not valid for this queue type"):
        queue.send(MessageGroupId="g", MessageDeduplicationId="d", DelaySeconds=2)
    with refused(INVALID, "not valid for this queue type"):
        Queue().send(MessageDeduplicationId="d")
