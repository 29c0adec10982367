import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import wait_until

import kontiki
from kontiki._batching import _Batch
from kontiki.v1 import log_pb2, topics_pb2


def read(consumer, count):
    records = []
    wait_until(lambda: records.extend(consumer.poll(0.2)) or len(records) >= count)
    return records


def stored(client, topic):
    count = sum(partition.end_offset for partition in client.describe_topic(topic).partitions)
    with client.consumer(f"{topic}-check", topic, auto_commit=False) as consumer:
        return read(consumer, count)


def fill(client, topic, numbers, partitions=1):
    with client.producer() as producer:
        for number in numbers:
            producer.send(topic, str(number), partition=number % partitions)


def numbers(records):
    return [int(record.value) for record in records]


def test_a_record_keeps_its_fields(client, name):
    client.create_topic(name)
    with client.producer(compression="zstd") as producer:
        headers = [("a", "1"), ("b", None), ("a", b"2")]
        producer.send(name, None, key="", headers=headers, timestamp_ms=1234)
        position = producer.send(name, "é").result()
        with pytest.raises(TypeError, match="serialize"):
            producer.send(name, {"a": 1})
        with pytest.raises(kontiki.NotFoundError):
            producer.send(f"{name}-missing", "a")
    with pytest.raises(kontiki.ClosedError):
        producer.send(name, "late")
    assert position == kontiki.RecordPosition(name, 0, 1)
    first, second = stored(client, name)
    expected = (("a", b"1"), ("b", None), ("a", b"2"))
    assert first == kontiki.Record(name, 0, 0, b"", None, expected, 1234)
    assert (first.header("a"), second.key, second.value) == (b"2", None, "é".encode())


def test_keys_select_the_same_partitions_as_in_the_rust_client(cluster, client, name):
    client.create_topic(name, partitions=7)
    keys = ["ключ-0123456789"[:length] for length in range(1, 16)]
    lines = "".join(f"{key}=rust\n" for key in keys)
    cluster.cli("produce", name, "--key-separator", "=", input=lines)
    with client.producer() as producer:
        for key in keys:
            producer.send(name, "producer", key=key)
            client.unit().produce(name, "unit", key=key).commit()
    records = stored(client, name)
    assert len(records) == 3 * len(keys)
    assert len({(record.key, record.partition) for record in records}) == len(keys)


def test_only_the_refused_records_of_a_batch_fail(client, name):
    client.create_topic(name, partitions=2, settings={"message_bytes_max": 1024})
    producer = client.producer()
    futures = [
        producer.send(
            name,
            "x" * 2000 if n == 100 else str(n),
            partition=n % 2,
            headers={"kontiki.reserved": ""} if n == 201 else {},
        )
        for n in range(1000)
    ]
    with pytest.raises(kontiki.InvalidError):
        producer.flush()
    producer.close()
    assert [n for n, future in enumerate(futures) if future.exception()] == [100, 201]
    assert sorted(numbers(stored(client, name))) == [n for n in range(1000) if n not in (100, 201)]


def test_a_batch_whose_response_was_lost_is_stored_once(client, name, lose_response):
    client.create_topic(name)
    with client.producer() as producer:
        lose_response("Log/Produce")
        assert [producer.send(name, str(n)).result().offset for n in range(2)] == [0, 1]
    assert numbers(stored(client, name)) == [0, 1]


@pytest.mark.parametrize("fault", ["none", "lost response", "timeout"])
def test_a_request_has_five_batches_of_a_partition(client, name, lose_response, monkeypatch, fault):
    client.create_topic(name)
    producer, counts = client.producer(batch_bytes=1), []
    producer.send(name, "0").result()
    if fault != "none":
        lose_response("Log/Produce")
    if fault == "timeout":
        expired = property(lambda _: 0, lambda *_: None)
        monkeypatch.setattr(_Batch, "deadline", expired, raising=False)
    attempt = client.connection.attempt

    def count(method, request, *rest):
        if method == "Log/Produce":
            counts.append(len(request.partitions))
        return attempt(method, request, *rest)

    monkeypatch.setattr(client.connection, "attempt", count)
    with producer._changed:
        futures = [producer.send(name, str(n)) for n in range(1, 8)]
    assert [bool(future.exception()) for future in futures] == [fault == "timeout"] * 5 + [0, 0]
    assert counts == ([5, 1, 1, 1, 1, 1, 2] if fault == "lost response" else [5, 2])
    assert numbers(stored(client, name)) == list(range(8))


def test_a_record_after_an_unknown_outcome_is_not_taken_for_a_retry(
    client, name, lose_response, monkeypatch
):
    client.create_topic(name)
    expired = property(lambda _: 0, lambda *_: None)
    with pytest.raises(kontiki.UnknownOutcomeError), client.producer() as producer:
        producer.send(name, "0").result()
        with monkeypatch.context() as patch:
            patch.setattr(_Batch, "deadline", expired, raising=False)
            lose_response("Log/Produce")
            assert producer.send(name, "1").exception().outcome_unknown
        assert producer.send(name, "2").result().offset == 2


def test_a_producer_continues_after_its_topic_is_created_again(client, name):
    with client.producer() as producer:
        for _ in range(2):
            client.delete_topic(name, missing_ok=True)
            client.create_topic(name)
            assert producer.send(name, "a").result().offset == 0


def test_threads_share_a_producer_with_a_small_buffer(client, name):
    client.create_topic(name, partitions=3)
    with client.producer(buffer_bytes=8000) as producer, ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda k: [producer.send(name, str(n), key=k) for n in range(300)], "abcd"))
    records = stored(client, name)
    for key in (b"a", b"b", b"c", b"d"):
        assert numbers(r for r in records if r.key == key) == list(range(300))


def test_a_group_resumes_at_the_record_that_failed(client, name):
    client.create_topic(name)
    fill(client, name, range(10))
    with (
        pytest.raises(ZeroDivisionError),
        client.consumer(name, name, explicit_commit=True) as consumer,
    ):
        for record in consumer:
            1 / (int(record.value) - 4)
            consumer.commit(record)
    with client.consumer(name, name, explicit_commit=True) as consumer:
        assert numbers(read(consumer, 6)) == [4, 5, 6, 7, 8, 9]
        consumer.commit()
    assert client.committed_offsets(name, name) == {0: 10}


def test_without_auto_commit_only_explicit_commits_count(client, name):
    client.create_topic(name)
    fill(client, name, range(3))
    with client.consumer(name, name, auto_commit=False) as consumer:
        for record in consumer:
            if record.offset == 0:
                consumer.commit()
            if record.offset == 2:
                consumer.stop()
    assert client.committed_offsets(name, name) == {0: 1}


def test_a_commit_includes_the_markers_after_the_last_record(client, name, monkeypatch):
    client.create_topic(name)
    fill(client, name, range(3))
    with client.consumer(name, name, auto_commit=False) as consumer:
        accept = consumer._fetcher._accept

        def hide_offset_2(part):
            # The node omits a marker in the same way.
            if part.records and part.records[-1].offset == 2:
                del part.records[-1]
            accept(part)

        monkeypatch.setattr(consumer._fetcher, "_accept", hide_offset_2)
        for expected in (1, 3):
            wait_until(lambda: consumer.poll(0.2, max_records=1))
            consumer.commit()
            assert client.committed_offsets(name, name) == {0: expected}


def test_start_applies_without_an_offset_but_not_to_a_deleted_one(client, name):
    client.create_topic(name)
    fill(client, name, range(3))
    with client.consumer(name, name, start="latest", explicit_commit=True) as consumer:
        wait_until(lambda: consumer.poll(0.1) or client.committed_offsets(name, name) == {0: 3})
    fill(client, name, range(3, 8))
    request = log_pb2.DeleteRecordsRequest(targets=[{"topic": name, "before_offset": 6}])
    client.connection.call(
        "Log/DeleteRecords", request, log_pb2.DeleteRecordsResponse, idempotent=True
    )
    with client.consumer(name, name, start="latest", explicit_commit=True) as consumer:
        assert numbers(read(consumer, 2)) == [6, 7]


@pytest.mark.parametrize("mode", [{"explicit_commit": True}, {"auto_commit": False}])
@pytest.mark.parametrize("restarts", [False, True])
def test_an_added_partition_is_read_from_its_beginning(client, name, mode, restarts):
    client.create_topic(name, partitions=2)
    fill(client, name, range(2), 2)
    with client.consumer(name, name, start="latest", **mode) as first:
        wait_until(lambda: first.poll(0.1) or first.assignment)
        fill(client, name, [2])
        first.commit(records := read(first, 1))
        assert numbers(records) == [2]
        assert client.committed_offsets(name, name) == {0: 2, 1: 1}
        if restarts:
            first.close()
        request = topics_pb2.AddPartitionsRequest(topic=name, partitions=3)
        client.connection.call(
            "Topics/AddPartitions", request, topics_pb2.AddPartitionsResponse, idempotent=True
        )
        client.connection.forget_topic(name)
        fill(client, name, [5], 3)
        with client.consumer(name, name, start="latest", **mode) if restarts else first as consumer:
            assert numbers(read(consumer, 1)) == [5]


def test_members_that_start_together_skip_the_same_records(client, name):
    def join():
        return client.consumer(name, name, start="latest", explicit_commit=True)

    client.create_topic(name, partitions=4)
    fill(client, name, range(4), 4)
    with join() as first:
        wait_until(first._membership.version)
        with join() as second:
            wait_until(lambda: len(first._membership.assignment()[1]) == 2)
            assert first.poll(0) == []
            assert client.committed_offsets(name, name) == dict.fromkeys(range(4), 1)
            wait_until(lambda: second.poll(0.1) or second.assignment)
            fill(client, name, range(4, 8), 4)
            assert sorted(numbers(read(first, 2) + read(second, 2))) == [4, 5, 6, 7]


def test_a_consumer_reports_bad_arguments(client, name):
    with pytest.raises(kontiki.NotFoundError):
        client.consumer(name, name, explicit_commit=True)
    client.create_topic(name)
    group = "g" * 32_768
    with (
        client.consumer(group, name, explicit_commit=True) as consumer,
        pytest.raises(kontiki.InvalidError),
    ):
        consumer.poll()


def test_rebalances_neither_repeat_nor_skip_records(client, name):
    client.create_topic(name, partitions=4)
    fill(client, name, range(2000), 4)
    seen = []

    def step(*consumers):
        for consumer in consumers:
            seen.extend(records := consumer.poll(0.05, max_records=3))
            consumer.commit(records)
        return [len(consumer.assignment) for consumer in consumers]

    with client.consumer(name, name, session_timeout=6, explicit_commit=True) as first:
        wait_until(lambda: step(first) == [4] and seen)
        with client.consumer(name, name, session_timeout=6, explicit_commit=True) as second:
            wait_until(lambda: step(first, second) == [2, 2])
            step(first, second)
        seen += read(first, 2000 - len(seen))
    assert sorted(numbers(seen)) == list(range(2000))


def test_a_member_that_delays_a_rebalance_loses_its_partitions_and_rejoins(client, name):
    client.create_topic(name, partitions=2)
    fill(client, name, range(2), 2)
    options = {"auto_commit": False, "session_timeout": 3}
    with client.consumer(name, name, rebalance_timeout=1, **options) as slow:
        read(slow, 2)
        with client.consumer(name, name, **options) as other:
            read(other, 1)
            with pytest.raises(kontiki.KontikiError) as raised:
                slow.commit()
            assert not raised.value.is_retryable
        assert sorted(numbers(read(slow, 2))) == [0, 1]


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_each_record_is_stored_and_read_once_while_a_node_fails(cluster, client, name, fault):
    client.create_topic(name, partitions=4)
    count, seen, killed = 6000, [], threading.Event()

    def produce():
        with client.producer(batch_bytes=2000, buffer_bytes=20_000) as producer:
            for n in range(count):
                if n == count - 100:
                    killed.wait(60)
                producer.send(name, str(n), partition=n % 4)

    with (
        ThreadPoolExecutor() as pool,
        client.consumer(name, name, explicit_commit=True) as consumer,
    ):
        producing = pool.submit(produce)
        seen += read(consumer, 500)
        getattr(cluster, fault)(cluster.addresses.index(client.connection.node().address))
        killed.set()
        seen += read(consumer, count - len(seen))
        producing.result()
        consumer.commit()
    for partition in range(4):
        found = numbers(r for r in seen if r.partition == partition)
        assert found == list(range(partition, count, 4))
    ends = {p.partition: p.end_offset for p in client.describe_topic(name).partitions}
    assert ends == client.committed_offsets(name, name) == dict.fromkeys(range(4), count // 4)
