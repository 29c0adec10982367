"""Consumers with `explicit_commit`, and `commit` with an argument."""

import asyncio
import contextlib
import inspect
import math
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import wait_until
from loops import cancel, fill, in_loop, until

import kontiki


async def done(result):
    return await result if inspect.isawaitable(result) else result


@contextlib.asynccontextmanager
async def opened(client, name, **options):
    """Opens a consumer of either client, on a topic with ten records."""
    await done(client.create_topic(name, exist_ok=True))
    unit = client.unit()
    for _ in range(10):
        unit.produce(name, "x")
    await done(unit.key(name).commit())
    consumer = client.consumer(name, **{"topics": name, "explicit_commit": True, **options})
    if isinstance(consumer, kontiki.Consumer):
        with consumer:
            yield consumer
    else:
        async with consumer:
            yield consumer


@pytest.fixture(params=["client", "aio"])
def either(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def offset(client, name):
    return lambda: client.committed_offsets(name, name)[0]


@in_loop
async def test_polls_advance_and_only_a_commit_counts(aio, either, name, offset, caplog):
    async with opened(either, name) as consumer:
        for expected in range(4):
            consumer._commit_at = 0
            [record] = await done(consumer.poll(max_records=1))
            assert (record.offset, offset()) == (expected, None)
        await done(consumer.commit())
        assert (await done(consumer.poll()))[0].offset == offset() == 4
        assert not caplog.text
    assert offset() == 4 and "will repeat uncommitted records" in caplog.text


def test_a_consumer_that_would_never_commit_is_refused(either, name):
    for source in {"topics": name}, {"assign": [(name, 0)]}:
        with pytest.raises(kontiki.InvalidError, match="pass explicit_commit=True"):
            either.consumer(name, **source)


@pytest.mark.parametrize("mode", [True, False])
@in_loop
async def test_a_commit_covers_what_it_names(aio, either, name, offset, mode):
    async with opened(either, name, explicit_commit=mode, auto_commit=mode) as consumer:
        records = sorted(await done(consumer.poll()), key=lambda it: it.offset)
        for processed, expected in [
            (records[2], 3),
            (records[0], 3),
            ([records[5], records[4]], 6),
            ({(name, 0): 1}, 1),
            (records[1], 2),
        ]:
            await done(consumer.commit(processed))
            assert offset() == expected
        for invalid in 3, [3], {name: 3}, {(name, 0): -1}:
            with pytest.raises(kontiki.InvalidError, match="cannot commit"):
                await done(consumer.commit(invalid))
        with pytest.raises(kontiki.ConflictError, match="not assigned"):
            await done(consumer.commit({(name, 1): 0}))
        consumer.seek(name, 0, "earliest")
        await done(consumer.commit(*await done(consumer.poll(max_records=1))))
        assert offset() == 1
    with pytest.raises(kontiki.ClosedError):
        await done(consumer.commit(records[9]))


@in_loop
async def test_a_commit_fails_after_the_partitions_are_lost(aio, either, name):
    async with opened(either, name) as consumer:
        records = await done(consumer.poll())
        with consumer._membership._changed:
            consumer._membership._heard_at -= 60
            consumer._membership.version()
        for processed in None, records:
            with pytest.raises(kontiki.ConflictError):
                await done(consumer.commit(processed))
        assert (await done(consumer.poll()))[0].offset == 0


@in_loop
async def test_a_commit_fails_if_a_rebalance_overtakes_it(aio, name):
    async with opened(aio, name) as consumer:
        await consumer.poll()
        commit = consumer.commit()
        consumer._fetcher.assign({})
        with pytest.raises(kontiki.ConflictError, match="not assigned"):
            await commit


@in_loop
async def test_a_start_at_the_end_is_stored_without_a_commit(aio, either, name, offset):
    async with opened(either, name, start="latest") as consumer:
        while offset() is None:
            assert await done(consumer.poll(0.1)) == []
        await aio.unit().produce(name, "later").commit()
        assert (await done(consumer.poll()))[0].offset == 10
    assert offset() == 10


@in_loop
async def test_tasks_commit_while_another_one_polls(aio, name, offset):
    async with opened(aio, name) as consumer:
        records = await consumer.poll()
        polling = asyncio.create_task(consumer.poll())
        await asyncio.gather(*map(consumer.commit, reversed(records[:9])))
        assert offset() == 9
        earlier = consumer.commit()
        await aio.unit().produce(name, "later").commit()
        assert (await polling)[0].offset == 10
        await earlier
        assert offset() == 10


@in_loop
async def test_a_shielded_commit_counts_after_its_reader_is_cancelled(aio, name, offset):
    async def store():
        started.set()
        await until(reader.done)
        await consumer.commit()

    async def read():
        async for _ in consumer:
            await asyncio.shield(store())

    await fill(aio, name, 2)
    async with aio.consumer(name, name, explicit_commit=True) as consumer:
        started, reader = asyncio.Event(), asyncio.create_task(read())
        await started.wait()
        await cancel(reader)
        await until(lambda: offset() == 1)


def test_a_thread_commits_while_another_one_polls(client, name, offset):
    client.create_topic(name)
    client.unit().produce(name, "x").commit()
    with (
        ThreadPoolExecutor() as pool,
        client.consumer(name, name, explicit_commit=True) as consumer,
    ):
        [record] = consumer.poll()
        polling = pool.submit(consumer.poll)
        wait_until(polling.running)
        consumer.commit(record)
        assert offset() == 1
        client.unit().produce(name, "later").commit()
        assert polling.result()[0].offset == 1


def assigned(client, name, **options):
    """Opens a consumer that is no member, so that others can commit for its group."""
    return opened(client, name, topics=(), assign=[(name, 0)], **options)


def move(client, name, offset):
    client.unit().commit_offset(name, name, 0, offset, expected="any").commit()


@in_loop
async def test_a_start_is_stored_before_its_records_are_returned(aio, client, either, name, offset):
    async with assigned(either, name, start="latest") as consumer:
        consumer._commit_at = math.inf
        assert await done(consumer.poll(0)) == []
        client.unit().produce(name, "later").commit()
        [record] = await done(consumer.poll())
        client.unit().commit_offset(name, name, 0, record.offset + 1, expected=10).commit()
    assert offset() == 11


@in_loop
async def test_a_start_is_no_checkpoint(aio, name, offset, monkeypatch):
    def noted(unit, *arguments, expected):
        conditions.append(expected)
        return commit_offset(unit, *arguments, expected=expected)

    conditions, commit_offset = [], kontiki.AsyncUnit.commit_offset
    monkeypatch.setattr(kontiki.AsyncUnit, "commit_offset", noted)
    async with assigned(aio, name, start="latest") as consumer:
        await consumer.poll(0)
    assert (offset(), conditions) == (10, [None, "any"])


@pytest.mark.parametrize("stored", [3, 20])
@in_loop
async def test_a_start_replaces_no_commit_of_another_client(
    aio, client, either, name, offset, stored, caplog
):
    async with assigned(either, name, start="latest") as consumer:
        move(client, name, stored)
        await done(consumer.poll(0))
    assert offset() == stored and not caplog.text


@in_loop
async def test_a_start_loses_a_race_with_another_client(aio, client, name, offset, monkeypatch):
    async def overtaken(keys):
        found = await read(keys)
        move(client, name, 20)
        return found

    async with assigned(aio, name, start="latest") as consumer:
        read = consumer._membership.stored
        monkeypatch.setattr(consumer._membership, "stored", overtaken)
        await consumer.poll(0)
    assert offset() == 20


@pytest.mark.parametrize("open_consumer", [opened, assigned])
@in_loop
async def test_only_a_commit_leaves_an_offset_beyond_the_log(
    aio, client, either, name, offset, open_consumer
):
    client.create_topic(name)
    move(client, name, 20)
    async with open_consumer(either, name, start="latest") as consumer:
        assert (await done(consumer.poll(max_records=1)))[0].offset == 0
        consumer._commit_at = 0
        records = await done(consumer.poll(max_records=1))
        assert offset() == 20
        await done(consumer.commit(records))
        assert offset() == 2


@pytest.mark.parametrize("is_explicit", [True, False])
@in_loop
async def test_commits_notice_those_of_other_clients(
    aio, client, either, name, offset, is_explicit
):
    async with assigned(either, name, explicit_commit=is_explicit, auto_commit=False) as consumer:
        records = await done(consumer.poll())
        for moved, processed, expected in [
            (8, records[2], 8),
            (8, {(name, 0): 5}, 5),
            (8, {(name, 0): 5}, 5),
            (0, records[4], 5),
            (20, None if is_explicit or either is client else records, 20),
        ]:
            move(client, name, moved)
            await done(consumer.commit(processed))
            assert offset() == expected
        consumer.seek(name, 0, 2)
        await done(consumer.commit())
        assert offset() == 2


@in_loop
async def test_no_commit_goes_behind_one_whose_outcome_is_unknown(
    aio, either, name, offset, monkeypatch
):
    async def lossy(*arguments):
        monkeypatch.undo()
        await consumer._membership.commit(*arguments)
        raise kontiki.UnknownOutcomeError("the response was lost")

    async with opened(either, name) as consumer:
        records = await done(consumer.poll())
        monkeypatch.setattr(consumer._membership, "commit", lossy)
        with pytest.raises(kontiki.UnknownOutcomeError):
            await done(consumer.commit(records[8]))
        await done(consumer.commit(records[2]))
        assert offset() == 9


@in_loop
async def test_a_start_does_not_undo_a_commit_in_a_callback(aio, either, name, offset):
    def on_assign(consumer, _):
        return consumer.commit({(name, 0): 20})

    async with opened(either, name, start="latest", on_assign=on_assign) as consumer:
        while not consumer._fetcher.processed:
            await done(consumer.poll(0.1))
    assert offset() == 20
