"""Writes and reads with a client of each protocol: clients.py HOST NAME=PORT...

Each run uses new names, and the topic `orders` of the guide's definitions.
"""

import sys
import time
import uuid

import boto3
import pika
import requests
from confluent_kafka import Consumer, Producer
from grpc import insecure_channel
from kurrentdbclient import KurrentDBClient, NewEvent, StreamState

import kontiki
from kontiki.v1.log_pb2 import MetadataRequest
from kontiki.v1.log_pb2_grpc import LogStub

NAME = f"run{uuid.uuid4().hex}"
BODY = NAME.encode()
TIMEOUT_S = 60


def kafka(address: str) -> None:
    # A transaction and a group each need the address of a coordinator.
    producer = Producer({"bootstrap.servers": address, "transactional.id": NAME})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for partition in range(3):
        producer.produce("orders", BODY, partition=partition)
    producer.commit_transaction(TIMEOUT_S)
    settings = {"group.id": NAME, "auto.offset.reset": "earliest", "group.protocol": "consumer"}
    consumer = Consumer({"bootstrap.servers": address, **settings})
    consumer.subscribe(["orders"])
    partitions, deadline = set(), time.monotonic() + TIMEOUT_S
    while len(partitions) < 3:
        assert time.monotonic() < deadline, f"read only partitions {partitions}"
        if (record := consumer.poll(0.1)) is not None and record.value() == BODY:
            partitions.add(record.partition())
    consumer.commit(asynchronous=False)
    consumer.close()


def grpc(address: str) -> None:
    with kontiki.Client(address) as client:
        client.create_topic(NAME, partitions=3)
        with client.producer() as producer:
            producer.send(NAME, BODY).result()
        with client.consumer(f"{NAME}-grpc", NAME, explicit_commit=True) as consumer:
            assert next(iter(consumer)).value == BODY
    # The client would hide a wrong address by falling back to the one that it was given.
    with insecure_channel(address) as channel:
        nodes = LogStub(channel).Metadata(MetadataRequest()).nodes
        assert [node.address for node in nodes] == [address], nodes


def amqp(address: str) -> None:
    with pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{address}")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare(f"{NAME}-amqp", durable=True)
        channel.basic_publish("", f"{NAME}-amqp", BODY)
        assert next(channel.consume(f"{NAME}-amqp", inactivity_timeout=TIMEOUT_S))[2] == BODY


def sqs(address: str) -> None:
    keys = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
    client = boto3.client("sqs", "us-east-1", endpoint_url=f"http://{address}", **keys)
    url = client.create_queue(QueueName=f"{NAME}-sqs")["QueueUrl"]
    assert url.startswith(f"http://{address}/"), url
    client.send_message(QueueUrl=url, MessageBody=NAME)
    assert client.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["Body"] == NAME


def kurrentdb(address: str) -> None:
    # With several seeds, the client connects to a member of the gossip.
    with KurrentDBClient(f"kurrentdb://{address},{address}?Tls=false") as client:
        members = [f"{it.address}:{it.port}" for it in client.read_gossip()]
        assert members == [address], members
        events = [NewEvent(type="Tested", data=BODY)]
        client.append_to_stream(NAME, current_version=StreamState.NO_STREAM, events=events)
        assert [event.data for event in client.get_stream(NAME)] == [BODY]


def management(address: str) -> None:
    requests.get(f"http://{address}/api/overview", auth=("guest", "guest")).raise_for_status()


def registry(address: str) -> None:
    requests.get(f"http://{address}/subjects").raise_for_status()


def console(address: str) -> None:
    # This route checks the Host header.
    url = f"http://{address}/api/connections"
    requests.get(url).raise_for_status()
    assert requests.get(url, headers={"Host": "other.example"}).status_code == 403


if __name__ == "__main__":
    for name, port in (it.split("=") for it in sys.argv[2:]):
        globals()[name](f"{sys.argv[1]}:{port}")
