"""Operations on the event store, over gRPC and KurrentDB's protocol."""

import contextlib
import uuid
from collections.abc import Iterator
from typing import Any

import kurrentdbclient
import settings
import values
from checks import equal, refused, require
from event_model import STORE, Event, Store, Stream, event_type
from kurrentdbclient import StreamState
from kurrentdbclient import exceptions as kurrent_errors
from plan import Arguments, Draw, operation
from settings import Settings
from topic_readers import fetch_kafka
from values import Item, Payload
from world import World

import kontiki
from kontiki.cqrs import ReadModel
from kontiki.v1 import topics_pb2

OVERHEAD_BYTES = 1024
CONFLICTS = (kontiki.AppendConflictError, kurrent_errors.WrongCurrentVersionError)
TOMBSTONED = (kontiki.StreamTombstonedError, kurrent_errors.StreamIsDeletedError)
# A store accepts only their defaults.
FIXED = ("cleanup_policy", "compression", "durability", "lookups", "timestamp_type")
# The revision and position of an event, and its content.
Seen = tuple[int, int, Payload]


def any_stream(draw: Draw) -> str:
    return draw.one("s0", "s0", "s1", "s2")


def any_protocol(draw: Draw) -> str:
    return draw.feature("grpc", "kurrentdb")


def get_store(world: World) -> Store:
    if world.store is None:
        world.clients.native.events().create()
        world.store = Store(int(settings.MESSAGE_BYTES_MAX[0]), skipped_to=skipped_to(world))
    return world.store


def skipped_to(world: World) -> int:
    """Returns the position before the first one of a new store. It depends on a restore's time."""
    native, name = world.clients.native, world.prefix + "empty-store"
    native.events(name).create()
    position = native.events(name).append(kontiki.NewEvent("first", "Noted")).position
    native.delete_topic(name)
    return position - 1


def follow_restore(world: World, position_max: int) -> None:
    """Requires that new events follow every position that any earlier cluster has issued."""
    skipped = skipped_to(world)
    detail = f"positions continue after {skipped}, but {position_max} was issued before the restore"
    require(position_max <= skipped < 2**53, "position", detail)
    if world.store:
        world.store.skipped_to = skipped


def check_resumes(world: World, kept: int) -> None:
    """Requires that a read model with this position from before a restore gets a new event."""
    store, native = get_store(world), world.clients.native.events()
    appended = native.append(kontiki.NewEvent("after-restore", "Noted")).position
    equal("position", "the first position after a restore", appended, store.next_position)
    found = [it.position for it in native.read(start=kept + 1) if it.position > store.head]
    equal("position", f"the new events after position {kept}", found, [appended])


def read_model(world: World) -> ReadModel:
    return ReadModel(world.clients.native, world.prefix + "model")


@operation("events", 0.2, lambda draw: {})
def delete_store(world: World) -> None:
    if world.store is None:
        return
    for name, stream in world.store.streams.items():
        if stream.subscribed is not None:
            world.clients.kurrentdb.delete_subscription(world.prefix, name)
    if world.has_read_model:
        read_model(world).delete()
        world.has_read_model = False
    world.detach(STORE)
    world.clients.native.delete_topic(STORE)
    world.store = None


def draw_store_settings(draw: Draw) -> Arguments:
    table = {name: settings.TOPIC[name] for name in (*FIXED, "message_bytes_max")}
    return {"changes": settings.draw_settings(draw, table, [])}


@operation("events", 0.7, draw_store_settings)
def alter_store(world: World, changes: Settings) -> None:
    store, defaults = get_store(world), settings.defaults(settings.TOPIC)
    for name, value in changes.items():
        if (name, value) in (("cleanup_policy", "none"), ("compression", "none")):
            continue  # They have no effect on a store, and the docs leave them open.
        request = topics_pb2.AlterTopicRequest(topic=STORE, set={name: value})
        with contextlib.ExitStack() as expecting:
            if name in FIXED and value != defaults[name]:
                expecting.enter_context(refused(name, kontiki.InvalidError))
            response = topics_pb2.AlterTopicResponse
            world.clients.call("Topics/AlterTopic", request, response)
    store.bytes_max = int(changes.get("message_bytes_max", store.bytes_max))


def payloads_for(store: Store, stream: str, items: list[Item]) -> list[Payload]:
    built = (values.payload(it, store.bytes_max - OVERHEAD_BYTES) for it in items)
    return [Payload(it.id, stream.encode(), it.value or b"") for it in built]


def new_events(payloads: list[Payload], tag: str | None) -> list[kontiki.NewEvent]:
    return [
        kontiki.NewEvent(
            (it.key or b"").decode(),
            event_type(it),
            it.value or b"",
            id=it.uuid,
            content_type="application/octet-stream",
            tags=[tag] if tag else [],
        )
        for it in payloads
    ]


def condition(stream: Stream, expect: str) -> kontiki.Expected:
    if expect == "any":
        return "any"
    if expect == "wrong":
        return kontiki.Revision(len(stream.events) + 1)
    return kontiki.Revision(len(stream.events) - 1) if stream.exists else "no-stream"


def append_kurrentdb(
    world: World, name: str, payloads: list[Payload], expected: kontiki.Expected
) -> int:
    events = [
        kurrentdbclient.NewEvent(
            event_type(it),
            it.value or b"",
            content_type="application/octet-stream",
            id=uuid.UUID(it.uuid),
        )
        for it in payloads
    ]
    version: int | StreamState = StreamState.ANY
    if isinstance(expected, kontiki.Revision):
        version = expected.revision
    elif expected == "no-stream":
        version = StreamState.NO_STREAM
    client = world.clients.kurrentdb
    return client.append_to_stream(name, events=events, current_version=version)


def draw_append(draw: Draw) -> Arguments:
    via = any_protocol(draw)
    return {
        "stream": any_stream(draw),
        "items": draw.items(),
        "via": via,
        "expect": draw.one("any", "current", "current", "current", "wrong"),
        "tag": draw.one(None, "red", "blue") if via == "grpc" else None,
        "repeat": draw.chance(0.2),
        "watch": any_protocol(draw) if draw.chance(0.3, "live-subscribers") else None,
    }


@operation("events", 10, draw_append)
def append(
    world: World,
    stream: str,
    items: list[Item],
    via: str = "grpc",
    expect: str = "any",
    tag: str | None = None,
    repeat: bool = False,
    watch: str | None = None,
) -> None:
    """Appends events, optionally twice, and optionally while a subscriber is live."""
    store = get_store(world)
    model, payloads = store.streams[stream], payloads_for(store, stream, items)
    expected = condition(model, expect)

    def write() -> int:
        if via == "kurrentdb":
            return append_kurrentdb(world, stream, payloads, expected)
        events, native = new_events(payloads, tag), world.clients.native.events()
        return native.append(events, expect={stream: expected}).position

    if model.is_tombstoned or expect == "wrong":
        with refused("the stream's state", *CONFLICTS, *TOMBSTONED):
            write()
        return
    with subscribe(world, stream, watch) as live:
        store.append(stream, payloads, tag)
        for _ in range(1 + repeat):
            equal("position", f"the position of {payloads[-1]}", write(), store.head)
        seen = []
        for it in live:
            seen.append(it)
            if it[1] >= store.head:
                break
    appended = store.events[-len(payloads) :] if watch else []
    compare("live", f"a subscriber of {stream} over {watch}", seen, appended)


@contextlib.contextmanager
def subscribe(world: World, stream: str, via: str | None) -> Iterator[Iterator[Seen]]:
    """Yields the events after the end of a stream, once the subscription is live."""
    if via is None:
        yield iter(())
    elif via == "grpc":
        with world.clients.native.events().subscribe(stream, start=None) as native:

            def poll() -> Iterator[Seen]:
                # An empty response can also be a mere change of the cursor.
                for _ in range(3):
                    while events := native.poll():
                        yield from map(from_native, events)

            yield poll()
    else:
        with world.clients.kurrentdb.subscribe_to_stream(
            stream, from_end=True, include_caught_up=True, timeout=world.patience_s
        ) as kurrent:
            first = next(kurrent)
            require(isinstance(first, kurrentdbclient.CaughtUp), "live", f"got {first}")
            yield map(from_kurrentdb, kurrent)


def from_native(it: kontiki.Event) -> Seen:
    payload = Payload(uuid.UUID(it.id).int, it.stream.encode(), it.data)
    return it.revision, it.position, payload


def from_kurrentdb(it: Any) -> Seen:
    payload = Payload(it.id.int, it.stream_name.encode(), it.data)
    return it.stream_position, it.commit_position, payload


def compare(check: str, subject: str, seen: list[Seen], events: list[Event]) -> None:
    positions = [position for _, position, _ in seen]
    equal(check, f"{subject}: positions", positions, [it.position for it in events])
    for actual, it in zip(seen, events, strict=True):
        equal("content", subject, actual, (it.revision, it.position, it.payload))


def without_missed(events: list[Event], seen: list[Seen]) -> list[Event]:
    """Omits the hidden events that a reader has not returned."""
    positions = {position for _, position, _ in seen}
    return [it for it in events if not it.is_hidden or it.position in positions]


@operation(
    "events",
    2.5,
    lambda draw: {
        "stream": any_stream(draw),
        "changes": settings.draw_settings(draw, settings.STREAM, []),
    },
)
def alter_stream(world: World, stream: str, changes: Settings) -> None:
    store, native = get_store(world), world.clients.native.events()
    model = store.streams[stream]
    if model.is_tombstoned or not changes:
        return
    limits: dict[str, Any] = {}
    if "max-age" in changes:
        limits["age_max"] = int(changes["max-age"]) / 1000
    if "max-count" in changes:
        count = int(changes["max-count"])
        model.count_max = limits["count_max"] = count
    if "truncate-before" in changes:
        before = min(int(changes["truncate-before"]), len(model.events))
        limits["truncate_before"] = before
        model.hide_before(before)
    model.apply_limit()
    native.alter_stream(stream, **limits)
    if len(model.visible) < len(model.events) - model.first_allowed:
        # Only the store knows how far its cleanup got.
        stored = (it.revision for it in native.read(stream))
        model.reveal(min(stored, default=len(model.events)))
        read_stream(world, stream)
    # A request that changes nothing may take no position.
    head = native.head()
    require(head in (store.head, store.next_position), "position", f"{head} follows {store.head}")
    store.head = head


@operation(
    "events",
    1.2,
    lambda draw: {
        "stream": any_stream(draw),
        "tombstone": draw.chance(0.2, "stream-tombstones"),
        "via": any_protocol(draw),
    },
)
def delete_stream(world: World, stream: str, tombstone: bool, via: str) -> None:
    store = get_store(world)
    model = store.streams[stream]
    if not model.exists:
        return
    if via == "grpc":
        expected = condition(model, "current")
        native = world.clients.native.events()
        native.delete_stream(stream, expect=expected, tombstone=tombstone)
    else:
        client = world.clients.kurrentdb
        delete = client.tombstone_stream if tombstone else client.delete_stream
        delete(stream, current_version=len(model.events) - 1)
    store.head = store.next_position
    model.hide_before(len(model.events))
    model.is_deleted, model.is_tombstoned = True, tombstone


@operation(
    "events",
    5,
    lambda draw: {
        "stream": any_stream(draw),
        "via": any_protocol(draw),
        "backward": draw.chance(0.3),
    },
)
def read_stream(world: World, stream: str, via: str = "grpc", backward: bool = False) -> None:
    model = get_store(world).streams[stream]

    def read() -> list[Seen]:
        if via == "grpc":
            events = world.clients.native.events().read(stream, backward=backward)
            return list(map(from_native, events))
        try:
            found = world.clients.kurrentdb.get_stream(stream, backwards=backward)
        except kurrent_errors.NotFoundError:
            require(not model.exists, "stream", f"{stream} is not found")
            return []
        return list(map(from_kurrentdb, found))

    if model.is_tombstoned:
        with refused("a tombstone", *TOMBSTONED):
            read()
    else:
        expected = model.visible[:: -1 if backward else 1]
        compare("stream", f"{stream} over {via}", read(), expected)


@operation("events", 3, lambda draw: {"via": draw.feature("grpc", "kurrentdb", "kafka")})
def read_store(world: World, via: str = "grpc") -> None:
    store, native = get_store(world), world.clients.native.events()
    if via == "grpc":
        seen = list(map(from_native, native.read()))
    elif via == "kurrentdb":
        seen = list(map(from_kurrentdb, world.clients.kurrentdb.read_all()))
    else:
        seen = [
            (int(it.headers["kontiki.event.revision"]), it.offset + 1, it.payload)
            for it in fetch_kafka(world, STORE, 1, uncommitted=False)
            if not it.headers["kontiki.event.type"].startswith(b"$")
        ]
    # Hidden events stay in these reads until the cleanup.
    compare("store", f"the store over {via}", seen, without_missed(store.events, seen))
    for tag in ("red", "blue"):
        tagged = [it for it in store.events if it.tag == tag and not it.is_hidden]
        seen = list(map(from_native, native.read(tags=kontiki.Tagged(tag))))
        compare("tags", f"the tag {tag}", seen, tagged)


def draw_persistent(draw: Draw) -> Arguments:
    draw.feature("kurrentdb")
    return {
        "stream": any_stream(draw),
        "last": (draw.item()[0], "tiny", None),
        "strategy": draw.one("DispatchToSingle", "RoundRobin", "Pinned"),
    }


@operation("events", 1.5, draw_persistent)
def read_persistent(world: World, stream: str, last: Item, strategy: Any) -> None:
    """Consumes a persistent subscription up to a new event, which marks the end."""
    model, client = get_store(world).streams[stream], world.clients.kurrentdb
    if model.is_tombstoned:
        return
    if model.subscribed is None:
        client.create_subscription_to_stream(world.prefix, stream, consumer_strategy=strategy)
        model.subscribed = 0
    append(world, stream, [last])
    seen: list[Seen] = []
    with client.read_subscription_to_stream(
        world.prefix, stream, timeout=world.patience_s, max_ack_delay=0.01
    ) as subscription:
        for event in subscription:
            seen.append(from_kurrentdb(event))
            subscription.ack(event)
            if event.id.int == last[0]:
                break
        world.eventually(lambda: check_acknowledged(world, stream))
    unread = [it for it in model.events[model.subscribed :] if not it.is_hidden]
    model.subscribed = len(model.events)
    delivered = {position for _, position, _ in seen}
    unread = [it for it in unread if not it.is_revealed or it.position in delivered]
    subject = f"the persistent subscription of {stream}"
    compare("persistent", subject, seen, unread)


def check_acknowledged(world: World, stream: str) -> None:
    info = world.clients.kurrentdb.get_subscription_info(world.prefix, stream)
    in_flight = info.total_in_flight_messages
    equal("acknowledged", f"the number of unsettled events of {stream}", in_flight, 0)
