from concurrent.futures import Future

import pytest
from accounts import Account, Balances, Deposit, Deposited, deposit
from cluster import wait_until

import kontiki
from kontiki import cqrs


async def coroutine(*_):
    pass


def generator(*_):
    yield Deposited(1)


async def async_generator(*_):
    yield Deposited(1)


@pytest.mark.parametrize("function", [coroutine, generator, async_generator])
def test_a_function_whose_body_would_not_run_is_refused(client, name, function):
    saga = type("Lazy", (cqrs.Saga,), {"react": function})
    projector = type("Lazy", (Balances,), {"project": function})
    for create in (
        lambda: client.worker(name, function),
        lambda: client.worker(name, type("Handler", (), {"__call__": function})()),
        lambda: client.serve(name, function),
        lambda: cqrs.QueryHandlers(client).register(Deposit, function),
        lambda: cqrs.Repository(client, type("Lazy", (Account,), {"apply": function})),
        lambda: cqrs.CommandHandlers(cqrs.Repository(client, Account)).register(Deposit, function),
        lambda: cqrs.SagaRunner(cqrs.Repository(client, saga), inbox=name, timeouts=name),
        lambda: projector(cqrs.ReadModel(client, name)),
    ):
        with pytest.raises(kontiki.InvalidError, match="use a plain one"):
            create()


def test_a_handler_that_returns_events_fails(client, store, name):
    handlers = cqrs.CommandHandlers(cqrs.Repository(client, Account, store=store.name))
    handlers.register(Deposit, lambda *_: [Deposited(1)])
    client.create_queue(name)
    body = '{"account":"a","amount":1}'
    client.send(name, kontiki.OutgoingMessage(body, headers={"type": "Deposit"}))
    [message] = client.receive(name, wait=60)
    with pytest.raises(TypeError, match="returned a list"):
        handlers(message)
    assert not message.settled


def test_a_projector_stops_if_a_wrapper_returns_a_generator(client, store, name):
    projector = type("Wrapped", (Balances,), {"project": lambda *_: generator()})
    deposit(store, 1)
    with pytest.raises(cqrs.EventFailedError, match="returned a generator"):
        projector(cqrs.ReadModel(client, name, store=store.name)).catch_up()


def failed_future():
    future = Future()
    future.set_exception(OSError("disk full"))
    return future


@pytest.mark.parametrize(
    "method, function",
    [
        *(("worker", it) for it in (coroutine, generator, async_generator, failed_future)),
        ("worker", lambda: [coroutine()]),
        ("serve", coroutine),
    ],
)
def test_a_message_stays_if_its_handler_returns_unfinished_work(client, name, method, function):
    client.create_queue(name)
    client.send(name, "job")
    seen = []
    with getattr(client, method)(name, lambda message: seen.append(message) or function()):
        assert wait_until(lambda: seen and seen[0].settled) == "release"


@pytest.mark.parametrize("function", [coroutine, generator, async_generator])
def test_a_repository_fails_if_a_change_or_apply_has_not_run(client, store, function):
    wrapped = type("Wrapped", (Account,), {"apply": lambda *_: function()})
    deposit(store, 1)
    for call in (
        lambda: cqrs.Repository(client, Account, store=store.name).update("a", function),
        lambda: cqrs.Repository(client, wrapped, store=store.name).load("a"),
        lambda: wrapped("a").record(Deposited(1)),
    ):
        with pytest.raises(TypeError, match="which nothing runs"):
            call()


def test_a_stop_iteration_keeps_its_name(client, name):
    client.create_queue(name)
    with client.serve(name, lambda _: next(iter(()))):
        with pytest.raises(kontiki.RequestFailedError, match="^StopIteration$"):
            client.request(name, "x")
