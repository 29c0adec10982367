"""The calls with which Terraform's AWS provider manages topics and subscriptions."""

import json
from typing import Any

from _cluster import Queue, bodies, client, refused, unique
from _fanout import sns, subscribe

TLS_ONLY = {
    "Effect": "Deny",
    "Principal": "*",
    "Condition": {"Bool": {"aws:SecureTransport": "false"}},
}


def policy(*statements: Any) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def change(topic: str, name: str, value: str) -> None:
    sns.set_topic_attributes(TopicArn=topic, AttributeName=name, AttributeValue=value)


def attributes(topic: str) -> Any:
    return sns.get_topic_attributes(TopicArn=topic)["Attributes"]


def check_topic_attributes_read_back() -> None:
    topic = sns.create_topic(Name=unique())["TopicArn"]
    protocols = ["Application", "Firehose", "HTTP", "Lambda", "SQS"]
    wanted = {f"{it}SuccessFeedbackSampleRate": "0" for it in protocols} | {
        "DisplayName": "News",
        "KmsMasterKeyId": "alias/aws/sns",
        "SignatureVersion": "2",
        "TracingConfig": "Active",
        "DeliveryPolicy": '{"http":{"disableSubscriptionOverrides":false}}',
    }
    for name, value in wanted.items():
        change(topic, name, value)
    assert wanted.items() < attributes(topic).items()
    change(topic, "KmsMasterKeyId", "")
    assert "KmsMasterKeyId" not in attributes(topic)
    for name, value in [("FifoTopic", "false"), ("SignatureVersion", "3")]:
        with refused("InvalidParameter", name):
            change(topic, name, value)


def check_the_caller_identity_names_the_account_of_queues() -> None:
    identity = client("sts").get_caller_identity()
    assert identity["Account"] == identity["Arn"].split(":")[4] == Queue().arn.split(":")[4]


def check_topic_tags() -> None:
    def tags(**pairs: str) -> Any:
        return [{"Key": key, "Value": value} for key, value in pairs.items()]

    name = unique()
    topic = sns.create_topic(Name=name, Tags=tags(a="1", b="2"))["TopicArn"]
    sns.untag_resource(ResourceArn=topic, TagKeys=["a"])
    sns.tag_resource(ResourceArn=topic, Tags=tags(b="3", c=""))
    assert sns.list_tags_for_resource(ResourceArn=topic)["Tags"] == tags(b="3", c="")
    with refused("InvalidParameter", "different tags"):
        sns.create_topic(Name=name, Tags=tags(b="2"))
    with refused("TagLimitExceeded"):
        sns.tag_resource(ResourceArn=topic, Tags=tags(**{f"k{n}": "" for n in range(49)}))
    sns.delete_topic(TopicArn=topic)
    with refused("ResourceNotFound"):
        sns.list_tags_for_resource(ResourceArn=topic)


def check_a_topic_policy_applies_until_the_default_is_restored() -> None:
    topic = sns.create_topic(Name=unique())["TopicArn"]
    default = json.loads(attributes(topic)["Policy"])
    sns.add_permission(TopicArn=topic, Label="a", AWSAccountId=["1" * 12], ActionName=["Publish"])
    assert json.loads(attributes(topic)["Policy"])["Statement"][1]["Sid"] == "a"
    sns.remove_permission(TopicArn=topic, Label="a")
    assert json.loads(attributes(topic)["Policy"]) == default
    change(topic, "Policy", policy(TLS_ONLY | {"Action": "sns:*", "Resource": topic}))
    with refused("AuthorizationError"):
        sns.publish(TopicArn=topic, Message="a")
    assert sns.list_tags_for_resource(ResourceArn=topic)["Tags"] == []
    default["Statement"][0]["Action"].append("SNS:Receive")
    change(topic, "Policy", json.dumps(default))
    sns.publish(TopicArn=topic, Message="a")


def check_a_queue_policy_admits_only_its_topic_and_only_tls() -> None:
    own, other = (sns.create_topic(Name=unique())["TopicArn"] for _ in range(2))
    queue, dead = Queue(), Queue()
    redrive = json.dumps({"deadLetterTargetArn": dead.arn})
    for topic in own, other:
        subscribe(topic, queue, RawMessageDelivery="true", RedrivePolicy=redrive)
    allow = {
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Condition": {"ArnEquals": {"aws:SourceArn": own}},
    }
    queue.set(Policy=policy(allow, TLS_ONLY | {"Action": "sqs:*"}))
    for call in queue.send, queue.receive:
        with refused("AccessDenied"):
            call()
    queue.list_queue_tags()
    for topic in own, other:
        sns.publish(TopicArn=topic, Message=topic)
    queue.set(Policy="")
    assert (bodies(queue.receive()), bodies(dead.receive())) == ([own], [other])


def check_a_subscription_changes_in_place() -> None:
    def found() -> Any:
        return sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]

    topic = sns.create_topic(Name=unique())["TopicArn"]
    redrive = {"deadLetterTargetArn": Queue().arn}
    arn = subscribe(topic, Queue(), FilterPolicy='{"a": [1]}', RedrivePolicy=json.dumps(redrive))
    assert json.loads(found()["RedrivePolicy"]) == redrive
    sns.set_subscription_attributes(SubscriptionArn=arn, AttributeName="RedrivePolicy")
    sns.set_subscription_attributes(
        SubscriptionArn=arn, AttributeName="FilterPolicy", AttributeValue="{}"
    )
    assert not {"RedrivePolicy", "FilterPolicy"} & found().keys()
    assert attributes(topic)["SubscriptionsConfirmed"] == "1"
    sns.unsubscribe(SubscriptionArn=arn)
    with refused("NotFound"):
        found()
