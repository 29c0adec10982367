"""Operations that read topics and compare the result with the model."""

import contextlib
import queue
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

import confluent_kafka
import grpc
import values
from checks import equal, require
from clients import TIMEOUT_S
from plan import operation
from topic_model import Partition, Record, Topic
from topic_writers import any_topic, get_topic
from values import Payload
from world import World

import kontiki
from kontiki.v1 import log_pb2, pubsub_pb2


class Seen(NamedTuple):
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: dict[str, Any]
    timestamp_ms: int | None

    @property
    def payload(self) -> Payload:
        return Payload(values.id_in(self.headers.items()), self.key, self.value)


def from_proto(partition: int, record: log_pb2.Record) -> Seen:
    return Seen(
        partition,
        record.offset,
        record.key if record.HasField("key") else None,
        record.value if record.HasField("value") else None,
        {header.name: header.value for header in record.headers},
        record.timestamp_ms,
    )


def from_native(it: kontiki.Record) -> Seen:
    headers = dict(it.headers)
    return Seen(it.partition, it.offset, it.key, it.value, headers, it.timestamp_ms)


def fetch_grpc(world: World, name: str, number: int, uncommitted: bool) -> list[Seen]:
    isolation = log_pb2.ISOLATION_LEVEL_READ_COMMITTED
    if uncommitted:
        isolation = log_pb2.ISOLATION_LEVEL_READ_UNCOMMITTED
    seen: list[Seen] = []
    offset = 0
    while True:
        request = log_pb2.FetchRequest(isolation=isolation)
        request.partitions.add(topic=name, partition=number, offset=offset)
        response = world.clients.call("Log/Fetch", request, log_pb2.FetchResponse)
        (part,) = response.partitions
        if part.HasField("error"):
            start = world.clients.native.describe_topic(name).partitions[number]
            require(offset < (start.start_offset or 0), "refused", str(part.error))
            offset = start.start_offset or 0
        elif part.next_offset > offset:
            seen += (from_proto(number, record) for record in part.records)
            offset = part.next_offset
        else:
            return seen


def fetch_kafka(world: World, name: str, count: int, uncommitted: bool) -> list[Seen]:
    isolation = "read_uncommitted" if uncommitted else "read_committed"
    seen, unfinished = [], set(range(count))
    consumer: Any
    with world.clients.kafka_consumer("reader", isolation) as consumer:
        consumer.list_topics(name, TIMEOUT_S)
        start = confluent_kafka.OFFSET_BEGINNING
        consumer.assign([confluent_kafka.TopicPartition(name, it, start) for it in unfinished])
        while unfinished:
            it = consumer.poll(world.patience_s)
            require(it is not None, "stalled", f"no end of partitions {unfinished}")
            if it.error() is None:
                fields = it.partition(), it.offset(), it.key(), it.value()
                seen.append(Seen(*fields, dict(it.headers() or []), it.timestamp()[1]))
            elif it.error().name() == "_PARTITION_EOF":
                unfinished.discard(it.partition())
            else:
                raise confluent_kafka.KafkaException(it.error())
    return seen


def follow_subscription(world: World, model: Topic) -> Iterator[Seen]:
    request = pubsub_pb2.SubscribeRequest(credit=10_000)
    request.subscribe.pattern = model.name
    getattr(request.subscribe, "from").earliest = True
    requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
    requests.put(request.SerializeToString())
    address = world.cluster.address("client", world.clients.node)
    with grpc.insecure_channel(address) as channel:
        subscribe = channel.stream_stream("/kontiki.v1.PubSub/Subscribe")
        try:
            sent, metadata = iter(requests.get, None), world.clients.metadata()
            for data in subscribe(sent, timeout=world.patience_s, metadata=metadata):
                response = pubsub_pb2.SubscribeResponse.FromString(data)
                for record in response.records:
                    yield from_proto(response.partition, record)
        finally:
            requests.put(None)


def follow_group(world: World, model: Topic) -> Iterator[Seen]:
    group = f"{model.name}-{time.monotonic_ns()}"
    with world.clients.native.consumer(group, model.name, explicit_commit=True) as consumer:
        while records := consumer.poll(world.patience_s):
            yield from map(from_native, records)


def follow_amqp(world: World, model: Topic) -> Iterator[Seen]:
    records = {it.offset: it.payload for it in model.partitions[0].records}
    with world.clients.amqp.channel() as channel:
        channel.basic_qos(prefetch_count=1000)
        for method, properties, body in channel.consume(
            model.name,
            arguments={"x-stream-offset": "first"},
            inactivity_timeout=world.patience_s,
        ):
            if method is None:
                return
            headers: dict[str, Any] = {
                name: value.encode() if isinstance(value, str) else value
                for name, value in properties.headers.items()
            }
            headers[values.ID_HEADER] = (properties.message_id or "").encode()
            offset = headers["x-stream-offset"]
            # AMQP has neither keys nor null bodies.
            known = records.get(offset, Payload(0, None, body))
            value = None if known.value is None and not body else body
            yield Seen(0, offset, known.key, value, headers, None)


FOLLOWERS: dict[str, Any] = {
    "subscription": follow_subscription,
    "group": follow_group,
    "amqp": follow_amqp,
}


def follow(world: World, model: Topic, via: str) -> list[Seen]:
    """Reads up to each partition's last certain record: these readers never end."""
    awaited = {
        number: record.offset
        for number, partition in enumerate(model.partitions)
        for record in filter(partition.is_certain, partition.visible())
    }
    seen: list[Seen] = []
    if awaited:
        with contextlib.closing(FOLLOWERS[via](world, model)) as records:
            for it in records:
                seen.append(it)
                if it.offset >= awaited.get(it.partition, 0):
                    awaited.pop(it.partition, None)
                if not awaited:
                    break
    return seen


def check_record(seen: Seen, record: Record, subject: str) -> None:
    subject = f"{subject} at offset {seen.offset}"
    equal("content", subject, seen.payload, record.payload)
    label = record.payload.headers[values.KEY_HEADER]
    equal("content", f"a header of {subject}", seen.headers[values.KEY_HEADER], label)
    if seen.timestamp_ms is not None and record.timestamp_ms is not None:
        equal("timestamp", subject, seen.timestamp_ms, record.timestamp_ms)


def check_offsets(world: World, model: Topic) -> list[int]:
    """Checks the start and end of each partition, and returns the starts."""

    def described() -> list[int]:
        partitions = world.clients.native.describe_topic(model.name).partitions
        ends = [partition.end for partition in model.partitions]
        equal("end", model.name, [it.end_offset for it in partitions], ends)
        return [it.start_offset or 0 for it in partitions]

    # The marker of an abort may be written after the response.
    starts = world.eventually(described)
    for start, it in zip(starts, model.partitions, strict=True):
        detail = f"{model.name} starts at {start}, not {it.start_min} to {it.start_max}"
        require(it.start_min <= start <= it.start_max, "start", detail)
    return starts


@operation(
    "topics",
    8,
    lambda draw: {
        "topic": any_topic(draw),
        "via": draw.feature("grpc", "kafka", "kafka", *FOLLOWERS),
        "uncommitted": draw.chance(0.25),
    },
)
def consume(world: World, topic: str, via: str = "grpc", uncommitted: bool = False) -> None:
    model = get_topic(world, topic)
    count = len(model.partitions)
    if via == "amqp" and count > 1:
        return
    if via == "grpc":
        parts = (fetch_grpc(world, model.name, it, uncommitted) for it in range(count))
        seen = [record for part in parts for record in part]
    elif via == "kafka":
        seen = fetch_kafka(world, model.name, count, uncommitted)
    else:
        seen, uncommitted = follow(world, model, via), False
    starts = check_offsets(world, model)
    for number, partition in enumerate(model.partitions):
        subject = f"{model.name}/{number} over {via}"
        expected = {it.offset: it for it in partition.visible(uncommitted)}
        offsets = [it.offset for it in seen if it.partition == number]
        equal("order", subject, offsets, sorted(set(offsets)))
        extra = sorted(set(offsets) - set(expected))
        require(not extra, "unexpected", f"{subject} has the offsets {extra}")
        start = partition.start_max if via in FOLLOWERS else starts[number]
        missing = [
            offset
            for offset, record in expected.items()
            if offset >= start and offset not in offsets and not record.may_be_removed
        ]
        require(not missing, "missing", f"{subject} lacks the offsets {missing}")
        for it in seen:
            if it.partition == number:
                check_record(it, expected[it.offset], subject)


@operation("topics", 2, lambda draw: {"topic": any_topic(draw)})
def await_cleanup(world: World, topic: str) -> None:
    """Waits until retention and compaction have done what the settings require."""
    model = get_topic(world, topic)

    def is_clean() -> None:
        starts = check_offsets(world, model)
        for number, partition in enumerate(model.partitions):
            subject, due = f"{model.name}/{number}", model.start_due(partition)
            if partition.stable_end < partition.end:
                continue
            detail = f"{subject} starts at {starts[number]}, expected {due}"
            require(starts[number] >= due, "retention", detail)
            if model.must_compact:
                stored = fetch_grpc(world, model.name, number, uncommitted=True)
                obsolete = {it.offset for it in partition.obsolete()}
                left = [it.offset for it in stored if it.offset in obsolete]
                require(not left, "compaction", f"{subject} still has offsets {left}")

    world.eventually(is_clean)
    if model.spares_recent and model.has_policy("compact"):
        # No condition shows that compaction has decided to do nothing.
        time.sleep(0.5)
    consume(world, topic)


def indexed(partition: Partition, key: bytes) -> list[Record | None]:
    """Returns each record that the index may have for a key, and None for no record."""
    newest = partition.newest().get(key)
    # A lookup may or may not include the records behind an open transaction.
    records: list[Record | None] = [newest] if newest else []
    records += (
        it
        for it in partition.records
        if it.payload.key == key and it.offset >= partition.stable_end
        if not it.transaction and not it.is_aborted
    )
    if newest is None or not partition.is_certain(newest):
        records.append(None)
    return records


def lookup_results(partitions: list[Partition], key: bytes) -> list[Payload | None]:
    """Returns the results that a lookup may have: the last write to any partition."""
    indexes = [indexed(it, key) for it in partitions]
    results = [
        None if record.payload.value is None else record.payload
        for index in indexes
        for record in filter(None, index)
        if not any(all(it and record.precedes(it) for it in other) for other in indexes)
    ]
    if all(None in index for index in indexes):
        results.append(None)
    return results


@operation("topics", 4, lambda draw: {"topic": any_topic(draw)})
def look_up(world: World, topic: str) -> None:
    model = get_topic(world, topic)
    if model.settings["lookups"] == "false":
        return
    lookups = world.clients.native.lookups(model.name)
    listing = list(lookups.list())
    listed = {(it.partition, it.key): it for it in listing}
    keys = [it.key or b"" for it in listing]
    equal("lookup", "the order of keys", keys, sorted(keys))
    written = (it.payload.key for part in model.partitions for it in part.records)
    for key in sorted({*keys, *filter(None, written), b"absent"}):
        found = [("get", lookups.get(key), model.partitions)]
        for number, partition in enumerate(model.partitions):
            found.append((f"list of {number}", listed.get((number, key)), [partition]))
            if any(it.payload.key == key for it in partition.records):
                record = lookups.get(key, partition=number)
                found.append((f"get from {number}", record, [partition]))
        for how, record, partitions in found:
            allowed = lookup_results(partitions, key)
            result = None if record is None else from_native(record).payload
            detail = f"{how}: {key!r} of {model.name} is {result}, expected {allowed}"
            require(result in allowed, "lookup", detail)


@operation("topics", 1, lambda draw: {"topic": any_topic(draw)})
def where_record(world: World, topic: str) -> None:
    model = get_topic(world, topic)
    for number, partition in enumerate(model.partitions):
        for record in list(filter(partition.is_certain, partition.visible()))[-2:]:
            position = kontiki.RecordPosition(model.name, number, record.offset)
            found = world.clients.native.where(position).records
            equal("where", f"{position} stored", [it.stored for it in found], [True])
