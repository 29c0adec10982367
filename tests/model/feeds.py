"""Feeds, which copy the records of a topic or the events of the store to a queue."""

from collections.abc import Iterator

import values
from checks import require
from event_model import STORE
from events import get_store
from plan import Arguments, Draw, operation
from queue_model import Message
from queue_writers import any_queue, apply_settings, get_queue
from topic_writers import any_topic, get_topic
from values import Payload
from world import Feed, World

from kontiki.v1 import feeds_pb2

# Above the largest record, which would otherwise pause the feed.
QUEUE_BYTES_MAX = 3 << 20


def draw_feed(draw: Draw) -> Arguments:
    sources = {"topics": any_topic(draw), "events": STORE}
    present = [source for area, source in sources.items() if area in draw.areas]
    source = draw.one(*present) if present else None
    return {"feed": draw.one("f0", "f1"), "source": source, "queue": any_queue(draw)}


@operation("queues feeds", 1, draw_feed, initial=1)
def create_feed(world: World, feed: str, source: str | None, queue: str) -> None:
    """Creates a feed from the earliest record, after deleting one of that name."""
    target = get_queue(world, queue)
    if feed in world.feeds:
        world.clients.native.delete_feed(world.feeds.pop(feed).name)
    is_copied = any((it.source, it.queue) == (source, queue) for it in world.feeds.values())
    if source is None or target.is_limited or is_copied:
        return
    if source == STORE:
        get_store(world)
    pattern = STORE if source == STORE else get_topic(world, source).name
    apply_settings(world, target, {"message_bytes_max": str(QUEUE_BYTES_MAX)})
    partitions = [] if source == STORE else world.topics[source].partitions
    starts = {number: it.start_max for number, it in enumerate(partitions)}
    world.feeds[feed] = Feed(world.prefix + feed, source, queue, starts=starts)
    world.clients.native.create_feed(world.prefix + feed, pattern, target.name)


def copies(world: World, source: str) -> Iterator[tuple[int, int, Message, bool]]:
    """Yields each readable record's partition, offset and message, and whether it may expire."""
    if source == STORE:
        for event in get_store(world).events:
            is_optional = event.is_hidden or event.is_revealed
            message = Message(event.payload, None, is_optional=is_optional)
            yield 0, event.position - 1, message, False
        return
    for number, partition in enumerate(world.topics[source].partitions):
        for record in partition.visible():
            it = record.payload
            message = Message(
                Payload(it.id, it.key, it.value or b""),
                it.headers[values.KEY_HEADER],
                is_optional=not partition.is_certain(record),
            )
            yield number, record.offset, message, message.is_optional and not record.may_be_removed


def await_feed(world: World, feed: Feed) -> None:
    """Adds the new records to the model of the queue, and waits for their copies."""
    queue, due = world.queues[feed.queue], {}
    for number, offset, message, may_expire in copies(world, feed.source):
        if offset >= feed.offsets.get(number, 0):
            message.source = f"feed {feed.name} {number}"
            if queue.has("fifo") and message.payload.key:
                message.group = message.payload.key.decode()
            queue.messages.append(message)
            due[number] = offset + 1
            if may_expire and offset >= feed.starts.get(number, 0):
                feed.at_risk.append((number, message))
    feed.offsets |= due

    def has_copied() -> None:
        partitions = world.clients.native.describe_feed(feed.name).partitions
        reached = {it.partition: it.offset for it in partitions}
        is_done = all(reached.get(number, 0) >= it for number, it in due.items())
        require(is_done, "feed", f"{feed.name} is at {partitions}, expected {due}")

    if due:
        world.eventually(has_copied)


def check_balance(world: World, feed: Feed) -> None:
    """After its queue was compared, checks that the feed has counted the missing records."""
    feed.missed.update(number for number, message in feed.at_risk if message.id is None)
    feed.at_risk.clear()
    if feed.source not in world.topics:
        return
    partitions = world.topics[feed.source].partitions

    def has_counted() -> None:
        request = feeds_pb2.DescribeFeedRequest(subscription=feed.name)
        found = world.clients.call("Feeds/DescribeFeed", request, feeds_pb2.DescribeFeedResponse)
        for it in found.partitions:
            # The count includes markers, and records that expired while they were being copied.
            least, most = feed.missed[it.partition], partitions[it.partition].start_max
            detail = f"{feed.name} has missed {it.missed} in {it.partition}, not {least} to {most}"
            require(least <= it.missed <= most, "balance", detail)

    world.eventually(has_counted)
