"""Seeking, pausing, the choice of partitions, and rebalance callbacks."""

from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

import pytest
from cluster import wait_until

import kontiki


@pytest.fixture
def topic(client, name):
    """Two partitions of ten records, one second apart."""
    client.create_topic(name, partitions=2)
    start = int(datetime.now().timestamp()) - 60
    with client.producer() as producer:
        for n in range(20):
            producer.send(name, "x", partition=n % 2, timestamp_ms=(start + n // 2) * 1000)
    return name


def take(consumer, count):
    return [consumer.poll(max_records=1)[0] for _ in range(count)]


def test_a_seek_decides_the_next_record_and_the_next_commit(client, topic):
    with client.consumer(topic, assign=[(topic, 1)], explicit_commit=True) as consumer:
        fourth = datetime.fromtimestamp(take(consumer, 4)[3].timestamp_ms / 1000, timezone.utc)
        for to, offset in [(7, 7), ("earliest", 0), (fourth, 3)]:
            consumer.seek(topic, 1, to)
            assert take(consumer, 1)[0].offset == offset
        for to, offset in [("latest", 10), (2, 2), (datetime.now(timezone.utc), 10)]:
            consumer.seek(topic, 1, to)
            consumer.commit()
            assert client.committed_offsets(topic, topic) == {0: None, 1: offset}
        for partition, to in [(0, 0), (1, -1), (1, "end"), (1, datetime.now())]:
            with pytest.raises(kontiki.InvalidError):
                consumer.seek(topic, partition, to)
        consumer.seek(topic, 1, 5)
        consumer.commit()
    with client.consumer(topic, assign=[(topic, 1)], explicit_commit=True) as consumer:
        assert take(consumer, 1)[0].offset == 5
    for assign in [(topic, 2)], (topic, 0), []:
        with pytest.raises(kontiki.InvalidError):
            client.consumer(topic, assign=assign, explicit_commit=True)


def test_a_pause_holds_back_fetched_records_until_another_thread_resumes(client, topic):
    with (
        client.consumer(topic, topic, explicit_commit=True) as consumer,
        ThreadPoolExecutor() as pool,
    ):
        held = take(consumer, 1)[0].partition
        consumer.pause([(topic, held)])
        assert {record.partition for record in take(consumer, 10)} == {1 - held}
        consumer.pause()
        assert consumer.poll(0.1) == [] and consumer.paused == consumer.assignment
        consumer.commit()
        rest = pool.submit(take, consumer, 9)
        assert client.committed_offsets(topic, topic) == {held: 1, 1 - held: 10}
        consumer.resume()
        assert [record.offset for record in rest.result()] == list(range(1, 10))


def test_callbacks_can_seek_and_commit_around_a_rebalance(client, topic):
    def on_assign(consumer, partitions):
        calls.append(("assign", len(partitions)))
        if len(calls) == 1:
            raise OSError("the database is down")
        for partition in partitions:
            consumer.seek(*partition, 8)

    def on_revoke(consumer, partitions):
        calls.append(("revoke", len(partitions)))
        consumer.commit()

    calls, options = [], {"on_assign": on_assign, "on_revoke": on_revoke, "auto_commit": False}
    with client.consumer(topic, topic, session_timeout=30, **options) as first:
        with pytest.raises(OSError):
            first.poll()
        assert sorted(record.offset for record in take(first, 4)) == [8, 8, 9, 9]
        with client.consumer(topic, topic, explicit_commit=True) as second:
            while not second.assignment:
                assert first.poll(0.05) + second.poll(0.05) == []
            first.close()
    assert calls == [("assign", 2), ("assign", 2), ("revoke", 1), ("revoke", 1)]


def test_lost_partitions_are_reported_and_read_again(client, topic):
    calls = []
    names = ("on_assign", "on_lost", "on_revoke")
    callbacks = {it: lambda *_, it=it: calls.append(it) for it in names}
    with client.consumer(topic, topic, auto_commit=False, **callbacks) as consumer:
        take(consumer, 20)
        with consumer._membership._changed:
            consumer._membership._heard_at -= 60
            consumer._membership.version()
        assert take(consumer, 1)[0].offset == 0
    assert calls == ["on_assign", "on_lost", "on_assign", "on_revoke"]


def test_a_pattern_follows_created_and_deleted_topics(client, name):
    client.create_topic(f"{name}.a")
    with client.consumer(name, pattern=f"{name}.*", explicit_commit=True) as consumer:
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment)
        client.delete_topic(f"{name}.a")
        assert consumer.poll(0.1) == []
        client.create_topic(f"{name}.b")
        client.unit().produce(f"{name}.b", "x").commit()
        assert take(consumer, 1)[0].topic == f"{name}.b"
