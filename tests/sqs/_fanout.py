"""SNS topics that fan out to queues."""

import json
from typing import Any

from _cluster import Queue, bodies, client, refused, text, unique
from _limits import at_most

sns = client("sns")


def subscribe(topic: str, queue: Queue, **attributes: str) -> Any:
    made = sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn, Attributes=attributes)
    return made["SubscriptionArn"]


def check_each_subscription_gets_its_messages_in_its_form() -> None:
    topic = sns.create_topic(Name=unique())["TopicArn"]
    raw, wrapped = Queue(), Queue()
    costly = json.dumps({"price": [{"numeric": [">", 100]}]})
    subscribe(topic, raw, RawMessageDelivery="true", FilterPolicy=costly)
    arn = subscribe(topic, wrapped, FilterPolicy=costly, FilterPolicyScope="MessageBody")
    for price in ["5", "500"]:
        body, attributes = f'{{"price": {price}}}', {"price": text(price, "Number")}
        sent = sns.publish(
            TopicArn=topic, Message=body, Subject="tea", MessageAttributes=attributes
        )
    [got] = raw.receive()
    assert (got["Body"], got["MessageAttributes"]) == (body, attributes)
    [got] = wrapped.receive()
    notification = json.loads(got["Body"])
    assert notification.pop("Timestamp").endswith("Z")
    url = notification.pop("UnsubscribeURL")
    assert url.endswith(f"/?Action=Unsubscribe&SubscriptionArn={arn}")
    assert notification == {
        "Type": "Notification",
        "MessageId": sent["MessageId"],
        "TopicArn": topic,
        "Subject": "tea",
        "Message": body,
        "MessageAttributes": {"price": {"Type": "Number", "Value": "500"}},
    }


def check_the_life_of_a_subscription() -> None:
    def change(name: str, value: str) -> None:
        sns.set_subscription_attributes(
            SubscriptionArn=arn, AttributeName=name, AttributeValue=value
        )

    def delivered() -> list[str]:
        for kind in "ab":
            sns.publish(TopicArn=topic, Message=kind, MessageAttributes={"kind": text(kind)})
        return bodies(queue.receive(VisibilityTimeout=600))

    topic, queue = sns.create_topic(Name=unique())["TopicArn"], Queue()
    arn = subscribe(topic, queue, FilterPolicy='{"kind": ["a"]}')
    assert subscribe(topic, queue) == arn
    with refused("InvalidParameter", "different attributes"):
        subscribe(topic, queue, RawMessageDelivery="true")
    change("RawMessageDelivery", "true")
    assert delivered() == ["a"]
    for _ in range(2):
        change("FilterPolicy", '{"kind": ["b"]}')
    with refused("InvalidParameter"):
        change("FilterPolicy", '{"kind": [{"nonsense": 1}]}')
    assert delivered() == ["b"]
    [listed] = sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]
    assert listed in sns.get_paginator("list_subscriptions").paginate().search("Subscriptions")
    found = sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
    assert listed.items() < found.items() and found["Endpoint"] == queue.arn
    sns.unsubscribe(SubscriptionArn=arn)
    assert delivered() == []


def check_the_life_of_a_topic() -> None:
    name = unique()
    topic = sns.create_topic(Name=name, Attributes={"DisplayName": "News"})["TopicArn"]
    assert sns.create_topic(Name=name)["TopicArn"] == topic
    assert topic in sns.get_paginator("list_topics").paginate().search("Topics[].TopicArn")
    assert sns.get_topic_attributes(TopicArn=topic)["Attributes"]["DisplayName"] == "News"
    at_most(
        256 << 10,
        lambda n: sns.publish(TopicArn=topic, Message="a" * n),
        "InvalidParameter",
    )
    with refused("InvalidParameter", "Only sqs"):
        sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="nobody")
    for _ in range(2):
        sns.delete_topic(TopicArn=topic)
    with refused("NotFound"):
        sns.publish(TopicArn=topic, Message="a")


def check_a_batch_to_a_fifo_topic() -> None:
    attributes = {"FifoTopic": "true", "ContentBasedDeduplication": "true"}
    topic = sns.create_topic(Name=f"{unique()}.fifo", Attributes=attributes)["TopicArn"]
    queue = Queue(FifoQueue="true")
    subscribe(topic, queue, RawMessageDelivery="true")
    messages = ["a", "", "a", "b", '{"default": "x", "sqs": "c"}']
    entries = [
        {"Id": str(n), "Message": message, "MessageGroupId": "g"}
        for n, message in enumerate(messages)
    ]
    entries[-1]["MessageStructure"] = "json"
    result = sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)
    assert [one["Id"] for one in result["Failed"]] == ["1"]
    assert bodies(queue.receive()) == ["a", "b", "c"]


def check_a_fifo_topic_numbers_and_deduplicates_its_messages() -> None:
    name, attributes = f"{unique()}.fifo", {"FifoTopic": "true"}
    topic = sns.create_topic(Name=name, Attributes=attributes)["TopicArn"]
    queue = Queue(FifoQueue="true")
    subscribe(topic, queue)
    numbers = [
        sns.publish(TopicArn=topic, Message="a", MessageGroupId=group, MessageDeduplicationId=id)[
            "SequenceNumber"
        ]
        for group, id in [("g", "1"), ("g", "2"), ("h", "2")]
    ]
    assert numbers[0] < numbers[1]
    got = [json.loads(body)["SequenceNumber"] for body in bodies(queue.receive())]
    assert got == numbers[:2]


def check_a_notification_has_any_number_of_typed_attributes() -> None:
    topic, queue = sns.create_topic(Name=unique())["TopicArn"], Queue()
    subscribe(topic, queue, FilterPolicy='{"k": ["[42]"]}')
    for data_type in ["String", "String.Array"]:
        attributes = {f"a{n}": text("v") for n in range(11)}
        attributes["k"] = text("[42]", data_type)
        sns.publish(TopicArn=topic, Message=data_type, MessageAttributes=attributes)
    [got] = map(json.loads, bodies(queue.receive()))
    assert (got["Message"], len(got["MessageAttributes"])) == ("String", 12)
