import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

import pytest
from cluster import wait_until

import kontiki
from kontiki import Count, EventFilter, NewEvent, Revision, TagCondition, Tagged


def fill(store, stream, count, type="T"):
    return store.append(NewEvent(stream, type, str(n)) for n in range(count))


def positions(events):
    return [event.position for event in events]


def test_an_event_is_read_back_with_all_its_fields(client, name):
    new = NewEvent(name, "Made", b"\xff", metadata="m", content_type="a/b", tags="one tag")
    appended = client.events().append(new, expect={name: "no-stream"})
    assert (appended.revisions, appended.duplicate) == ({name: 0}, False)
    [event] = client.events("_events").read(name)
    fields = (name, "Made", b"\xff", new.id, b"m", "a/b", ("one tag",), 0, appended.position)
    assert event == kontiki.Event(*fields, event.time)


def test_a_conflict_has_expected_and_actual_values_and_writes_nothing(store):
    fill(store, "a", 2)
    for expected in ("exists", "any", Revision(3), Count(5)):
        store.append(NewEvent("a", "T"), expect={"a": expected})
    with pytest.raises(kontiki.ConflictError, match="expected") as caught:
        store.append(NewEvent("c", "T"), expect={"a": Revision(0), "b": "exists", "c": Count(0)})
    assert (caught.value.expected, caught.value.actual.count) == (Revision(0), 6)
    states = [(c.stream, c.actual.status) for c in caught.value.conflicts]
    assert states == [("a", "exists"), ("b", "not-found")]
    assert store.head() == 6


def test_of_many_writers_with_one_tag_condition_exactly_one_wins(store):
    fill(store, "other", 1)
    query = Tagged("seat:7", types="Booked")
    condition = TagCondition(query, after=store.read(tags=query).head)

    def book(user):
        try:
            return store.append(NewEvent(f"u{user}", "Booked", tags=["seat:7"]), unless=condition)
        except kontiki.AppendConflictError as error:
            assert (error.expected, error.actual) == (condition, 2)

    with ThreadPoolExecutor(8) as pool:
        assert len(list(filter(None, pool.map(book, range(8))))) == 1
    assert positions(store.read(tags=query)) == [2]


@pytest.mark.parametrize("id", ["given", ""])
def test_an_append_whose_response_is_lost_is_stored_once(store, lose_response, id):
    lose_response("Events/AppendBatch")
    appended = store.append(NewEvent("a", "T", id=id), expect={"a": "no-stream"})
    assert (appended.position, appended.duplicate, store.head()) == (1, True, 1)


def test_bad_input_is_refused(client, store, name):
    store.append(NewEvent("a", "T", id="1"))
    with pytest.raises(kontiki.ConflictError, match="already stored"):
        store.append(NewEvent("a", "Other", id="1"))
    for call in (
        lambda: store.append(NewEvent("$a", "T")),
        lambda: store.append(NewEvent("a", "T", b"x" * (2 << 20))),
        lambda: store.append([]),
        lambda: store.append(NewEvent("a", "T"), expect={"a": 0}),
        lambda: store.append(NewEvent("a", "T"), expect={"a": Revision(-1)}),
        lambda: store.read(""),
        lambda: store.read(tags=[]),
        lambda: store.read("a", tags=Tagged("t")),
        lambda: store.read(as_of=datetime(2030, 1, 1)),
        lambda: store.read(limit=0),
        lambda: store.subscribe(filter=EventFilter(type_regex="(")),
    ):
        with pytest.raises(kontiki.InvalidError):
            call()
    with pytest.raises(kontiki.NotFoundError):
        client.events(name).append(NewEvent("a", "T"))
    assert store.head() == 1


def test_reads_cross_pages_in_both_directions(store):
    fill(store, "b", 1, type="Other")
    fill(store, "a", 2500)
    assert [event.revision for event in store.read("a")] == list(range(2500))
    assert positions(store.read(backward=True)) == list(range(2501, 0, -1))
    assert positions(store.read("a", start=1, limit=1200)) == list(range(3, 1203))
    assert positions(store.read("a", backward=True, start=1, end=0)) == [3, 2]
    assert positions(store.read(filter=EventFilter(types="Other"), backward=True)) == [1]
    assert list(store.read("missing")) == []


def test_a_read_is_bounded_by_time(store):
    fill(store, "a", 1)
    [first] = store.read("a")
    wait_until(lambda: fill(store, "a", 1) and list(store.read("a"))[-1].time > first.time)
    early = [event for event in store.read("a") if event.time == first.time]
    assert list(store.read("a", as_of=first.time)) == early
    assert list(store.read(as_of=first.time - timedelta(microseconds=1))) == []
    later = store.read("a", since=first.time + timedelta(microseconds=1))
    assert positions(later) == list(range(len(early) + 1, store.head() + 1))


def test_streams_are_limited_and_deleted(store):
    fill(store, "a", 5)
    store.alter_stream("a", count_max=2, age_max=3600)
    assert store.describe_stream("a") == kontiki.StreamInfo("exists", 5, 5, 2, 3600, 0)
    assert [event.revision for event in store.read("a")] == [3, 4]
    with pytest.raises(kontiki.AppendConflictError):
        store.delete_stream("a", expect=Count(4))
    assert store.delete_stream("a") == store.head()
    assert list(store.read("a")) == []
    assert fill(store, "a", 1).revisions == {"a": 5}
    store.delete_stream("a", tombstone=True)
    for call in (lambda: store.read("a"), lambda: fill(store, "a", 1)):
        with pytest.raises(kontiki.StreamTombstonedError):
            call()


def test_a_subscription_reports_where_to_resume(store):
    fill(store, "b", 2)
    fill(store, "a", 3)
    with store.subscribe("a", start=1) as old, store.subscribe(start=None) as new:
        assert (next(iter(old)).revision, old.next) == (1, 2)
        fill(store, "b", 1)
        assert (next(iter(new)).position, new.next) == (6, 7)
    with store.subscribe(filter=EventFilter(stream_prefixes="none")) as idle:
        fill(store, "b", 1)
        while idle.next < 8:
            assert idle.poll() == []
        threading.Timer(0.1, idle.close).start()
        assert list(idle) == []


def test_a_subscription_misses_and_repeats_nothing_when_nodes_fail(cluster, store):
    with store.subscribe() as subscription:
        events = []
        for node in range(3):
            fill(store, "a", 10)
            events += itertools.islice(subscription, 5)
            cluster.kill(node)
            fill(store, "a", 10)
            events += itertools.islice(subscription, 15)
            cluster.heal()
    assert positions(events) == list(range(1, 61))


def test_a_subscription_gets_the_events_that_a_limit_hides_also_after_it_reconnects(store):
    store.alter_stream("a", count_max=1)
    fill(store, "a", 3)
    with store.subscribe("a") as subscription:
        assert [event.revision for event in subscription.poll()] == [2]
        subscription._core._stream.reopen()
        fill(store, "a", 5)
        events = wait_until(subscription.poll)
        assert [event.revision for event in events] == [3, 4, 5, 6, 7]
        assert not subscription.missed


def test_a_unit_appends_together_with_its_other_writes(client, store, name, lose_response):
    def commit(body, count):
        unit = client.unit().send(name, body)
        return unit.append(
            NewEvent("a", "T"), store=store.name, expect={"a": Count(count)}
        ).commit()

    client.create_queue(name)
    assert commit("first", 0).appended == kontiki.Appended(1, {"a": 0}, False)
    with pytest.raises(kontiki.AppendConflictError, match="actual"):
        commit("conflict", 0)
    lose_response("Transactions/Commit")
    assert commit("retried", 1).duplicate
    assert [m.body for m in client.receive(name, max_messages=9)] == [b"first", b"retried"]
    assert store.head() == 2


def test_lookups_return_the_newest_record_of_each_key(client, name):
    client.create_topic(name, partitions=3, settings={"cleanup_policy": "compact", "lookups": True})
    keys, unit = [f"k/{n:04}" for n in range(1200)], client.unit()
    for key in ["other", "k/gone", *keys]:
        unit.produce(name, "old", key=key)
    unit.produce(name, "new", key=keys[0]).produce(name, None, key="k/gone").commit()
    lookups = client.lookups(name)
    assert (lookups.get(keys[0]).value, lookups.get("k/gone")) == (b"new", None)
    assert [r and r.key.decode() for r in lookups.get_many([*keys, "no"])] == [*keys, None]
    assert [r.key.decode() for r in lookups.list("k/")] == keys
    assert [r.key.decode() for r in lookups.list(start=keys[5], end=keys[8])] == keys[5:8]
    assert len(list(lookups.list(limit=1001))) == 1001


def test_a_lookup_waits_for_a_position_only_once(client, store, name):
    client.create_topic(name, settings={"cleanup_policy": "compact", "lookups": True})
    after = kontiki.After(name, fill(store, "a", 1).position, store.name, timeout=0.1)
    with pytest.raises(kontiki.ProjectorBehindError) as caught:
        client.lookups(name).get("k", after=after)
    assert not caught.value.is_retryable
    unit = client.unit().produce(name, "v", key="k")
    unit.commit_offset(name, store.name, 0, 1, expected=None).commit()
    assert [record.value for record in client.lookups(name).list(after=after)] == [b"v"]


@pytest.mark.parametrize("start, expected", [("earliest", "010"), (2, "10"), ("latest", "0")])
def test_a_feed_copies_the_selected_events_to_a_queue(client, store, name, start, expected):
    client.create_queue(name, settings={"fifo": True})
    fill(store, "a", 1, type="Other")
    fill(store, "a", 2)
    for _ in range(2):
        only = EventFilter(types="T")
        client.create_feed(name, store.name, name, start=start, events=only, exist_ok=True)
    fill(store, "a", 1)
    wait_until(lambda: [p.offset for p in client.describe_feed(name).partitions] == [4])
    messages = client.receive(name, max_messages=9)
    assert b"".join(message.body for message in messages).decode() == expected
    assert (messages[0].key, messages[0].header("kontiki.event.type")) == (b"a", b"T")
    client.delete_feed(name)
    client.delete_feed(name, missing_ok=True)
    with pytest.raises(kontiki.NotFoundError):
        client.describe_feed(name)


def test_a_skip_omits_only_the_record_at_which_a_feed_is_paused(client, store, name):
    client.create_queue(name, settings={"message_bytes_max": 2048})
    store.append([NewEvent("a", "T", "x" * 4096), NewEvent("a", "T", "small")])
    client.create_feed(name, store.name, name)
    wait_until(lambda: "skip" in client.describe_feed(name).partitions[0].error)
    [paused] = client.describe_feed(name).partitions
    with pytest.raises(kontiki.ConflictError):
        client.skip_feed_record(name, paused.topic, paused.partition, paused.offset + 1)
    client.skip_feed_record(name, paused.topic, paused.partition, paused.offset)
    wait_until(lambda: client.describe_feed(name).partitions[0].offset == 2)
    assert [message.body for message in client.receive(name, max_messages=9)] == [b"small"]


def test_idle_subscriptions_do_not_block_other_calls(store, monkeypatch):
    monkeypatch.setattr("kontiki._node._STREAMS_MAX", 300)
    subscriptions = [store.subscribe(f"s{number}") for number in range(300)]
    with pytest.raises(kontiki.InvalidError, match="limit of 300"):
        store.subscribe()
    store.append(kontiki.NewEvent("s299", "E"))
    assert next(iter(subscriptions[-1])).type == "E"
    subscriptions[0].close()
    del subscriptions[1]
    subscriptions += [store.subscribe(), store.subscribe()]
