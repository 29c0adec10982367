"""Units of work, which write to a topic, a queue and a stream together."""

from concurrent.futures import ThreadPoolExecutor

import events
import faults
import kontiki
import queue_writers
import topic_writers
from checks import equal, refused, require
from cluster import NODES
from plan import Arguments, Draw, operation
from values import Item
from world import World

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
    between: str | None = None,
) -> None:
    """Commits a unit. `between` is a fault between its preparation and its decision."""
    work, is_prepared = world.clients.native.unit(), "prepare" in mode
    records, messages, payloads, held = [], [], [], []
    if topic:
        log = topic_writers.get_topic(world, topic)
        for it in topic_writers.payloads_for(log, items):
            # A decision reports no positions, so the test chooses the partitions.
            number = it.id % len(log.partitions)
            chosen = number if is_prepared else topic_writers.partition_of(log, it)
            work.produce(
                log.name, it.value, key=it.key, headers=it.headers, partition=chosen
            )
            records.append((it, number))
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
    if mode != "commit":
        work.key(f"{world.prefix}{items[0][0]}")
    if payloads and mode == "conflict":
        with refused("a wrong revision", kontiki.AppendConflictError):
            work.commit()
        return
    if not is_prepared:
        outcome = work.commit()
        require(not outcome.duplicate, "unit", "a new unit is reported as a duplicate")
        if mode == "repeat":
            require(work.commit().duplicate, "unit", "a key was committed twice")
        positions = zip(records, outcome.records, strict=True)
        written = [(it, at.partition, at.offset) for (it, _), at in positions]
    elif decide(world, work, mode == "prepare", between):
        written = []
        for it, number in records:
            earlier = sum(other == number for _, other, _ in written)
            written.append((it, number, log.partitions[number].end + earlier))
            log.is_hashed &= len(log.partitions) == 1
    else:
        return
    if topic:
        topic_writers.record_written(log, written)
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
    },
)
def dependent_units(
    world: World, topic: str, stream: str, first: Item, second: Item, node: int
) -> None:
    """Commits a unit as soon as another's event is visible, so its record follows."""
    log, store = topic_writers.get_topic(world, topic), events.get_store(world)
    model = store.streams[stream]
    if model.is_tombstoned:
        return
    records = topic_writers.payloads_for(log, [first, second])
    log.is_hashed &= len(log.partitions) == 1
    with (
        kontiki.Client(world.cluster.addresses("client", node)) as other,
        ThreadPoolExecutor(1) as pool,
    ):
        works = []
        for client, it in zip((other, world.clients.native), records, strict=True):
            item = it.id + EVENT_IDS, "tiny", None
            payloads = events.payloads_for(store, stream, [item])
            condition = {stream: events.condition(model, "current")}
            work = client.unit().append(
                events.new_events(payloads, None), expect=condition
            )
            work.produce(
                log.name, it.value, key=it.key, headers=it.headers, partition=0
            )
            works.append(work)
            store.append(stream, payloads, None)
        pending = pool.submit(works[0].commit)
        reader = world.clients.native.events()
        while not pending.done() and reader.head() < store.head - 1:
            pass  # Any pause would let the first unit finish.
        try:
            last = works[1].commit()
        finally:
            earlier = pending.result()
    offsets = [earlier.records[0].offset, last.records[0].offset]
    equal("unit order", "the offsets of dependent units", offsets, sorted(offsets))
    written = [(it, 0, offset) for it, offset in zip(records, offsets, strict=True)]
    topic_writers.record_written(log, written)
