"""Operations that create, change and write to topics."""

from typing import Any

import confluent_kafka
import settings
import topic_model
import values
from checks import equal, refused
from clients import TIMEOUT_S
from confluent_kafka.admin import NewTopic  # type: ignore[attr-defined]
from plan import CODECS, Arguments, Draw, Omitted, operation
from settings import HOUR, Settings
from topic_model import Partition, Record, Topic
from values import Item, Payload
from world import World

import kontiki
from kontiki.v1 import log_pb2, topics_pb2

# The batch header, and a record's framing, key and headers.
OVERHEAD_BYTES = 256
KAFKA_NAMES = {
    "cleanup_policy": "cleanup.policy",
    "compaction_lag_ms_max": "max.compaction.lag.ms",
    "compaction_lag_ms_min": "min.compaction.lag.ms",
    "compression": "compression.type",
    "delete_retention_ms": "delete.retention.ms",
    "dirty_ratio_min": "min.cleanable.dirty.ratio",
    "durability": "kontiki.durability",
    "message_bytes_max": "max.message.bytes",
    "retention_bytes": "retention.bytes",
    "retention_ms": "retention.ms",
    "timestamp_type": "message.timestamp.type",
}
KAFKA_VALUES = {
    ("cleanup_policy", "none"): "",
    ("compaction_lag_ms_max", "-1"): str(2**63 - 1),
    ("compression", "none"): "uncompressed",
    ("timestamp_type", "create-time"): "CreateTime",
    ("timestamp_type", "log-append-time"): "LogAppendTime",
}


def any_topic(draw: Draw) -> str:
    return draw.one("t0", "t0", "t1")


def draw_changes(draw: Draw) -> Settings:
    return settings.draw_settings(draw, settings.TOPIC, settings.TOPIC_PROFILES)


def get_topic(world: World, topic: str) -> Topic:
    if topic not in world.topics:
        create_topic(world, topic)
    return world.topics[topic]


@operation(
    "topics",
    0.7,
    lambda draw: {
        "topic": any_topic(draw),
        "partitions": draw.one(1, 1, 3),
        "changes": draw_changes(draw),
        "via": draw.feature("grpc", "grpc", "kafka"),
    },
    initial=3,
)
def create_topic(
    world: World,
    topic: str,
    partitions: int = 1,
    changes: Settings | None = None,
    via: str = "grpc",
) -> None:
    """Creates a topic, after deleting an existing one of that name."""
    name, changes = world.prefix + topic, changes or {}
    merged = settings.defaults(settings.TOPIC)
    if via == "kafka":
        # Kafka does not compact the active segment, and its applications rely on that.
        merged["compaction_spares_recent"] = "true"
        merged["retention_ms"] = settings.WEEK
    merged |= changes
    if not topic_model.is_valid(merged):
        return
    if topic in world.topics:
        close_producers(world)
        world.detach(topic)
        world.clients.native.delete_topic(name)
    model = world.topics[topic] = Topic(name, merged, [])
    model.partitions = [Partition() for _ in range(partitions)]
    if via == "grpc":
        world.clients.native.create_topic(name, partitions=partitions, settings=changes)
        return
    config = {
        KAFKA_NAMES[setting]: KAFKA_VALUES.get((setting, value), value)
        for setting, value in changes.items()
        if setting in KAFKA_NAMES
    }
    new = NewTopic(name, partitions, config=config)
    world.clients.kafka_admin.create_topics([new])[name].result(TIMEOUT_S)
    if rest := {it: value for it, value in changes.items() if it not in KAFKA_NAMES}:
        request = topics_pb2.AlterTopicRequest(topic=name, set=rest)
        world.clients.call("Topics/AlterTopic", request, topics_pb2.AlterTopicResponse)


@operation("topics", 2, lambda draw: {"topic": any_topic(draw), "changes": draw_changes(draw)})
def alter_topic(world: World, topic: str, changes: Settings) -> None:
    model = get_topic(world, topic)
    request = topics_pb2.AlterTopicRequest(topic=model.name, set=changes)
    response = topics_pb2.AlterTopicResponse
    if not changes:
        return
    if not topic_model.is_valid(model.settings | changes):
        with refused("contradictory settings", kontiki.InvalidError):
            world.clients.call("Topics/AlterTopic", request, response)
        return
    altered = world.clients.call("Topics/AlterTopic", request, response).settings
    model.settings |= changes
    for name, value in changes.items():
        equal("settings", name, altered[name], value)


@operation("topics", 0.3, lambda draw: {"topic": any_topic(draw)})
def add_partition(world: World, topic: str) -> None:
    model = get_topic(world, topic)
    if model.settings["lookups"] == "true":
        return
    close_producers(world)
    count = len(model.partitions) + 1
    world.cluster.command("topic", "add-partitions", model.name, f"--partitions={count}")
    world.clients.native.connection.forget_topic(model.name)
    model.partitions.append(Partition())


@operation("topics", 0.6, lambda draw: {"topic": any_topic(draw), "keep": draw.one(0, 1, 4)})
def delete_records(world: World, topic: str, keep: int) -> None:
    model = get_topic(world, topic)
    request = log_pb2.DeleteRecordsRequest()
    for number, partition in enumerate(model.partitions):
        before = max(partition.stable_end - keep, 0)
        request.targets.add(topic=model.name, partition=number, before_offset=before)
        partition.start_min = max(partition.start_min, before)
        partition.start_max = max(partition.start_max, before)
    done = world.clients.call("Log/DeleteRecords", request, log_pb2.DeleteRecordsResponse)
    equal("refused", "errors", [it.error for it in done.results if it.error.code], [])


def payloads_for(model: Topic, items: list[Item]) -> list[Payload]:
    size = int(model.settings["message_bytes_max"]) - OVERHEAD_BYTES
    fallback = "a" if model.has_policy("compact") else None
    return [values.payload((n, kind, key or fallback), size) for n, kind, key in items]


def partition_of(model: Topic, payload: Payload) -> int | None:
    """Leaves keys to the partitioner, which would place other records at random."""
    return None if payload.key else payload.id % len(model.partitions)


def record_written(model: Topic, written: list[tuple[Payload, int, int]], **fields: Any) -> None:
    """Adds payloads with their acknowledged partitions and offsets to the model."""
    for number in {number for _, number, _ in written}:
        model.partitions[number].last_write = model.partitions[number].end
    for payload, number, offset in written:
        end = model.partitions[number].end
        equal("offset", f"the offset of {payload} in {model.name}", offset, end)
        model.append(number, Record(offset, payload, **fields))


def draw_produce(draw: Draw) -> Arguments:
    via = draw.feature("grpc", "grpc", "kafka", "kafka", "kafka-idempotent")
    arguments: Arguments = {"topic": any_topic(draw), "items": draw.items(), "via": via}
    arguments["codec"] = draw.one(*(CODECS if via == "grpc" else draw.codecs))
    if via != "grpc" and draw.chance(0.35, "librdkafka-partitioner"):
        arguments["partitioner"] = "consistent_random"
    if draw.chance(0.2, "old-timestamps"):
        arguments["is_old"] = True
    return arguments


@operation("topics", 10, draw_produce)
def produce(
    world: World,
    topic: str,
    items: list[Item],
    via: str = "grpc",
    codec: Any = "none",
    partitioner: str = "murmur2_random",
    is_old: bool = False,
    transaction: str | None = None,
) -> None:
    model = get_topic(world, topic)
    payloads = payloads_for(model, items)
    keeps_time = model.settings["timestamp_type"] == "create-time"
    is_old &= keeps_time and model.settings["timestamp_behind_ms_max"] == "-1"
    timestamp_ms = world.cluster.now_ms() - is_old * 2 * int(HOUR)
    if via == "grpc":
        written = write_grpc(world, model, payloads, codec, timestamp_ms)
    else:
        is_idempotent = via != "kafka"
        producer = kafka_producer(world, transaction, codec, partitioner, is_idempotent)
        written = write_kafka(producer, model, payloads, timestamp_ms)
    record_written(
        model,
        written,
        timestamp_ms=timestamp_ms if keeps_time else None,
        is_old=is_old,
        transaction=transaction,
    )


def draw_producer(draw: Draw) -> Arguments:
    number = draw.one(0, 0, 1)
    draw.producers.append(f"p{number}")
    return {"producer": f"p{number}", "codec": draw.codecs[number]}


def draw_transaction(draw: Draw) -> Arguments:
    return draw_producer(draw) | {
        "topic": any_topic(draw),
        "items": draw.items(),
        "is_old": draw.chance(0.1, "old-timestamps"),
    }


@operation("topics transactions", 5, draw_transaction)
def produce_in_transaction(
    world: World, topic: str, items: list[Item], producer: str, codec: str, is_old: bool
) -> None:
    """Writes in the producer's transaction, which stays open."""
    via = "kafka-idempotent"
    produce(world, topic, items, via, codec, is_old=is_old, transaction=producer)


def draw_decision(draw: Draw) -> Arguments:
    if not draw.producers:
        raise Omitted
    producer = draw.one(*draw.producers)
    draw.producers = [it for it in draw.producers if it != producer]
    return {"producer": producer, "commit": draw.chance(0.65)}


@operation("topics transactions", 7, draw_decision)
def end_transaction(world: World, producer: str, commit: bool) -> None:
    if (client := world.transactions.pop(producer, None)) is None:
        return
    if commit:
        client.commit_transaction(TIMEOUT_S)
    else:
        client.abort_transaction(TIMEOUT_S)
    for model in world.topics.values():
        for partition in model.partitions:
            partition.end_transaction(producer, commit)


@operation(
    "topics",
    0.7,
    lambda draw: {
        "topic": any_topic(draw),
        "flaw": draw.one("size", "key", "future", "past"),
        "via": draw.feature("grpc", "kafka"),
    },
)
def produce_invalid(world: World, topic: str, flaw: str, via: str) -> None:
    """Sends a record that the topic's settings forbid, if they do."""
    model = get_topic(world, topic)
    limits, timestamp_ms = model.settings, world.cluster.now_ms()
    keeps_time = limits["timestamp_type"] == "create-time"
    payload = Payload(0, b"a", b"invalid")
    if flaw == "size":
        payload = values.payload((0, "maximum", "a"), int(limits["message_bytes_max"]))
    elif flaw == "key" and model.has_policy("compact"):
        payload = Payload(0, None, b"invalid")
    elif flaw == "future" and keeps_time and limits["timestamp_ahead_ms_max"] != "-1":
        timestamp_ms += 2 * int(HOUR)
    elif flaw == "past" and keeps_time and limits["timestamp_behind_ms_max"] != "-1":
        timestamp_ms -= 2 * int(HOUR)
    else:
        return
    if flaw == "size" and limits["compression"] not in ("producer", "none"):
        return  # The batch may fit once the node has compressed it.
    with refused(f"its {flaw}", kontiki.InvalidError, confluent_kafka.KafkaException):
        if via == "grpc":
            write_grpc(world, model, [payload], "none", timestamp_ms)
        else:
            write_kafka(
                kafka_producer(world, is_idempotent=False),
                model,
                [payload],
                timestamp_ms,
            )


def write_grpc(
    world: World, model: Topic, payloads: list[Payload], codec: Any, timestamp_ms: int
) -> list[tuple[Payload, int, int]]:
    with world.clients.native.producer(compression=codec) as producer:
        futures = [
            producer.send(
                model.name,
                it.value,
                key=it.key,
                headers=it.headers,
                partition=partition_of(model, it),
                timestamp_ms=timestamp_ms,
            )
            for it in payloads
        ]
    return [
        (it, future.result().partition, future.result().offset)
        for it, future in zip(payloads, futures, strict=True)
    ]


def write_kafka(
    producer: Any, model: Topic, payloads: list[Payload], timestamp_ms: int
) -> list[tuple[Payload, int, int]]:
    reports: dict[int, Any] = {}
    # Without this, the producer looks up a new topic only after a second.
    producer.list_topics(model.name, TIMEOUT_S)
    for it in payloads:
        partition = partition_of(model, it)
        producer.produce(
            model.name,
            it.value,
            it.key,
            partition=-1 if partition is None else partition,
            headers=it.headers,
            timestamp=timestamp_ms,
            on_delivery=lambda _, report, it=it: reports.update({it.id: report}),
        )
    equal("refused", "the number of unsent records", producer.flush(TIMEOUT_S), 0)
    for report in reports.values():
        if report.error():
            raise confluent_kafka.KafkaException(report.error())
    return [(it, reports[it.id].partition(), reports[it.id].offset()) for it in payloads]


def kafka_producer(
    world: World,
    transaction: str | None = None,
    codec: str = "none",
    partitioner: str = "murmur2_random",
    is_idempotent: bool = True,
) -> confluent_kafka.Producer:
    if transaction in world.transactions:
        return world.transactions[transaction]
    options: dict[str, Any] = {"compression.type": codec, "partitioner": partitioner}
    options["enable.idempotence"] = is_idempotent
    if transaction:
        options["transactional.id"] = world.prefix + transaction
        options["transaction.timeout.ms"] = 900_000
    identity = tuple(options.items())
    if (producer := world.producers.get(identity)) is None:
        producer = world.producers[identity] = world.clients.kafka_producer(options)
        if transaction:
            producer.init_transactions(TIMEOUT_S)
    if transaction:
        producer.begin_transaction()
        world.transactions[transaction] = producer
    return producer


def close_producers(world: World) -> None:
    """Aborts open transactions, and drops the producers with their stale metadata."""
    for producer in list(world.transactions):
        end_transaction(world, producer, commit=False)
        # An abort releases the records behind the transaction, also to feeds.
        world.settle()
    world.producers.clear()
