"""Units of work, which write to a topic, a queue and a stream together."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import events
import faults
import offsets
import queue_writers
import topic_readers
import topic_writers
from checks import refused, require
from clients import TIMEOUT_S, Clients
from cluster import NODES
from plan import Arguments, Draw, operation
from values import Item
from world import World

import kontiki

# Gives the copies of an item in different targets different ids.
MESSAGE_IDS, EVENT_IDS = 100_000, 200_000


def draw_unit(draw: Draw) -> Arguments:
    arguments: Arguments = {"items": draw.items()}
    for area, name, target in (
        ("topics", "topic", topic_writers.any_topic(draw)),
        ("queues", "queue", queue_writers.any_queue(draw)),
        ("queues", "acknowledge", queue_writers.any_queue(draw)),
        ("events", "stream", events.any_stream(draw)),
    ):
        if area in draw.areas and draw.chance(0.75):
            arguments[name] = target
    if "topic" in arguments and draw.chance(0.4, "unit-offsets"):
        arguments["unread"] = draw.one(0, 1)
    arguments["mode"] = draw.weighted(
        {"commit": 4, "repeat": 1, "conflict": 1, "prepare": 1, "prepare-abort": 0.5}
    )
    if "prepare" in arguments["mode"] and "faults" in draw.areas and draw.chance(0.3):
        arguments["between"] = draw.feature("restart", "back_up_and_restore")
    return arguments


@operation("units", 5, draw_unit)
def unit(
    world: World,
    items: list[Item],
    mode: str = "commit",
    topic: str | None = None,
    queue: str | None = None,
    acknowledge: str | None = None,
    stream: str | None = None,
    unread: int | None = None,
    between: str | None = None,
) -> None:
    """Commits a unit. `between` is a fault between its preparation and its decision."""
    work, is_prepared = world.clients.native.unit(timeout=TIMEOUT_S), "prepare" in mode
    records, messages, payloads, held = [], [], [], []
    if topic:
        log = topic_writers.get_topic(world, topic)
        for it in topic_writers.payloads_for(log, items):
            # A decision reports no positions, so the test chooses the partitions.
            number = it.id % len(log.partitions)
            chosen = number if is_prepared else topic_writers.partition_of(log, it)
            work.produce(log.name, it.value, key=it.key, headers=it.headers, partition=chosen)
            records.append((it, number))
        consumed = {} if unread is None else offsets.consumed(log, unread)
        for number, offset in consumed.items():
            expected = log.partitions[number].committed
            work.commit_offset(log.name, log.name, number, offset, expected=expected)
    if queue and not (target := queue_writers.get_queue(world, queue)).is_limited:
        size = int(target.settings["message_bytes_max"])
        for number, kind, key in items:
            item = number + MESSAGE_IDS, kind, key
            messages.append(queue_writers.message_for(item, size, "grpc"))
            work.send(target.name, queue_writers.outgoing(messages[-1]))
    if acknowledge:
        source = queue_writers.get_queue(world, acknowledge)
        held = source.having("leased")[:1]
        for message in held:
            work.acknowledge(message.lease)
    if stream and not is_prepared:
        store = events.get_store(world)
        if not (model := store.streams[stream]).is_tombstoned:
            copies = [(number + EVENT_IDS, kind, key) for number, kind, key in items]
            payloads = events.payloads_for(store, stream, copies)
            expect = "wrong" if mode == "conflict" else "current"
            condition = {stream: events.condition(model, expect)}
            work.append(events.new_events(payloads, None), expect=condition)
    if not len(work):
        return
    key_name = f"{world.prefix}{items[0][0]}"
    if mode != "commit":
        work.key(key_name)
    if payloads and mode == "conflict":
        with refused("a wrong revision", kontiki.AppendConflictError):
            work.commit()
        return
    if not is_prepared:
        outcome = work.commit()
        require(not outcome.duplicate, "unit", "a new unit is reported as a duplicate")
        if mode == "repeat":
            require(work.commit().duplicate, "unit", "a key was committed twice")
            other = world.clients.native.unit(timeout=TIMEOUT_S).key(key_name)
            with refused("the key of other work", kontiki.ConflictError):
                other.publish("", f"{world.prefix}elsewhere", b"").commit()
        positions = zip(records, outcome.records, strict=True)
        written = [(it, at.partition, at.offset) for (it, _), at in positions]
    elif decide(world, work, mode == "prepare", between):
        written = []
        for it, number in records:
            earlier = sum(other == number for _, other, _ in written)
            written.append((it, number, log.partitions[number].end + earlier))
    else:
        return
    if topic:
        topic_writers.record_written(log, written)
        for number, offset in consumed.items():
            log.partitions[number].committed = offset
    for message in messages:
        target.send(message, target.identity(message, ""))
    for message in held:
        source.settle(message, "acknowledge")
    if stream and payloads:
        store.append(stream, payloads, None)


def decide(world: World, work: kontiki.Unit, commit: bool, between: str | None) -> bool:
    prepared = work.prepare()
    if between == "restart":
        faults.restart(world, list(NODES), graceful=False)
    elif between:
        faults.back_up_and_restore(world)
    # Nothing of the unit is visible yet.
    world.settle()
    world.clients.native.decide(prepared.transaction_id, commit=commit)
    return commit


@operation(
    "units topics events",
    1.5,
    lambda draw: {
        "topic": topic_writers.any_topic(draw),
        "stream": events.any_stream(draw),
        "first": draw.item(),
        "second": draw.item(),
        "node": draw.one(*NODES),
        "is_slow": draw.chance(0.7, "slow-node"),
    },
)
def dependent_units(
    world: World,
    topic: str,
    stream: str,
    first: Item,
    second: Item,
    node: int,
    is_slow: bool,
) -> None:
    """Commits a unit as soon as another's event is visible, so its record follows.

    The first unit goes through `node`, which may be slow.
    """
    log, store = topic_writers.get_topic(world, topic), events.get_store(world)
    model = store.streams[stream]
    if model.is_tombstoned:
        return
    records = topic_writers.payloads_for(log, [first, second])
    with (
        contextlib.closing(Clients(world.cluster, node)) as one,
        contextlib.closing(Clients(world.cluster, node % len(NODES) + 1)) as other,
        ThreadPoolExecutor(1) as pool,
    ):
        works = []
        for client, it in zip((one.native, other.native), records, strict=True):
            item = it.id + EVENT_IDS, "tiny", None
            payloads = events.payloads_for(store, stream, [item])
            condition = {stream: events.condition(model, "current")}
            work = client.unit(timeout=TIMEOUT_S).append(
                events.new_events(payloads, None), expect=condition
            )
            work.produce(log.name, it.value, key=it.key, headers=it.headers, partition=0)
            works.append(work)
            client.events().head()  # Connects before the node is slow.
            store.append(stream, payloads, None)
        with world.cluster.slowing(node) if is_slow else contextlib.nullcontext():
            pending = pool.submit(works[0].commit)
            reader = other.native.events()
            while not pending.done() and reader.head() < store.head - 1:
                pass  # Any pause would let the first unit finish.
            try:
                works[1].commit()
            finally:
                pending.result()
    end = log.partitions[0].end
    written = [(it, 0, end + index) for index, it in enumerate(records)]
    topic_writers.record_written(log, written)
    world.settle()
    topic_readers.consume(world, topic, uncommitted=True)
