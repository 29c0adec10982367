"""What differs on asyncio. The synchronous tests cover the logic that both clients share."""

import asyncio
import contextlib
import inspect

import pytest
from loops import cancel, fill, in_loop, until

import kontiki


def test_each_class_has_the_methods_of_its_synchronous_form():
    def methods(name):
        members = inspect.getmembers(getattr(kontiki, name), inspect.isfunction)
        return {n: list(inspect.signature(it).parameters) for n, it in members if n[0] != "_"}

    for name in kontiki.__all__:
        if name.startswith("Async"):
            assert methods(name) == methods(name.removeprefix("Async"))


@in_loop
async def test_units_reads_and_errors(aio, client, store, name):
    await aio.create_topic(name, settings={"cleanup_policy": "compact", "lookups": True})
    events = [kontiki.NewEvent("a", "E") for _ in range(2)]
    outcome = await aio.unit().produce(name, "v", key="k").append(events, store=store.name).commit()
    assert outcome.records == (kontiki.RecordPosition(name, 0, 0),)
    assert [it.value async for it in aio.lookups(name).list()] == [b"v"]
    assert [it.value for it in client.lookups(name).list()] == [b"v"]
    assert [it.revision async for it in await aio.events(store.name).read("a")] == [0, 1]
    with pytest.raises(kontiki.NotFoundError) as caught:
        async with aio.worker(f"{name}-missing", print):
            pass
    assert caught.value.code


@in_loop
async def test_all_loops_continue_after_their_node_is_killed(aio, cluster, store, name):
    await aio.create_topic(name)
    await aio.create_queue(f"{name}-q")
    events, jobs = aio.events(store.name), set()
    async with (
        aio.producer(buffer_bytes=20_000) as producer,
        aio.consumer(name, name, explicit_commit=True) as consumer,
        aio.worker(f"{name}-q", lambda message: jobs.add(message.body)),
        events.subscribe() as subscription,
    ):
        records = aiter(consumer)
        for step in range(2):
            numbers = range(step * 300, step * 300 + 300)
            futures = await asyncio.gather(*(producer.send(name, str(n)) for n in numbers))
            if step:
                cluster.kill(0)
            assert [it.offset for it in await asyncio.gather(*futures)] == list(numbers)
            assert [int((await anext(records)).value) for _ in numbers] == list(numbers)
            await consumer.commit()
            await events.append(kontiki.NewEvent("a", "E"))
            assert (await anext(subscription)).revision == step
            await aio.send(
                f"{name}-q", kontiki.OutgoingMessage(f"{step}", deduplication_id=f"{step}")
            )
        await until(lambda: len(jobs) == 2)


@pytest.mark.parametrize("catches", [False, True])
@pytest.mark.parametrize("in_block", [False, True])
@in_loop
async def test_a_cancelled_worker_releases_its_message(aio, name, catches, in_block):
    async def handle(message):
        seen.append(message)
        with contextlib.suppress(asyncio.CancelledError if catches else ()):
            await asyncio.Future()

    async def block():
        async with worker:
            await asyncio.Future()

    await aio.create_queue(name, settings={"attempts_max": 1})
    await aio.send(name, "job")
    seen, worker = [], aio.worker(name, handle, concurrency=2)
    task = asyncio.create_task(block() if in_block else worker.run())
    await until(lambda: seen)
    await cancel(task)
    assert seen[0].settled != "acknowledge"
    [again] = await aio.receive(name, wait=60)
    assert (again.body, again.failures) == (b"job", 0)


@in_loop
async def test_a_worker_settles_by_outcome_and_finishes_before_it_stops(aio, name):
    async def handle(message):
        seen.setdefault(message.body, message)
        await until(lambda: len(seen) == 5)
        worker.stop()
        await asyncio.sleep(0.1)
        if message.body in errors:
            raise errors[message.body]
        return (it for it in "a") if message.body == b"lazy" else None

    errors = {b"bad": kontiki.Reject(), b"fails": OSError(), b"inner": asyncio.CancelledError()}
    bodies, seen = [b"ok", *errors, b"lazy"], {}
    await aio.create_queue(name)
    await aio.send_batch(name, bodies)
    worker = aio.worker(name, lambda message: handle(message), concurrency=5)
    await worker.run()
    assert [seen[it].settled for it in bodies] == ["acknowledge", "reject", *["release"] * 3]


@in_loop
async def test_waiting_requests_do_not_block_the_worker_of_their_client(aio, name):
    async def echo(message):
        return message.body

    await aio.create_queue(name)
    replies = asyncio.gather(*(aio.request(name, str(n), timeout=120) for n in range(300)))
    async with aio.serve(name, echo, concurrency=100):
        assert [int(reply.body) for reply in await replies] == list(range(300))


@in_loop
async def test_cancelled_polls_lose_nothing(aio, store, name):
    async def collect(poll, commit=None):
        items, steps = [], 0
        while len(items) < 20:
            task = asyncio.create_task(poll())
            await asyncio.wait([task], timeout=1.5**steps / 10_000)
            task.cancel()
            await asyncio.wait([task])
            items += [] if task.cancelled() else task.result()
            steps = steps + 1 if task.cancelled() else 0
            if commit and not task.cancelled():
                await commit()
        return items

    await aio.create_topic(name)
    events = aio.events(store.name)
    async with (
        events.subscribe() as live,
        aio.consumer(name, name, explicit_commit=True) as consumer,
    ):
        reading = asyncio.gather(collect(live.poll), collect(consumer.poll, consumer.commit))
        for _ in range(20):
            unit = aio.unit().produce(name, "x")
            await unit.append(kontiki.NewEvent("a", "E"), store=store.name).commit()
        seen, records = await reading
    assert [it.revision for it in seen] == [it.offset for it in records] == list(range(20))


@in_loop
async def test_closing_ends_waiting_calls_without_cancelling_their_tasks(aio, client, store, name):
    await aio.create_queue(name)
    await aio.create_topic(f"{name}-t")
    events = aio.events(store.name)
    async with events.subscribe() as stopped, events.subscribe() as left:
        calls = anext(stopped), anext(left), aio.receive(name, wait=60)
        first, *others = map(asyncio.create_task, calls)
        await asyncio.to_thread(stopped.stop)
        with pytest.raises(StopAsyncIteration):
            await first
        asyncio.get_running_loop().call_soon((ran := asyncio.Event()).set)
        assert stopped.stopped and await stopped.poll() == [] and ran.is_set()
        (await aio.producer().send(f"{name}-t", "x")).cancel()
        await aio.close()
        for task in others:
            with pytest.raises(kontiki.ClosedError):
                await task
    assert client.describe_topic(f"{name}-t").partitions[0].end_offset == 1


@in_loop
async def test_a_flush_raises_a_timeout_or_the_first_failure(aio, name):
    await aio.create_topic(name)
    async with aio.producer() as producer:
        await producer.send(name, bytes(3 << 20))
        stored = await producer.send(name, "x")
        with pytest.raises(kontiki.FlushTimeoutError, match="2 records"):
            await producer.flush(0)
        errors = await asyncio.gather(producer.flush(), producer.flush(), return_exceptions=True)
        assert all(isinstance(error, kontiki.InvalidError) for error in errors)
        assert stored.result().offset == 0


def test_the_end_of_the_loop_reports_records_and_acknowledges_nothing(aio, name, caplog):
    async def handle(message):
        seen.append(message)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Future()

    async def main():
        await aio.create_topic(f"{name}-t")
        await aio.create_queue(name)
        await aio.send(name, "job")
        await aio.worker(name, handle).__aenter__()
        await until(lambda: seen)
        await aio.producer().send(f"{name}-t", "x")

    seen = []
    asyncio.run(main())
    assert seen[0].settled == "release" and "failed to store 1 records" in caplog.text
    with pytest.raises(kontiki.ClosedError, match="another event loop"):
        asyncio.run(aio.describe_queue(name))


@in_loop
async def test_a_failed_record_does_not_replace_a_cancellation(aio, name):
    await aio.create_topic(name)
    with pytest.raises(asyncio.CancelledError):
        async with aio, aio.producer() as producer:
            for each in producer, aio.producer():
                await each.send(name, bytes(3 << 20))
            raise asyncio.CancelledError


@pytest.mark.parametrize("wrap", [asyncio.shield, lambda it: asyncio.wait_for(it, 120)])
@in_loop
async def test_a_task_that_the_reader_starts_commits_for_it(aio, name, wrap):
    async def store():
        await consumer.commit()

    await fill(aio, name, 3)
    async with aio.consumer(name, assign=[(name, 0)], explicit_commit=True) as consumer:
        for offset in range(3):
            assert (await consumer.poll(max_records=1))[0].offset == offset
            await wrap(store())
            assert await aio.committed_offsets(name, name) == {0: offset + 1}


@in_loop
async def test_a_loop_continues_after_a_cancelled_step_and_commits_nothing(aio, name):
    await aio.create_topic(name)
    async with aio.consumer(name, name, explicit_commit=True) as consumer:
        records = aiter(consumer)
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(records), 0.1)
        await aio.unit().produce(name, "a").produce(name, "b").commit()
        assert [(await anext(records)).offset for _ in range(2)] == [0, 1]
    assert await aio.committed_offsets(name, name) == {0: None}
