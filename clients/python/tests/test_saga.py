import json
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from accounts import Account, Deposit
from cluster import wait_until

import kontiki
from kontiki import cqrs


@dataclass
class Start:
    id: str
    amount: int
    delay: float


@dataclass
class Changed:
    state: str


@pytest.fixture
def sagas(client, store, name):
    @dataclass
    class Transfer(cqrs.Saga):
        category = "transfer"
        events = (Changed,)
        inputs = (Start,)

        state: str = "new"

        def react(self, input):
            match self.state, input:
                case "new", Start():
                    self.record(Changed("waiting"))
                    self.send(f"{name}-commands", Deposit(self.id, input.amount))
                    self.set_timeout("reply", input.delay)
                case "waiting", cqrs.CommandReply("Deposit", error):
                    self.record(Changed(error or "done"))
                case "waiting", cqrs.Timeout("reply"):
                    self.record(Changed("timed out"))
                    self.send(f"{name}-undo", Deposit(self.id, 0))

        def apply(self, event):
            self.state = event.state

    for queue in ("timeouts", "commands", "undo", "dead"):
        client.create_queue(f"{name}-{queue}")
    client.create_queue(name, settings={"dead_letter": f"{name}-dead"})
    return cqrs.Repository(client, Transfer, store=store.name, snapshot_every=1)


@pytest.fixture
def runner(sagas, name):
    return cqrs.SagaRunner(sagas, inbox=name, timeouts=f"{name}-timeouts")


def start(client, queue, id, amount, delay):
    body = json.dumps({"id": id, "amount": amount, "delay": delay})
    client.send(queue, kontiki.OutgoingMessage(body, headers={"type": "Start"}))


def take(client, queue):
    return wait_until(lambda: client.receive(queue, wait=1, lease=600))[0]


def test_a_saga_ends_by_a_reply_a_rejection_or_a_timeout(client, store, name, sagas, runner):
    handlers = cqrs.CommandHandlers(cqrs.Repository(client, Account, store=store.name))
    handlers.register(Deposit, Account.deposit)
    with runner:
        client.send(name, "malformed")
        assert take(client, f"{name}-dead").body == b"malformed"
        start(client, name, "late", 1, 0.1)
        assert json.loads(take(client, f"{name}-undo").body)["account"] == "late"
        with client.worker(f"{name}-commands", handlers):
            start(client, name, "a:1", 1, 600)
            start(client, name, "b", -1, 600)
            wait_until(lambda: sagas.load("a:1").state == "done")
            wait_until(lambda: sagas.load("b").state == "overdrawn")
    assert sagas.load("late").state == "timed out"
    assert client.describe_queue(f"{name}-timeouts").scheduled == 2


@pytest.mark.parametrize("first", [cqrs.CommandReply, cqrs.Timeout, None])
def test_when_reply_and_timeout_race_exactly_one_takes_effect(
    client, name, sagas, runner, monkeypatch, first
):
    start(client, name, "a", 1, 0)
    runner.handle(take(client, name))
    client.reply(take(client, f"{name}-commands"))
    inputs = [take(client, name), take(client, f"{name}-timeouts")]
    react, both_loaded = sagas.kind.react, threading.Barrier(2, timeout=60)

    def racing(saga, input):
        if saga.state == "waiting":
            both_loaded.wait()
            if first and not isinstance(input, first):
                wait_until(lambda: sagas.load("a").version == 2)
        react(saga, input)

    monkeypatch.setattr(sagas.kind, "react", racing)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(runner.handle, inputs))
    saga = sagas.load("a")
    timed_out = saga.state == "timed out"
    assert saga.version == 2
    assert first is None or timed_out == (first is cqrs.Timeout)
    assert [bool(message.settled) for message in inputs] == [True, timed_out]
    assert client.describe_queue(f"{name}-undo").available == timed_out


@pytest.mark.parametrize(("state", "version"), [("waiting", 4), ("paused", 3)])
def test_a_repeated_reply_has_no_effect(client, name, sagas, runner, state, version):
    start(client, name, "a", 1, 600)
    runner.handle(take(client, name))
    command = take(client, f"{name}-commands")
    for before in (state, "waiting"):
        sagas.update("a", lambda saga, before=before: saga.record(Changed(before)))
        client.reply(command)
        runner.handle(take(client, name))
    assert (sagas.load("a").state, sagas.load("a").version) == ("waiting", version)


def test_a_request_to_a_saga_is_not_taken_for_a_reply(client, name, sagas, runner):
    start(client, name, "a", 1, 600)
    message = take(client, name)
    message.headers += (("kontiki.reply-to", b"caller"), ("kontiki.correlation-id", b"1:2:3"))
    runner.handle(message)
    assert sagas.load("a").state == "waiting"


def test_a_step_whose_input_was_redelivered_has_no_effect(client, name, sagas, runner):
    start(client, name, "a", 1, 0)
    message = take(client, name)
    client.release(message)
    with pytest.raises(kontiki.LeaseEndedError):
        runner.handle(message)
    assert (sagas.load("a").version, client.describe_queue(f"{name}-commands").available) == (0, 0)


@pytest.mark.parametrize("id", ["deleted", "x" * 5000], ids=["tombstoned", "invalid"])
def test_an_input_whose_stream_is_unusable_is_rejected(client, store, name, runner, id):
    store.append(kontiki.NewEvent("transfer-deleted", "Changed", '{"state":"new"}'))
    store.delete_stream("transfer-deleted", tombstone=True)
    start(client, name, id, 1, 0)
    with pytest.raises(kontiki.Reject):
        runner.handle(take(client, name))


def test_a_step_that_sends_must_record_an_event(client, name, sagas, runner, monkeypatch):
    monkeypatch.setattr(sagas.kind, "react", lambda saga, _: saga.set_timeout("t", 1))
    start(client, name, "a", 1, 0)
    with pytest.raises(kontiki.InvalidError, match="without recording"):
        runner.handle(take(client, name))


def test_a_runner_raises_the_error_of_any_of_its_workers(client, name, runner):
    client.delete_queue(f"{name}-timeouts")
    with pytest.raises(kontiki.NotFoundError):
        runner.run()


def test_an_unknown_input_stays_for_a_newer_runner(client, name, sagas, runner, caplog):
    sagas.kind.inputs = ()
    start(client, name, "a", 1, 600)
    with runner:
        wait_until(lambda: "unknown type 'Start'" in caplog.text)
        sagas.kind.inputs = (Start,)
        wait_until(lambda: sagas.load("a").state == "waiting")


def test_an_unlisted_event_does_not_block_a_feed(client, store, name, runner):
    client.create_feed(f"{name}-feed", store.name, name)
    store.append(kontiki.NewEvent("other-1", "Unrelated"))
    with pytest.raises(kontiki.Reject):
        runner.handle(take(client, name))
