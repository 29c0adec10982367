"""SQS queues and SNS subscriptions, read with boto3."""

import functools
import json
from typing import Any

import boto3
from _cluster import Cluster
from _rows import Rows, flatten, select
from botocore.config import Config
from harness import HOST

ACCOUNT = "000000000000"
REGION = "us-east-1"
RECORDED_ENDPOINT = f"http://{HOST}:21704"
SUBSCRIBED_QUEUES = ["mail", "mail-raw"]
QUEUES_WITH_MESSAGES = ["pay.fifo", *SUBSCRIBED_QUEUES]


def endpoint(cluster: Cluster) -> str:
    return f"http://{HOST}:{cluster.port('sqs')}"


def queue_url(cluster: Cluster, queue: str) -> str:
    return f"{endpoint(cluster)}/{ACCOUNT}/{queue}"


@functools.cache
def clients(cluster: Cluster) -> tuple[Any, Any]:
    """Returns the clients for SQS and SNS."""
    if cluster.is_restored:
        key = cluster.json("user create-key cloud")
    else:
        key = json.loads((cluster.fixtures / "key.json").read_text())
    session = boto3.Session(key["id"], key["secret"], region_name=REGION)
    options = {"endpoint_url": endpoint(cluster), "config": Config(proxies={})}
    return session.client("sqs", **options), session.client("sns", **options)


def parse_nested(fields: dict[str, Any]) -> dict[str, Any]:
    """Parses values that are JSON objects, so that key order does not count."""
    return {
        name: json.loads(value) if isinstance(value, str) and value.startswith("{") else value
        for name, value in fields.items()
    }


def drain(cluster: Cluster, queue: str) -> list[dict[str, Any]]:
    sqs, _ = clients(cluster)
    url = queue_url(cluster, queue)
    messages: list[dict[str, Any]] = []
    while True:
        response = sqs.receive_message(
            QueueUrl=url,
            # Every queue is expected to have a message; 20 s is the longest wait.
            WaitTimeSeconds=0 if messages else 20,
            AttributeNames=["All"],
            MessageAttributeNames=["All"],
        )
        if not response.get("Messages"):
            break
        (message,) = response["Messages"]
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message.pop("ReceiptHandle"))
        # The digest depends on key order in a JSON body, and the timestamp on the run.
        del message["MD5OfBody"]
        del message["Attributes"]["ApproximateFirstReceiveTimestamp"]
        # UnsubscribeURL names the endpoint of the request.
        message["Body"] = message["Body"].replace(endpoint(cluster), RECORDED_ENDPOINT)
        messages.append(parse_nested(message))
    # Order is guaranteed only within a group, and the sort is stable.
    messages.sort(key=lambda message: message["Attributes"].get("MessageGroupId", ""))
    return messages


def read_queues(cluster: Cluster) -> Rows:
    sqs, _ = clients(cluster)
    for queue in "pay-dead.fifo", *QUEUES_WITH_MESSAGES:
        url = queue_url(cluster, queue)
        response = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])
        yield from flatten(f"sqs.{queue}", parse_nested(response["Attributes"]))
        tags = sqs.list_queue_tags(QueueUrl=url).get("Tags", {})
        yield from flatten(f"sqs.{queue}.tags", str(sorted(tags.items())))


def read_subscriptions(cluster: Cluster) -> Rows:
    _, sns = clients(cluster)
    topics = [
        sns.get_topic_attributes(TopicArn=topic["TopicArn"])
        for topic in sns.list_topics()["Topics"]
    ]
    listed = sns.list_subscriptions()["Subscriptions"]
    subscriptions = [
        sns.get_subscription_attributes(SubscriptionArn=item["SubscriptionArn"])
        for item in sorted(listed, key=lambda item: item["Endpoint"])
    ]
    for kind, responses in ("topics", topics), ("subscriptions", subscriptions):
        attributes = [parse_nested(response["Attributes"]) for response in responses]
        yield from flatten(f"sns.{kind}", attributes)


def receive_stored(cluster: Cluster) -> Rows:
    for queue in QUEUES_WITH_MESSAGES:
        yield from flatten(f"sqs.old.{queue}", drain(cluster, queue))


def use_filters(cluster: Cluster) -> Rows:
    _, sns = clients(cluster)
    for price, kind in (1, "cash"), (2, "card"), (300, "cash"):
        sns.publish(
            TopicArn=f"arn:aws:sns:{REGION}:{ACCOUNT}:news",
            Message=json.dumps({"price": price}),
            MessageAttributes={"kind": {"DataType": "String", "StringValue": kind}},
        )
    for queue in SUBSCRIBED_QUEUES:
        messages = drain(cluster, queue)
        bodies = [select(message["Body"], "Message price") for message in messages]
        yield from flatten(f"sns.new.{queue}", bodies)
