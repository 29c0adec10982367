"""A worker combines its acknowledgements, and each message still gets its own result."""

import asyncio
import time

import pytest
from cluster import wait_until
from loops import cancel, in_loop, until

import kontiki
from kontiki._acknowledger import Acknowledger
from kontiki.v1 import errors_pb2

JOBS = 160


def test_threads_share_their_calls(client, name, monkeypatch):
    def slow(method, request, *arguments):
        calls.append(method)
        if method == "Queue/Acknowledge":
            time.sleep(0.02)
        if method == "Queue/ReceiveAttempt":
            unsettled = sum(not it.settled for it in seen)
            leased.append(unsettled + request.receive.max_messages)
        return attempt(method, request, *arguments)

    client.create_queue(name)
    client.send_batch(name, ["job"] * JOBS)
    seen, calls, leased, attempt = [], [], [], client.connection.attempt
    monkeypatch.setattr(client.connection, "attempt", slow)
    with client.worker(name, seen.append, concurrency=16):
        wait_until(lambda: len(seen) == JOBS)
    assert {it.settled for it in seen} == {"acknowledge"} and max(leased) == 16
    assert calls.count("Queue/Acknowledge") < JOBS / 2
    assert calls.count("Queue/ReceiveAttempt") < JOBS / 2


class Calls:
    """Records the receipts of each `Acknowledge`, and holds it until `resume` is set."""

    def __init__(self, aio, monkeypatch):
        self.receipts, self.resume, self.edit = [], asyncio.Event(), lambda response: None
        self._attempt = aio.connection.attempt_async
        monkeypatch.setattr(aio.connection, "attempt_async", self._held)

    async def _held(self, method, request, *arguments):
        if method != "Queue/Acknowledge":
            return await self._attempt(method, request, *arguments)
        self.receipts.append(list(request.receipts))
        await self.resume.wait()
        response = await self._attempt(method, request, *arguments)
        self.edit(response)
        return response


async def start(aio, name, calls, before=None):
    """Returns three messages that must wait, their tasks, and the task whose call is in flight."""
    await aio.create_queue(name)
    await aio.send_batch(name, ["job"] * 4)
    messages = await aio.receive(name, max_messages=4)
    if before is not None:
        await before(messages[-1])
    acknowledger = Acknowledger(aio.connection, name, lambda _: None)
    tasks = [asyncio.create_task(acknowledger.acknowledge(it)) for it in messages]
    await until(lambda: len(calls.receipts) == 1)
    return messages[1:], tasks[1:], tasks[0]


@in_loop
async def test_tasks_share_their_calls(aio, name, monkeypatch):
    await aio.create_queue(name)
    await aio.send_batch(name, ["job"] * JOBS)
    seen, calls = [], Calls(aio, monkeypatch)
    calls.resume.set()
    async with aio.worker(name, seen.append, concurrency=16):
        await until(lambda: len(seen) == JOBS)
    assert {it.settled for it in seen} == {"acknowledge"}
    assert len(calls.receipts) < JOBS / 2 and sum(map(len, calls.receipts)) >= JOBS


@in_loop
async def test_an_ended_lease_fails_only_its_message(aio, name, monkeypatch):
    async def end_lease(message):
        await aio.release(message)
        await aio.receive(name, wait=60)

    calls = Calls(aio, monkeypatch)
    messages, tasks, _ = await start(aio, name, calls, end_lease)
    calls.resume.set()
    *others, error = await asyncio.gather(*tasks, return_exceptions=True)
    assert others == [None, None] and isinstance(error, kontiki.LeaseEndedError)
    assert [it.settled for it in messages] == ["acknowledge", "acknowledge", "release"]
    assert calls.receipts[1:] == [[it.receipt for it in messages]]


@in_loop
async def test_only_the_receipt_with_a_retryable_error_is_repeated(aio, name, monkeypatch):
    def throttle(response):
        if len(response.results) == 3:
            response.results[1].error.kind = errors_pb2.ERROR_KIND_THROTTLED
        else:
            response.results[0].ClearField("error")

    calls = Calls(aio, monkeypatch)
    messages, tasks, _ = await start(aio, name, calls)
    calls.edit = throttle
    calls.resume.set()
    await asyncio.gather(*tasks)
    assert calls.receipts[2:] == [[messages[1].receipt]]
    assert {it.settled for it in messages} == {"acknowledge"}


@in_loop
async def test_a_failed_call_fails_each_of_its_messages(aio, name, monkeypatch):
    def deny(response):
        if len(response.results) == 3:
            raise kontiki.DeniedError("denied")

    calls = Calls(aio, monkeypatch)
    messages, tasks, _ = await start(aio, name, calls)
    calls.edit = deny
    calls.resume.set()
    errors = await asyncio.gather(*tasks, return_exceptions=True)
    assert [type(it) for it in errors] == [kontiki.DeniedError] * 3
    assert not any(it.settled for it in messages) and len(calls.receipts) == 2


@pytest.mark.parametrize("cancelled", [0, 1], ids=["sender", "waiter"])
@in_loop
async def test_a_cancelled_task_does_not_strand_the_others(aio, name, monkeypatch, cancelled):
    calls = Calls(aio, monkeypatch)
    messages, tasks, first = await start(aio, name, calls)
    await cancel(first)
    await until(lambda: len(calls.receipts) > 1)
    assert calls.receipts[-1] == [it.receipt for it in messages]
    await cancel(tasks.pop(cancelled))
    del messages[cancelled]
    calls.resume.set()
    await asyncio.gather(*tasks)
    assert {it.settled for it in messages} == {"acknowledge"}
