"""Checks the KurrentDB gateway with the official Python client.

The argument lists the KurrentDB addresses of a cluster. KONTIKI_BIN is the command
line, and KONTIKI_BOOTSTRAP has the cluster's native addresses.
"""

import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
import uuid
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from kurrentdbclient import (
    CaughtUp,
    Checkpoint,
    KurrentDBClient,
    NewEvent,
    NewEvents,
    NewRecord,
    RecordedEvent,
    StreamState,
    StreamStateCheck,
    exceptions,
)

NODES = sys.argv[1].split(",")
ANY, NO_STREAM, EXISTS = StreamState.ANY, StreamState.NO_STREAM, StreamState.EXISTS
# Only ends a check that hangs.
TIMEOUT_S = 60


def connect(addresses: str) -> KurrentDBClient:
    return KurrentDBClient(f"kurrentdb://{addresses}?Tls=false")


client = connect(NODES[-1])


def unique() -> str:
    return uuid.uuid4().hex


def event(event_type: str = "Paid", data: bytes = b"{}") -> NewEvent:
    return NewEvent(type=event_type, data=data)


def append(stream: str, expected: int | StreamState, *events: NewEvent) -> int:
    return client.append_to_stream(stream, current_version=expected, events=events)


def ids(events: Iterable[NewEvent | RecordedEvent]) -> list[uuid.UUID]:
    return [each.id for each in events]


def revisions(stream: str) -> list[int]:
    return [each.stream_position for each in client.get_stream(stream)]


def kontiki(*arguments: str, data: str = "") -> str:
    command = [os.environ["KONTIKI_BIN"], *arguments]
    return subprocess.check_output(command, input=data, text=True, timeout=TIMEOUT_S)


@contextmanager
def raises(error: type[Exception], text: str = "") -> Iterator[None]:
    try:
        yield
    except error as raised:
        assert text in str(raised), raised
    else:
        raise AssertionError(f"expected {error.__name__}")


def check_appends_and_reads() -> None:
    stream, events = unique(), [event(), event(), event()]
    with raises(exceptions.NotFoundError):
        client.get_stream(stream)
    with raises(exceptions.WrongCurrentVersionError, "does not exist"):
        append(stream, EXISTS, event())
    first = client.append_event(stream, current_version=NO_STREAM, event=events[0])
    last = append(stream, 0, *events[1:])
    with raises(exceptions.WrongCurrentVersionError, "is 2"):
        client.append_event(stream, current_version=1, event=event())
    assert ids(client.get_stream(stream)) == ids(events)
    backward = client.get_stream(stream, stream_position=1, backwards=True)
    assert ids(backward) == ids(events[1::-1])
    assert ids(client.read_all(commit_position=first, limit=1)) == ids(events[:1])
    before = client.read_all(commit_position=last, backwards=True, limit=1)
    assert ids(before) == ids(events[1:2])


def check_reads_of_several_pages() -> None:
    stream, events = unique(), [event() for _ in range(1_200)]
    append(stream, NO_STREAM, *events)
    assert ids(client.get_stream(stream)) == ids(events)
    newest = client.get_stream(stream, backwards=True, limit=1_100)
    assert ids(newest) == ids(events[:99:-1])


def check_repeated_ids() -> None:
    stream, one, two = unique(), event(), event()
    position = append(stream, NO_STREAM, one, two)
    assert append(stream, NO_STREAM, one, two) == position
    assert append(stream, 0, two) == append(stream, ANY, two) == position
    for expected in (0, ANY):
        with raises(exceptions.WrongCurrentVersionError):
            append(stream, expected, two, event())
    assert revisions(stream) == [0, 1]
    # At the current revision, or after a new first event, ids do not matter.
    append(stream, 1, two)
    append(stream, ANY, event(), one)
    assert revisions(stream) == [0, 1, 2, 3, 4]


def check_deletion_and_metadata() -> None:
    stream, revived = unique(), event()
    with raises(exceptions.NotFoundError):
        client.delete_stream(stream, current_version=ANY)
    append(stream, NO_STREAM, event(), event())
    client.delete_stream(stream, current_version=1)
    with raises(exceptions.NotFoundError):
        client.get_stream(stream)
    assert client.get_stream_metadata(stream)[0] == {"$tb": 2**63 - 1}
    assert append(stream, NO_STREAM, revived) == append(stream, NO_STREAM, revived)
    metadata, version = client.get_stream_metadata(stream)
    metadata["owner"] = "ann"
    client.set_stream_metadata(stream, metadata=metadata, current_version=version)
    assert revisions(stream) == [2], "changed metadata does not delete the stream again"
    client.tombstone_stream(stream, current_version=2)
    with raises(exceptions.StreamIsDeletedError):
        client.get_stream(stream)
    with raises(exceptions.StreamIsDeletedError):
        append(stream, ANY, event())


def check_a_stream_with_only_metadata_is_deleted() -> None:
    stream = unique()
    client.set_stream_metadata(stream, metadata={"owner": "ann"})
    client.delete_stream(stream, current_version=NO_STREAM)
    assert client.get_stream_metadata(stream)[0]["$tb"] == 2**63 - 1


def check_subscriptions() -> None:
    stream, events = unique(), [event(), event(), event()]
    start = append(stream, NO_STREAM, events[0])
    append(stream, 0, events[1])
    with client.subscribe_to_stream(
        stream, stream_position=0, include_caught_up=True, timeout=TIMEOUT_S
    ) as subscription:
        assert next(subscription).id == events[1].id
        assert isinstance(next(subscription), CaughtUp)
        last = append(stream, 1, events[2])
        assert next(subscription).id == events[2].id
    with client.subscribe_to_all(
        commit_position=start,
        filter_include=[unique()],
        include_checkpoints=True,
        timeout=TIMEOUT_S,
    ) as subscription:
        checkpoint = next(subscription)
        assert isinstance(checkpoint, Checkpoint) and checkpoint.commit_position == last


def check_links_and_indexes() -> None:
    category, links, target = unique(), unique(), event(unique())
    append(f"{category}-1", NO_STREAM, target)
    append(f"{category}s-1", NO_STREAM, event())
    append(links, NO_STREAM, event("$>", f"0@{category}-1".encode()))
    (resolved,) = client.get_stream(links, resolve_links=True)
    assert resolved.id == target.id
    assert resolved.link and resolved.link.stream_name == links
    assert ids(client.read_index(f"ce-{category}")) == [target.id]
    assert ids(client.read_index(f"et-{target.type}")) == [target.id]


def check_category_and_type_streams() -> None:
    client.enable_projection("$by_category")
    client.set_stream_metadata(f"$ce-{unique()}", metadata={"$maxAge": 60})
    category, first, second = unique(), event(unique()), event()
    stream = f"$ce-{category}"
    with raises(exceptions.NotFoundError):
        client.get_stream(stream)
    position = append(f"{category}-1", NO_STREAM, first)
    append(f"{category}s-1", NO_STREAM, event())
    (link,) = client.get_stream(stream)
    assert (link.type, link.stream_position) == ("$>", position)
    assert link.data.decode() == f"0@{category}-1"
    assert ids(client.get_stream(f"$et-{first.type}", resolve_links=True)) == [first.id]
    with client.subscribe_to_stream(
        stream, stream_position=position, resolve_links=True, timeout=TIMEOUT_S
    ) as subscription:
        append(f"{category}-2", NO_STREAM, second)
        assert next(subscription).id == second.id
    newest_first = client.get_stream(stream, backwards=True, resolve_links=True)
    assert ids(newest_first) == [second.id, first.id]


def check_read_rules_are_refused_without_authentication() -> None:
    stream, rules = unique(), {"$acl": {"$w": "ann"}}
    client.set_stream_metadata(stream, metadata=rules)
    with raises(exceptions.KurrentDBClientError, "restricting reads"):
        client.set_stream_metadata(stream, metadata={"$acl": {"$r": "ann"}})
    assert client.get_stream_metadata(stream)[0] == rules


def check_appends_over_http() -> None:
    stream, data = unique(), b'{"total": 1.10}'
    headers = {
        "Content-Type": "application/json",
        "ES-EventType": "Paid",
        "ES-ExpectedVersion": "-1",
    }
    request = urllib.request.Request(f"http://{NODES[0]}/streams/{stream}", data, headers)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(request, timeout=TIMEOUT_S) as response:
        assert response.status == 201
    with raises(urllib.error.HTTPError, "400: Wrong expected EventNumber"):
        opener.open(request, timeout=TIMEOUT_S)
    assert [(each.type, each.data) for each in client.get_stream(stream)] == [("Paid", data)]


def check_appends_to_several_streams() -> None:
    one, two = unique(), unique()
    client.multi_append_to_stream(
        [NewEvents(one, [event()], NO_STREAM), NewEvents(two, [event()], ANY)]
    )
    with raises(exceptions.WrongCurrentVersionError):
        client.multi_append_to_stream([NewEvents(one, [event()], 0), NewEvents(two, [event()], 5)])
    record = NewRecord(one, "Paid", b"{}", metadata=b'{"user": "ann"}')
    with raises(exceptions.ConsistencyChecksFailedError):
        client.append_records(record, StreamStateCheck(two, NO_STREAM))
    client.append_records(record, StreamStateCheck(two, 0))
    assert (revisions(one), revisions(two)) == ([0, 1], [0])
    assert json.loads(client.get_stream(one)[1].metadata)["user"] == "ann"


def check_native_clients_share_the_store() -> None:
    stream, written = unique(), event(data=b'{"total":7}')
    position = append(stream, NO_STREAM, written)
    native = json.loads(kontiki("event", "read", stream, "--output=json"))
    assert (native["id"], native["position"]) == (str(written.id), position), native
    kontiki("event", "append", stream, "--type=Sent", "--id=first", data="[1]")
    _, added = client.get_stream(stream)
    assert (added.type, added.data, added.stream_position) == ("Sent", b"[1]", 1)
    assert client.get_stream(stream)[1].id == added.id


def check_gossip() -> None:
    members = client.read_gossip()
    assert {f"{each.address}:{each.port}" for each in members} == set(NODES), members
    with connect(",".join(NODES)) as discovered:
        discovered.append_to_stream(unique(), current_version=ANY, events=event())


def check_refusals() -> None:
    refused = exceptions.KurrentDBClientError
    with raises(refused, "projections"):
        client.create_projection(name="a", query="fromAll()")
    with raises(refused, "$bc- streams"):
        client.get_stream("$bc-order")
    with raises(refused, "writes to $ce-"):
        append("$ce-order", ANY, event())
    with raises(exceptions.MaximumAppendSizeExceededError, "Max size is 16777216"):
        append(unique(), ANY, *(event(data=bytes(1 << 20)) for _ in range(16)))


with client:
    for name, check in list(globals().items()):
        if name.startswith("check_"):
            print(name, flush=True)
            check()
