import pytest
from accounts import Account, Balances, Deposit, Deposited, deposit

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
