"""Moves of partitions between shards. They must not change what any reader sees."""

from collections.abc import Sequence

from checks import equal, require
from event_model import STORE
from plan import Arguments, Draw, operation
from queue_writers import any_queue
from topic_writers import any_topic
from world import World

from kontiki.v1 import cluster_pb2


def draw_move(draw: Draw) -> Arguments:
    area = draw.one(*sorted(draw.areas & {"topics", "queues", "events"}))
    if area == "topics":
        return {"topic": any_topic(draw), "partition": draw.one(0, 0, 1, 2)}
    return {"queue": any_queue(draw)} if area == "queues" else {}


@operation("", 0, draw_move, inserted=0.08)
def move(
    world: World, topic: str | None = None, partition: int = 0, queue: str | None = None
) -> None:
    """Moves a topic's partition, a queue, or otherwise the event store."""
    if topic in world.topics:
        log = world.topics[topic]
        partition %= len(log.partitions)
        # An open transaction would cancel the move after some seconds.
        if not any(it.transaction for it in log.partitions[partition].records):
            move_partition(world, log.name, partition)
    elif queue in world.queues:
        move_partition(world, world.queues[queue].name, 0)
    elif world.store and not topic and not queue:
        move_partition(world, STORE, 0)


def move_partition(world: World, name: str, partition: int) -> None:
    started = world.clients.call(
        "Cluster/MovePartition",
        cluster_pb2.MovePartitionRequest(topic=name, partition=partition),
        cluster_pb2.MovePartitionResponse,
    ).partition_move
    subject = f"move {started.number} of {name}/{partition}"

    def finished() -> cluster_pb2.PartitionMove:
        listed: Sequence[cluster_pb2.PartitionMove] = world.clients.call(
            "Cluster/ListPartitionMoves",
            cluster_pb2.ListPartitionMovesRequest(topic=name),
            cluster_pb2.ListPartitionMovesResponse,
        ).moves
        key = partition, started.number, True
        found = [it for it in listed if (it.partition, it.number, it.finished) == key]
        require(found, "move", f"{subject} has not finished: {listed}")
        return found[0]

    last = world.eventually(finished)
    outcome = cluster_pb2.PartitionMoveState.Name(last.state), last.cancel_reason
    equal("move", subject, outcome, ("PARTITION_MOVE_STATE_MOVED", ""))
