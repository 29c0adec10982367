"""With only `auto_commit=False`, a call does what it did in 0.3.0, or raises."""

import pytest
from loops import in_loop

import kontiki

STEP = r"commit\(record\).*explicit_commit=True"


@pytest.fixture
def offset(client, name):
    client.create_topic(name)
    unit = client.unit()
    for _ in range(10):
        unit.produce(name, "x")
    unit.commit()
    return lambda: client.committed_offsets(name, name)[0]


@in_loop
async def test_a_task_must_name_the_records_of_its_poll(aio, name, offset):
    async with aio.consumer(name, name, auto_commit=False) as consumer:
        for record in await consumer.poll():
            with pytest.raises(kontiki.InvalidError, match=STEP):
                await consumer.commit()
            assert offset() == (record.offset or None)
            await consumer.commit(record)
        consumer.seek(name, 0, 2)
        await consumer.commit()
        assert offset() == 2


@in_loop
async def test_an_asyncio_poll_repeats_records_without_a_commit(aio, name, offset, caplog):
    async with aio.consumer(name, name, auto_commit=False) as consumer:
        await consumer.commit((await consumer.poll(max_records=5))[1])
        assert (await consumer.poll())[0].offset == 2
    assert "repeating 3 records" in caplog.text


@in_loop
async def test_an_asyncio_iteration_advances_and_repeats_where_it_was_left(aio, name, offset):
    async with aio.consumer(name, name, auto_commit=False) as consumer:
        seen = []
        async for record in consumer:
            seen.append(record.offset)
            if len(seen) == 3:
                break
        with pytest.raises(kontiki.InvalidError, match=STEP):
            await consumer.commit()
        assert seen == [0, 1, 2] and (await consumer.poll())[0].offset == 2


def test_a_commit_on_close_does_not_skip_a_failed_poll(client, name, offset):
    options = {"auto_commit": False, "on_revoke": lambda consumer, _: consumer.commit()}
    with pytest.raises(kontiki.InvalidError, match=STEP):
        with client.consumer(name, name, **options) as consumer:
            consumer.poll(max_records=3)
            consumer.commit()
            consumer.poll()
            raise RuntimeError("the work has failed")
    assert offset() == 3


def test_a_commit_without_new_records_keeps_a_named_offset(client, name, offset):
    with client.consumer(name, name, auto_commit=False) as consumer:
        consumer.poll()
        consumer.commit()
        consumer.commit({(name, 0): 4})
        consumer.commit()
    assert offset() == 4
