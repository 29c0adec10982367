"""A Kafka share group, which reads all topics.

Each operation has a new member, so faults, moves and restores happen between members. The group
must account for every record, and never deliver one again after its acknowledgement.
"""

import contextlib
import time
from collections import Counter
from typing import Any

import confluent_kafka
from checks import equal, require
from clients import TIMEOUT_S
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)
from plan import Arguments, Draw, operation
from queue_readers import peek
from topic_model import Record, Shared, Topic
from topic_readers import Seen, check_record
from topic_writers import any_topic, get_topic
from world import World

import kontiki
from kontiki.v1 import groups_pb2, queue_pb2

DELIVERY_LIMIT = 3
CONFIGS = {
    "share.auto.offset.reset": "earliest",
    "share.delivery.count.limit": str(DELIVERY_LIMIT),
    "share.isolation.level": "read_committed",
    # A client abandons its records when their leader changes. They must return within the patience.
    "share.record.lock.duration.ms": "10000",
    # The same for the partitions of a member whose departure was lost.
    "share.session.timeout.ms": "10000",
}
OUTCOMES = ("accept", "accept", "release", "release", "reject")

# A partition and an offset.
Place = tuple[int, int]


def group_of(world: World) -> str:
    return world.prefix + "sharing"


def configure(world: World) -> None:
    operation = AlterConfigOpType.SET
    entries = [ConfigEntry(*it, incremental_operation=operation) for it in CONFIGS.items()]
    group = ConfigResource(ResourceType.GROUP, group_of(world), incremental_configs=entries)
    world.clients.kafka_admin.incremental_alter_configs([group])[group].result(TIMEOUT_S)


def list_queues(world: World, prefix: str = "") -> list[queue_pb2.ListQueuesResponse.Queue]:
    prefix = f"kontiki.share.{group_of(world)}.{prefix}"
    request = queue_pb2.ListQueuesRequest(prefix=prefix, counts=True)
    return list(
        world.clients.call("Queue/ListQueues", request, queue_pb2.ListQueuesResponse).queues
    )


def inspect(world: World, model: Topic) -> tuple[bool, Counter[Place]]:
    """Returns whether the queues of the partitions are empty, and the failed records."""
    topic_id = world.clients.native.describe_topic(model.name).id
    is_empty, failed = True, Counter[Place]()
    for it in list_queues(world, f"{model.name}.{topic_id}."):
        if it.queue.endswith(".failed"):
            for peeked in peek(world, it.queue):
                headers = {header.name: header.value for header in peeked.message.headers}
                partition = int(headers["kontiki.source.partition"])
                failed[partition, int(headers["kontiki.source.offset"])] += 1
        else:
            held = it.counts.available + it.counts.leased + it.counts.scheduled + it.counts.moving
            is_empty &= it.HasField("counts") and held == 0
    return is_empty, failed


def committed(model: Topic) -> dict[Place, Record]:
    """Includes deleted records, which a node whose replica is behind may still deliver."""
    return {
        (number, it.offset): it
        for number, partition in enumerate(model.partitions)
        for it in partition.records
        if it.offset < partition.stable_end and not it.is_aborted
    }


def has_failed(last: Shared | None) -> bool:
    if last is None or not last.is_confirmed:
        return False
    return last.outcome == "reject" or (last.outcome, last.count) == ("release", DELIVERY_LIMIT)


def is_accepted(last: Shared | None) -> bool:
    return last is not None and last.is_confirmed and last.outcome == "accept"


def process(member: Any, model: Topic, outcomes: list[str]) -> set[Place]:
    """Polls once, acknowledges the records, and returns their places."""
    records, decided = committed(model), {}
    for it in member.poll(0.05):
        if it.error():
            raise confluent_kafka.KafkaException(it.error())
        place, count = (it.partition(), it.offset()), it.delivery_count()
        subject = f"{model.name}/{it.partition()} over the share group"
        require(place in records, "unexpected", f"{subject} has the offset {it.offset()}")
        seen = Seen(*place, it.key(), it.value(), dict(it.headers() or []), it.timestamp()[1])
        check_record(seen, records[place], subject)
        last = records[place].shared
        detail = f"{subject} has delivery {count} of offset {it.offset()} after {last}"
        require(not is_accepted(last) and not has_failed(last), "redelivered", detail)
        require((last.count if last else 0) < count <= DELIVERY_LIMIT, "deliveries", detail)
        outcome = outcomes[(it.offset() + count) % len(outcomes)]
        member.acknowledge(it, confluent_kafka.AcknowledgeType[outcome.upper()])
        decided[place] = count, outcome
    results = member.commit_sync(TIMEOUT_S) if decided else {}
    confirmed = {it.partition for it, error in results.items() if error is None}
    for place, (count, outcome) in decided.items():
        records[place].shared = Shared(count, outcome, place[0] in confirmed)
    return set(decided)


def unaccounted(model: Topic, failed: Counter[Place]) -> set[Place]:
    """Returns the records that must still be delivered, or arrive in the queue of failed ones."""
    records = committed(model)
    for place, copies in failed.items():
        is_possible = place in records and not is_accepted(records[place].shared) and copies == 1
        require(is_possible, "failed", f"{place} of {model.name} has {copies} failed copies")
    return {
        place
        for place, it in records.items()
        if place not in failed and not (it.shared and it.shared.outcome == "accept")
        if has_failed(it.shared) or model.partitions[place[0]].is_certain(it)
    }


def draw_share(draw: Draw) -> Arguments:
    outcomes = [draw.one(*OUTCOMES) for _ in range(draw.one(1, 2, 3))]
    return {"topic": any_topic(draw), "outcomes": outcomes}


@operation("topics", 0, draw_share, inserted=0.05)
def share(world: World, topic: str, outcomes: list[str], to_end: bool = False) -> None:
    """Acknowledges each waiting record at least once. Released ones may stay for a later member."""
    model = get_topic(world, topic)
    if not committed(model):
        return
    if not world.has_share_group:
        configure(world)
    world.has_share_group = model.is_shared = True
    options = world.clients.kafka_options() | {
        "group.id": group_of(world),
        "share.acknowledgement.mode": "explicit",
        "fetch.wait.max.ms": 10,
    }
    seen: set[Place] = set()
    deadline = time.monotonic() + world.patience_s
    with contextlib.closing(confluent_kafka.ShareConsumer(options)) as member:
        member.subscribe([model.name])
        while True:
            seen |= process(member, model, outcomes)
            is_empty, failed = inspect(world, model)
            missing = unaccounted(model, failed) - (set() if to_end else seen)
            if not missing and (is_empty or not to_end):
                return
            detail = f"the share group lacks {sorted(missing)} of {model.name}; empty: {is_empty}"
            require(time.monotonic() < deadline, "unaccounted", detail)


def drain(world: World, topic: str) -> None:
    """Empties the group's queues, which also delivers any acknowledged record that has returned."""
    if world.topics[topic].is_shared:
        share(world, topic, ["accept"], to_end=True)


def delete_group(world: World) -> None:
    def delete() -> None:
        request = groups_pb2.DeleteGroupRequest(group=group_of(world))
        # A member that had nothing to wait for may have closed before it joined.
        with contextlib.suppress(kontiki.NotFoundError):
            try:
                world.clients.call("Groups/DeleteGroup", request, groups_pb2.DeleteGroupResponse)
            except kontiki.ConflictError as error:
                # A member whose departure was lost stays until its session times out.
                require(False, "deleted", str(error))
        left = [it.queue for it in list_queues(world)]
        equal("deleted", "the list of the share group's queues", left, [])

    if world.has_share_group:
        world.eventually(delete)
