import threading

import pytest
from cluster import wait_until

import kontiki


def is_empty(client, queue):
    info = client.describe_queue(queue)
    return info.available + info.leased + info.scheduled == 0


def test_a_message_is_released_extended_and_acknowledged(client, name):
    client.create_queue(name)
    sent = client.send(name, kontiki.OutgoingMessage("a", key="k", headers={"h": "v"}))
    client.send(name, kontiki.OutgoingMessage("later", delay=3600))
    [first] = client.receive(name, max_messages=5)
    assert (first.id, first.body, first.key, first.header("h")) == (sent, b"a", b"k", b"v")
    client.release(first, error="é" * 2000, error_class="no spaces")
    [second] = client.receive(name, wait=30)
    assert (second.deliveries, second.failures) == (2, 1)
    with pytest.raises(kontiki.LeaseEndedError):
        client.acknowledge(first)
    client.extend(second, 60)
    client.acknowledge(second)
    info = client.describe_queue(name)
    assert (info.available, info.leased, info.scheduled) == (0, 0, 1)


def test_the_end_of_a_handler_decides_the_settlement(client, name):
    client.create_queue(f"{name}-dead")
    client.create_queue(name, settings={"dead_letter": f"{name}-dead", "attempts_max": 2})
    client.send_batch(name, ["ok", "reject", "fail", "retry", "unit"])
    calls = []

    def handle(message):
        calls.append(message.body.decode())
        if message.body == b"reject":
            raise kontiki.Reject("unusable")
        if message.body == b"fail":
            raise KeyError("broken")
        if message.body == b"retry" and message.deliveries == 1:
            raise kontiki.Retry(delay=0.01)
        if message.body == b"unit" and message.deliveries == 1:
            client.unit().release(message).commit()

    with client.worker(name, handle, concurrency=2):
        wait_until(lambda: len(calls) == 8 and client.describe_queue(f"{name}-dead").available == 2)
    assert sorted(calls) == sorted(["ok", "reject", *["fail", "retry", "unit"] * 2])
    dead = client.receive(f"{name}-dead", max_messages=5)
    errors = {message.body: message.header("kontiki.dlq.error") for message in dead}
    assert errors == {b"reject": b"unusable", b"fail": b"KeyError: 'broken'"}
    assert is_empty(client, name)


def test_a_unit_whose_response_was_lost_causes_no_warning(client, name, lose_response, caplog):
    def handle(message):
        client.unit().acknowledge(message).key(name).commit()

    client.create_queue(name)
    client.send_batch(name, ["first", "duplicate"])
    lose_response("Transactions/Commit")
    with client.worker(name, handle):
        wait_until(lambda: is_empty(client, name))
    assert "failed to settle" not in caplog.text


def test_a_redrive_returns_its_counts_or_raises_its_failure(client, name):
    dead, strict = f"{name}-dead", f"{name}-strict"
    client.create_queue(dead)
    client.create_queue(name, settings={"dead_letter": dead})
    client.send_batch(name, ['{"n": 1}', '{"n": 2}', "text"])
    for message in client.receive(name, max_messages=3):
        client.reject(message)
    wait_until(lambda: client.describe_queue(dead).available == 3)
    assert client.redrive(dead, dry_run=True).moved == 3
    assert client.redrive(dead, cel="body.n == 2") == kontiki.Redriven(3, 1, 0, 1)
    assert [it.body for it in client.receive(name, max_messages=3, wait=60)] == [b'{"n": 2}']
    client.schemas().register(name, kontiki.Schema("json", '{"type": "object"}'))
    client.create_queue(strict, settings={"schema_subject": name})
    with pytest.raises(kontiki.ConflictError, match="stopped after 1 messages"):
        client.redrive(dead, to=strict)


def test_a_redrive_fails_if_a_selected_message_stays(client, name):
    target = f"{name}-new"
    client.create_queue(name, settings={"lease_ms": "1h"})
    client.create_queue(target)
    client.send_batch(name, ["leased", kontiki.OutgoingMessage("later", delay=3600)])
    assert len(client.receive(name, wait=60)) == 1
    assert client.redrive(name, to=target, dry_run=True) == kontiki.Redriven(2, 1, 1, 0)
    with pytest.raises(kontiki.ConflictError, match="1 of the selected messages could not"):
        client.redrive(name, to=target)
    assert client.describe_queue(target).scheduled == 1


def test_a_stopped_worker_extends_leases_until_its_handlers_finish(client, name):
    client.create_queue(name, settings={"lease_ms": 2000})
    client.send_batch(name, ["a", "b"])
    started, finish = threading.Barrier(3), threading.Event()
    with client.worker(
        name, lambda _: (started.wait(60), finish.wait(60)), concurrency=2
    ) as worker:
        started.wait(60)
        worker.stop()
        stolen = client.receive(name, wait=3)
        finish.set()
    assert stolen == [] and is_empty(client, name)


def test_a_fifo_group_stays_in_order_after_a_failure(client, name):
    client.create_queue(name, settings={"fifo": True})
    client.send_batch(name, [kontiki.OutgoingMessage(str(n), group=str(n % 2)) for n in range(12)])
    done = {"0": [], "1": []}

    def handle(message):
        if message.body in (b"0", b"5") and not message.failures:
            raise kontiki.Retry()
        done[message.group].append(int(message.body))

    with client.worker(name, handle, concurrency=8):
        wait_until(lambda: is_empty(client, name))
    assert done == {"0": list(range(0, 12, 2)), "1": list(range(1, 12, 2))}


@pytest.mark.parametrize("counted", ["deliveries", "failures"])
def test_a_worker_holds_one_last_attempt_at_a_time(client, name, monkeypatch, counted):
    """Otherwise, a handler that crashes the process would make dead letters of all of them."""
    monkeypatch.setattr("kontiki._dispatch._LIMIT_SECONDS", 600)
    client.create_queue(name, settings={"attempts_max": 2, "attempts_counted": counted})
    client.send_batch(name, list("abcde"))
    for message in client.receive(name, max_messages=5):
        client.release(message, delay=0, error="crash")
    seen = []

    def handle(message):
        seen.append((message.body, message.deliveries, client.describe_queue(name).leased))

    with client.worker(name, handle, concurrency=8):
        wait_until(lambda: is_empty(client, name))
    assert sorted(seen) == [(it.encode(), 2, 1) for it in "abcde"]


@pytest.mark.parametrize(
    ("settings", "releases", "limit"),
    [
        ({"attempts_max": 1}, 0, 600),
        ({"attempts_max": 2, "attempts_counted": "failures"}, 2, 600),
        ({"attempts_max": 2}, 1, 0.5),
    ],
)
def test_slow_jobs_run_concurrently(client, name, monkeypatch, settings, releases, limit):
    monkeypatch.setattr("kontiki._dispatch._LIMIT_SECONDS", limit)
    client.create_queue(name, settings=settings)
    client.send_batch(name, list("abc"))
    for _ in range(releases):
        for message in client.receive(name, max_messages=3):
            client.release(message)
    client.send(name, "new")
    started = threading.Barrier(5)
    with client.worker(name, lambda _: started.wait(20), concurrency=4):
        started.wait(20)


def test_a_worker_stops_at_an_error_that_a_retry_cannot_fix(client, name):
    client.create_queue(name)
    with pytest.raises(kontiki.InvalidError, match="lease"):
        client.worker(name, print, lease=30 * 86_400).run()
    worker = client.worker(name, print)
    client.delete_queue(name)
    with pytest.raises(kontiki.NotFoundError):
        worker.run()


def test_async_handlers_are_refused(client, name):
    async def handle(message):
        pass

    for create in (client.worker, client.serve):
        with pytest.raises(kontiki.InvalidError, match="async"):
            create(name, handle)


def test_requests_get_replies_and_errors(client, name):
    client.create_queue(name)
    with pytest.raises(kontiki.UnknownOutcomeError) as raised:
        client.request(name, "1", timeout=0.5)
    assert raised.value.outcome_unknown
    client.send(name, "7")  # Has no reply address, and must not block the queue.
    with client.serve(name, lambda message: str(int(message.body) * 2)):
        assert client.request(name, "21").body == b"42"
        with pytest.raises(kontiki.RequestFailedError, match="invalid literal"):
            client.request(name, "x")
    assert is_empty(client, name)


def test_each_message_has_one_effect_while_a_node_is_killed(cluster, client, name):
    out = f"{name}-out"
    client.create_queue(name, settings={"lease_ms": 3000})
    client.create_queue(out)
    client.send_batch(name, map(str, range(200)))
    busy, killed = threading.Event(), threading.Event()

    def handle(message):
        if message.body == b"50":
            busy.set()
            killed.wait(60)
        client.unit().send(out, message.body).acknowledge(message).commit()

    with client.worker(name, handle, concurrency=4):
        assert busy.wait(60)
        cluster.kill(cluster.addresses.index(client.connection.node().address))
        killed.set()
        wait_until(lambda: is_empty(client, name))
    results = client.receive(out, max_messages=1000)
    assert sorted(int(message.body) for message in results) == list(range(200))
