"""Clients for the nodes in the first argument, and what all checks use."""

import sys
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from types import ModuleType
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from harness import wait_until

NODES = sys.argv[1].split(",")
INVALID = "InvalidParameterValue"


def client(service: str, node: int = 0) -> Any:
    return boto3.client(
        service,
        endpoint_url=f"http://{NODES[node % len(NODES)]}",
        region_name="us-east-1",
        aws_access_key_id="none",
        aws_secret_access_key="none",
        # It is the server that has to refuse.
        config=Config(parameter_validation=False),
    )


sqs = client("sqs")


def unique() -> str:
    return uuid.uuid4().hex


def text(value: str, data_type: str = "String") -> dict[str, str]:
    return {"DataType": data_type, "StringValue": value}


def bodies(messages: list[Any]) -> list[str]:
    return [message["Body"] for message in messages]


until = partial(wait_until, timeout_s=60)


@contextmanager
def refused(code: str, words: str = "") -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        found = error.response["Error"]
        assert found["Code"].removeprefix("AWS.SimpleQueueService.") == code, found
        assert words in found["Message"], found
    else:
        raise AssertionError(f"not refused with {code}")


class Queue:
    """A new queue. It has the client's methods, with its URL filled in."""

    def __init__(self, **attributes: str) -> None:
        self.name = unique() + (".fifo" if "FifoQueue" in attributes else "")
        self.url = sqs.create_queue(QueueName=self.name, Attributes=attributes)["QueueUrl"]
        self.arn = self.attributes("QueueArn")["QueueArn"]

    def __getattr__(self, action: str) -> Any:
        return lambda **more: getattr(sqs, action)(QueueUrl=self.url, **more)

    def attributes(self, name: str = "All") -> Any:
        return self.get_queue_attributes(AttributeNames=[name]).get("Attributes", {})

    def counts(self) -> list[int]:
        found = self.attributes()
        ends = ["", "NotVisible", "Delayed"]
        return [int(found[f"ApproximateNumberOfMessages{end}"]) for end in ends]

    def set(self, **attributes: str) -> None:
        self.set_queue_attributes(Attributes=attributes)

    def send(self, body: str = "a", **more: Any) -> Any:
        return self.send_message(MessageBody=body, **more)

    def receive(self, **more: Any) -> Any:
        everything = {
            "AttributeNames": ["All"],
            "MessageAttributeNames": ["All"],
            "MaxNumberOfMessages": 10,
        }
        return self.receive_message(**everything | more).get("Messages", [])

    def next(self, **more: Any) -> Any:
        return self.receive(WaitTimeSeconds=20, MaxNumberOfMessages=1, **more)[0]

    def delete(self, message: Any) -> None:
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message: Any, seconds: int) -> None:
        self.change_message_visibility(
            ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds
        )


def fifo(**attributes: str) -> Queue:
    return Queue(FifoQueue="true", ContentBasedDeduplication="true", **attributes)


def run(*modules: ModuleType) -> None:
    """Runs every function whose name begins with `check_`."""
    for module in modules:
        for name, check in vars(module).items():
            if name.startswith("check_"):
                check()
                print("ok", name.removeprefix("check_").replace("_", " "))
