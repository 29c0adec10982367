"""The offsets and the lag of each topic's group, which has the topic's name."""

from typing import Any

from checks import Failure, equal, require
from clients import TIMEOUT_S
from confluent_kafka import TopicPartition
from plan import Arguments, Draw, operation
from topic_model import Topic
from topic_writers import any_topic, draw_producer, get_topic, kafka_producer
from world import World

from kontiki import NotFoundError
from kontiki.v1 import groups_pb2


def consumed(model: Topic, unread: int) -> dict[int, int]:
    """Returns the offsets of a consumer that has processed all but `unread` records."""
    # A consumer waits for the outcome of a transaction that has its offsets.
    if any(partition.pending for partition in model.partitions):
        return {}
    return {
        number: records[-1 - unread].offset + 1
        for number, partition in enumerate(model.partitions)
        if len(records := partition.visible()) > unread
    }


def draw_position(draw: Draw) -> Arguments:
    return {"topic": any_topic(draw), "unread": draw.one(0, 0, 1, 3)}


@operation(
    "topics",
    2,
    lambda draw: draw_position(draw) | {"via": draw.feature("grpc", "kafka")},
)
def commit_offsets(world: World, topic: str, unread: int, via: str) -> None:
    model = get_topic(world, topic)
    if not (offsets := consumed(model, unread)):
        return
    if via == "grpc":
        request = groups_pb2.ResetOffsetsRequest(group=model.name)
        for number, offset in offsets.items():
            request.offsets.add(topic=model.name, partition=number, offset=offset)
        response = groups_pb2.ResetOffsetsResponse
        done = world.clients.call("Groups/ResetOffsets", request, response)
        equal("refused", "failures", list(done.failures), [])
    else:
        positions = [TopicPartition(model.name, *it) for it in offsets.items()]
        with world.clients.kafka_consumer(model.name) as consumer:
            consumer.commit(offsets=positions, asynchronous=False)
    for number, offset in offsets.items():
        model.partitions[number].committed = offset


@operation("topics transactions", 2, lambda draw: draw_position(draw) | draw_producer(draw))
def commit_offsets_in_transaction(
    world: World, topic: str, unread: int, producer: str, codec: str
) -> None:
    """Adds offsets to the producer's transaction, which stays open."""
    model = get_topic(world, topic)
    if not (offsets := consumed(model, unread)):
        return
    positions = [TopicPartition(model.name, *it) for it in offsets.items()]
    consumer: Any
    with world.clients.kafka_consumer(model.name) as consumer:
        group = consumer.consumer_group_metadata()
    client = kafka_producer(world, producer, codec)
    client.send_offsets_to_transaction(positions, group, TIMEOUT_S)
    for number, offset in offsets.items():
        model.partitions[number].pending = producer, offset


def check_lag(world: World, model: Topic) -> None:
    if any(partition.committed is not None for partition in model.partitions):
        try:
            # The offsets of a Kafka transaction may be applied after the response.
            world.eventually(lambda: compare_group(world, model))
        except NotFoundError:
            raise Failure("commit", f"the group {model.name} is gone with its offsets") from None


def compare_group(world: World, model: Topic) -> None:
    request = groups_pb2.DescribeGroupRequest(group=model.name)
    response = groups_pb2.DescribeGroupResponse
    group = world.clients.call("Groups/DescribeGroup", request, response)
    lags = {it.partition: it for it in group.offsets}
    for number, partition in enumerate(model.partitions):
        if (offset := partition.committed) is None:
            continue
        subject = f"{model.name}/{number}"
        require(number in lags, "commit", f"the group has no offset for {subject}")
        equal("commit", subject, lags[number].offset, offset)
        stored = partition.visible(uncommitted=True)
        ahead = [it for it in stored if it.offset >= offset and not it.is_aborted]
        least, lag = sum(map(partition.is_certain, ahead)), lags[number].records
        detail = f"{subject} has a lag of {lag}, expected {least} to {len(ahead)}"
        require(least <= lag <= len(ahead), "lag", detail)
