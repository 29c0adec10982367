import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from accounts import Account, Deposit, Deposited, deposit
from cluster import wait_until

import kontiki
from kontiki import cqrs


@pytest.fixture
def calls():
    """The commands that have reached the aggregate."""
    return []


@pytest.fixture
def handlers(client, store, name, calls):
    client.create_queue(f"{name}-dead")
    client.create_queue(name, settings={"dead_letter": f"{name}-dead"})
    handlers = cqrs.CommandHandlers(cqrs.Repository(client, Account, store=store.name))
    handlers.register(Deposit, lambda account, c: calls.append(c) or account.deposit(c))
    return handlers


@pytest.fixture
def bus(client, name, handlers):
    with client.worker(name, handlers, concurrency=4):
        yield cqrs.CommandBus(client, name, attempt_timeout=60)


def test_a_repeat_gets_the_first_reply_without_reaching_the_aggregate(
    client, store, name, bus, calls
):
    deposit(store, 1, account="b")
    first = bus.send(Deposit("a", 5), command_id="1")
    assert (first, bus.send(Deposit("a", 5))) == (cqrs.Receipt(1, 2), cqrs.Receipt(2, 3))
    assert bus.send(Deposit("a", 5), command_id="1") == first
    assert len(calls) == 2
    stored = client.describe_key(f"command:{name}:1").result
    assert json.loads(stored) == {"stream": "account-a", "version": 1}
    store.delete_stream("account-a", tombstone=True)
    assert bus.send(Deposit("a", 5), command_id="1").version == 1
    with pytest.raises(cqrs.RejectedError, match="deleted"):
        bus.send(Deposit("a", 5))


def test_a_rejection_is_stored_and_its_events_are_not(client, store, name, bus):
    for _ in range(2):
        with pytest.raises(cqrs.RejectedError, match="^overdrawn$"):
            bus.send(Deposit("a", -1), command_id="1")
        deposit(store, 100)
    assert store.head() == 2
    assert client.describe_key(f"command:{name}:1").result == b'{"error":"overdrawn"}'


def test_conflicting_and_repeated_commands_each_take_effect_once(store, bus):
    def send(number):
        return bus.send(Deposit("a", 1), command_id=str(number // 2))

    with ThreadPoolExecutor(4) as pool:
        receipts = list(pool.map(send, range(20)))
    assert receipts[0::2] == receipts[1::2]
    assert sorted(receipt.version for receipt in receipts[0::2]) == list(range(1, 11))
    assert store.head() == 10


def test_a_command_is_decided_again_after_a_conflict(store, handlers, bus):
    def overtaken(account, command):
        if account.version == 1:
            deposit(store, -5)
        account.deposit(command)

    deposit(store, 5)
    handlers.register(Deposit, overtaken)
    with pytest.raises(cqrs.RejectedError, match="overdrawn"):
        bus.send(Deposit("a", -5))


@pytest.mark.parametrize("method", ["Requests/Request", "Transactions/Commit"])
def test_a_lost_response_does_not_repeat_a_command(store, bus, lose_response, method):
    lose_response(method)
    assert (bus.send(Deposit("a", 5)), store.head()) == (cqrs.Receipt(1, 1), 1)


def test_a_handler_that_fails_gets_the_command_again(store, handlers, bus, calls):
    def flaky(account, command):
        account.deposit(command)
        calls.append(command)
        assert len(calls) > 1

    handlers.register(Deposit, flaky)
    assert (bus.send(Deposit("a", 5)), store.head()) == (cqrs.Receipt(1, 1), 1)


def test_without_a_handler_the_outcome_is_unknown(client, name, handlers):
    with pytest.raises(kontiki.UnknownOutcomeError):
        cqrs.CommandBus(client, name, timeout=0.5, attempt_timeout=0.2).send(Deposit("a", 5))


def test_a_malformed_command_is_refused_or_dead_lettered(client, store, name, bus):
    for command, error in [(Deposited(1), "unknown type"), (Deposit("a", "x"), "amount is 'x'")]:
        with pytest.raises(cqrs.RejectedError, match=error):
            bus.send(command)
    client.send(name, "no type")
    [dead] = wait_until(lambda: client.receive(f"{name}-dead"))
    assert (dead.body, store.head()) == (b"no type", 0)
    body = '{"account":"a","amount":1}'
    client.send(name, kontiki.OutgoingMessage(body, headers={"type": "Deposit"}))
    wait_until(lambda: store.head() == 1)


def receive_deposit(client, name, amount):
    """Sends and receives a command whose reply goes to a queue."""
    client.create_queue(f"{name}-replies")
    headers = {"type": "Deposit", "command-id": "1", "reply-to": f"queue:{name}-replies"}
    body = json.dumps({"account": "a", "amount": amount})
    client.send(name, kontiki.OutgoingMessage(body, headers=headers))
    return client.receive(name, wait=60)[0]


def test_a_command_whose_aggregate_cannot_be_loaded_is_not_refused(client, store, name, handlers):
    store.append(kontiki.NewEvent("account-a", "FromNewerVersion"))
    with pytest.raises(cqrs.UndecodableEventError):
        handlers(receive_deposit(client, name, 1))
    assert client.describe_queue(f"{name}-replies").available == 0


@pytest.mark.parametrize(("amount", "error"), [(1, None), (-1, b"overdrawn")])
def test_a_redelivery_repeats_a_reply_that_did_not_reach_its_queue(
    client, name, handlers, calls, amount, error
):
    message = receive_deposit(client, name, amount)
    client.delete_queue(f"{name}-replies")
    with pytest.raises(kontiki.NotFoundError):
        handlers(message)
    client.create_queue(f"{name}-replies")
    client.release(message)
    with client.worker(name, handlers):
        [reply] = wait_until(lambda: client.receive(f"{name}-replies"))
    assert (reply.header("kontiki.reply-error"), len(calls)) == (error, 1)


@dataclass
class Split(cqrs.Query[list[Deposited] | None]):
    parts: int


def test_a_query_returns_its_declared_type_or_the_error(client, name):
    def split(query):
        return None if query.parts < 0 else [Deposited(6 // query.parts)] * query.parts

    client.create_queue(name)
    handlers, bus = cqrs.QueryHandlers(client), cqrs.QueryBus(client, name)
    with client.worker(name, handlers):
        with pytest.raises(cqrs.RejectedError, match="unknown type 'Split'"):
            bus.send(Split(1))
        handlers.register(Split, split)
        assert (bus.send(Split(2)), bus.send(Split(-1))) == ([Deposited(3)] * 2, None)
        with pytest.raises(cqrs.RejectedError, match="by zero"):
            bus.send(Split(0))


@pytest.mark.parametrize("has_reply_queue", [False, True])
@pytest.mark.parametrize("problem", ["unknown type", "expected int"])
def test_a_command_stays_for_a_newer_worker(
    client, store, name, handlers, caplog, has_reply_queue, problem
):
    older = cqrs.CommandHandlers(cqrs.Repository(client, Account, store=store.name))
    if problem == "expected int":
        older.register(Deposit, lambda account, _: account.record(Deposited("x")))
    headers = {"type": "Deposit", "reply-to": f"queue:{name}-dead" if has_reply_queue else ""}
    client.send(name, kontiki.OutgoingMessage('{"account":"a","amount":1}', headers=headers))
    with client.worker(name, older):
        wait_until(lambda: problem in caplog.text)
    with client.worker(name, handlers):
        wait_until(lambda: store.head() == 1)


def test_a_caller_can_tell_an_unknown_type_from_a_rejection(handlers, bus):
    with pytest.raises(cqrs.UnknownTypeError):
        bus.send(Deposited(1), command_id="1")
    handlers.register(Deposited, Account.record)
    assert bus.send(Deposited(1), command_id="1").version == 1


def test_a_named_exception_rejects_at_once(store, handlers, bus, calls):
    def refuse(account, command):
        calls.append(account.deposit(command))
        raise ValueError("the account is frozen")

    handlers.register(Deposit, refuse, reject_on=ValueError)
    for _ in range(2):
        with pytest.raises(cqrs.RejectedError, match="^the account is frozen$"):
            bus.send(Deposit("a", 5), command_id="1")
    assert (len(calls), store.head()) == (1, 0)
    with pytest.raises(kontiki.InvalidError, match="reject_on"):
        handlers.register(Deposit, refuse, reject_on="ValueError")


def test_an_event_that_cannot_be_stored_is_no_rejection(client, store, name, handlers):
    repository = cqrs.Repository(client, Account, store=store.name)
    faulty = cqrs.CommandHandlers(repository, reject_on=[ValueError])
    faulty.register(Deposit, lambda account, _: account.record(Deposited("x")))
    with pytest.raises(kontiki.KontikiError, match="expected int"):
        faulty(receive_deposit(client, name, 1))
    assert client.describe_key(f"command:{name}:1") is None


def test_a_timeout_names_the_last_exception(client, name, handlers, bus, calls):
    def fail(account, command):
        calls.append(command)
        raise OSError("first") if len(calls) == 1 else KeyError("later")

    handlers.register(Deposit, fail, reject_on=ValueError)
    for timeout in (1, 4, 16, 64):  # A slow machine may not reach the second failure in time.
        with pytest.raises(kontiki.UnknownOutcomeError) as caught:
            cqrs.CommandBus(client, name, timeout=timeout).send(Deposit("a", 5), command_id="1")
        if "later" in str(caught.value):
            break
    caught.match("last raised KeyError: 'later'")
    # An older caller would take the report for a receipt.
    with pytest.raises(kontiki.UnknownOutcomeError):
        client.request(name, '{"account":"b","amount":1}', headers={"type": "Deposit"}, timeout=0.3)
    handlers.register(Deposit, Account.deposit)
    assert bus.send(Deposit("a", 5), command_id="1").version == 1


@pytest.mark.parametrize("winner", [1, 2])
def test_a_query_takes_the_first_reply_to_any_attempt(client, name, winner):
    client.create_queue(name)
    with ThreadPoolExecutor() as pool:
        result = pool.submit(cqrs.QueryBus(client, name, attempt_timeout=0.2).send, Split(1))
        attempts = [client.receive(name, wait=60)[0] for _ in range(2)]
        client.reply(attempts[winner - 1], "[]")
        assert result.result() == []
