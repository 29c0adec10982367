"""Queues, their attributes, dead letters and move tasks."""

import base64
import json
import uuid
from typing import Any

from _cluster import INVALID, Queue, fifo, refused, sqs, text, unique, until


def redrive(target: Queue, count: int) -> str:
    return json.dumps({"deadLetterTargetArn": target.arn, "maxReceiveCount": count})


def check_the_life_of_a_queue() -> None:
    queue = Queue(DelaySeconds="5")
    assert sqs.get_queue_url(QueueName=queue.name)["QueueUrl"] == queue.url
    for same in [{}, {"DelaySeconds": "5", "VisibilityTimeout": "30"}]:
        assert sqs.create_queue(QueueName=queue.name, Attributes=same)["QueueUrl"] == queue.url
    with refused("QueueAlreadyExists", "attribute DelaySeconds"):
        sqs.create_queue(QueueName=queue.name, Attributes={"DelaySeconds": "6"})
    queue.delete_queue()
    try:
        queue.send()
    except sqs.exceptions.QueueDoesNotExist as error:
        assert error.response["Error"]["Code"] == "AWS.SimpleQueueService.NonExistentQueue"
    else:
        raise AssertionError("it is still there")


def check_attributes() -> None:
    queue = Queue(FifoQueue="true")
    found = queue.attributes()
    assert found.pop("CreatedTimestamp") == found.pop("LastModifiedTimestamp")
    assert found == {
        "ApproximateNumberOfMessages": "0",
        "ApproximateNumberOfMessagesDelayed": "0",
        "ApproximateNumberOfMessagesNotVisible": "0",
        "ContentBasedDeduplication": "false",
        "DeduplicationScope": "queue",
        "DelaySeconds": "0",
        "FifoQueue": "true",
        "FifoThroughputLimit": "perQueue",
        "MaximumMessageSize": "1048576",
        "MessageRetentionPeriod": "345600",
        "QueueArn": f"arn:aws:sqs:us-east-1:000000000000:{queue.name}",
        "ReceiveMessageWaitTimeSeconds": "0",
        "SqsManagedSseEnabled": "false",
        "VisibilityTimeout": "30",
    }, found
    new = {"FifoThroughputLimit": "perMessageGroupId", "KmsMasterKeyId": "key"}
    queue.set(**new)
    assert (new | {"SqsManagedSseEnabled": "false"}).items() < queue.attributes().items()
    with refused("InvalidAttributeValue", "Modifying queue type"):
        queue.set(FifoQueue="false")
    with refused("InvalidAttributeName", "Unknown Attribute FifoQueue."):
        Queue().set(FifoQueue="false")
    with refused("InvalidAttributeName", "only when FifoQueue"):
        Queue(DeduplicationScope="queue")
    with refused("InvalidAttributeName", "Unknown Attribute VisibilityTimeoutSeconds."):
        Queue(VisibilityTimeoutSeconds="30")


def check_lists_have_pages() -> None:
    prefix = unique()
    assert "QueueUrls" not in sqs.list_queues(QueueNamePrefix=prefix)
    urls = [sqs.create_queue(QueueName=prefix + end)["QueueUrl"] for end in "abcd"]
    pages = sqs.get_paginator("list_queues").paginate(
        QueueNamePrefix=prefix, PaginationConfig={"PageSize": 2}
    )
    assert [page["QueueUrls"] for page in pages] == [urls[:2], urls[2:]]


def check_tags() -> None:
    url = sqs.create_queue(QueueName=unique(), tags={"a": "1", "b": "2"})["QueueUrl"]
    sqs.tag_queue(QueueUrl=url, Tags={"a": "", '<ü ">': "x"})
    sqs.untag_queue(QueueUrl=url, TagKeys=["b", "missing"])
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"a": "", '<ü ">': "x"}


def check_permissions() -> None:
    queue = Queue()
    queue.add_permission(Label="a", AWSAccountIds=["1" * 12], Actions=["SendMessage"])
    policy = json.loads(queue.attributes()["Policy"])
    assert policy["Statement"][0]["Action"] == "SQS:SendMessage"
    policy["Statement"][0] |= {"Effect": "Deny", "Principal": "*"}
    queue.set(Policy=json.dumps(policy))
    with refused("AccessDenied"):
        queue.send()
    queue.remove_permission(Label="a")
    assert "Policy" not in queue.attributes()
    queue.send()
    policy["Statement"][0]["Condition"] = {"IpAddress": {"aws:SourceIp": "::1"}}
    queue.set(Policy=json.dumps(policy))
    with refused("AccessDenied"):
        queue.send()
    queue.remove_permission(Label="a")


def check_a_purge_removes_everything_once_a_minute() -> None:
    queue = fifo()
    for body in "ab":
        queue.send(body, MessageGroupId=body)
    queue.next()
    queue.purge_queue()
    with refused("PurgeQueueInProgress", "every 60 seconds"):
        queue.purge_queue()
    assert queue.counts() == [0, 0, 0]
    queue.send("a", MessageGroupId="a")
    assert queue.counts() == [1, 0, 0]


def last_task(source: Queue) -> Any:
    return sqs.list_message_move_tasks(SourceArn=source.arn)["Results"][0]


def there_and_back(queue: Queue, dead: Queue) -> None:
    queue.set(RedrivePolicy=redrive(dead, 2))
    assert dead.list_dead_letter_source_queues()["queueUrls"] == [queue.url]
    sent = queue.send(MessageGroupId="g", MessageAttributes={"n": text("1", "Number")})
    queue.hide(queue.next(), 0)
    queue.next(VisibilityTimeout=1)
    until(lambda: queue.counts() == [1, 0, 0])
    assert queue.receive() == []
    letter = dead.next(VisibilityTimeout=0)
    assert letter["MessageId"] == sent["MessageId"]
    assert letter["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"]
    assert letter["Attributes"]["DeadLetterQueueSourceArn"] == queue.arn
    assert letter["Attributes"]["ApproximateReceiveCount"] == "3"
    sqs.start_message_move_task(SourceArn=dead.arn)
    back = queue.next()["Attributes"]
    assert (back["ApproximateReceiveCount"], back["MessageGroupId"]) == ("1", "g")
    assert "DeadLetterQueueSourceArn" not in back
    until(lambda: last_task(dead)["Status"] == "COMPLETED")
    assert last_task(dead)["ApproximateNumberOfMessagesMoved"] == 1
    queue.set(RedrivePolicy="")
    with refused(INVALID, "must be configured as a Dead Letter Queue"):
        sqs.start_message_move_task(SourceArn=dead.arn)


def check_dead_letters_and_their_way_back() -> None:
    there_and_back(Queue(), Queue())
    there_and_back(fifo(), fifo())


def check_who_may_use_a_dead_letter_queue() -> None:
    queue = Queue()
    allow = {"redrivePermission": "byQueue", "sourceQueueArns": [queue.arn]}
    policy = redrive(Queue(RedriveAllowPolicy=json.dumps(allow)), 1)
    queue.set(RedrivePolicy=policy)
    assert json.loads(queue.attributes()["RedrivePolicy"]) == json.loads(policy)
    with refused(INVALID, "does not allow this queue"):
        Queue(RedrivePolicy=policy)
    with refused(INVALID, "same type"):
        fifo(RedrivePolicy=policy)


def check_a_move_task_can_be_cancelled() -> None:
    dead = Queue()
    ends = {
        "SourceArn": dead.arn,
        "DestinationArn": Queue(RedrivePolicy=redrive(dead, 1)).arn,
    }
    for _ in range(10):
        dead.send_message_batch(Entries=[{"Id": n, "MessageBody": n} for n in "0123456789"])
    started = sqs.start_message_move_task(**ends, MaxNumberOfMessagesPerSecond=1)
    with refused(INVALID, "already a task running"):
        sqs.start_message_move_task(**ends)
    task = last_task(dead)
    assert task["TaskHandle"] == started["TaskHandle"]
    assert task["ApproximateNumberOfMessagesToMove"] == 100
    handle = json.loads(base64.b64decode(task["TaskHandle"]))
    assert uuid.UUID(handle["taskId"])
    elsewhere = dead.arn.replace("0" * 12, "1" * 12)
    for change in [{"taskId": str(uuid.uuid4())}, {"sourceArn": elsewhere}]:
        other = base64.b64encode(json.dumps(handle | change).encode()).decode()
        with refused("ResourceNotFoundException"):
            sqs.cancel_message_move_task(TaskHandle=other)
    sqs.cancel_message_move_task(TaskHandle=task["TaskHandle"])
    until(lambda: last_task(dead)["Status"] == "CANCELLED")
    assert dead.counts()[0] > 0
