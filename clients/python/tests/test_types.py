"""Events with TypedDict, NamedTuple, pydantic models and keys that are not text."""

from collections import namedtuple
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any, NamedTuple, TypedDict
from uuid import UUID

import pydantic
import pytest
import typing_extensions
from test_round_trip import Credit, Debit, Side, holder

import kontiki
from kontiki import cqrs

DAY = date(2030, 1, 2)


class Line(TypedDict):
    price: Decimal
    entry: "typing_extensions.NotRequired[Credit | Debit]"


class Label(typing_extensions.TypedDict):
    price: str


class Tree(TypedDict):
    children: "list[Tree]"


class Stay(NamedTuple):
    day: date
    nights: int = 1


Pair = namedtuple("Pair", "a b")


class Card(pydantic.BaseModel, strict=True):
    expires: date = pydantic.Field(alias="expiresOn")
    limit: Decimal = Decimal(0)


class Voucher(Card):
    pass


class Wallet(pydantic.BaseModel):
    id: str
    cards: list[Card | Voucher]


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


Days = pydantic.RootModel[list[date]]
CARD, VOUCHER = Card(expiresOn=DAY), Voucher(expiresOn=DAY)


def test_events_and_snapshots_load_with_their_classes(client, store):
    cases = [
        (list[Line], [{"price": Decimal("1.50")}, {"price": Decimal(1), "entry": Debit(1)}]),
        (Label | None, {"price": "free"}),
        (Tree, {"children": [{"children": []}]}),
        (tuple[Stay, Pair], (Stay(DAY), Pair(1, "b"))),
        (Wallet, Wallet(id="a", cards=[CARD])),
        (list[Card | Voucher], [VOUCHER, CARD]),
        (Days, Days([DAY])),
        (dict[UUID, dict[date, dict[Side, int]]], {UUID(int=1): {DAY: {Side.LEFT: 1}}}),
        (dict[Decimal, dict[float, dict[bool, int]]], {Decimal("1.0"): {0.5: {True: 1}}}),
        (dict[Stay, dict[tuple[int, str] | None, int]], {Stay(DAY): {(1, "a"): 1, None: 2}}),
        (dict[Credit | Debit, int], {Credit(1): 1, Debit(1): 2}),
    ]
    for id, (kind, value) in enumerate(cases):
        repository = cqrs.Repository(client, holder(kind), store=store.name, snapshot_every=1)
        repository.update(str(id), lambda it, value=value: it.set(value))
        from_events = cqrs.Repository(client, holder(kind), store=store.name).load(str(id))
        store.alter_stream(f"holder-{id}", truncate_before=1)
        assert repr(from_events.value) == repr(repository.load(str(id)).value) == repr(value)


@pytest.mark.parametrize(
    "kind, value",
    [
        (Line, {}),
        (Label | Line, {"price": Decimal(1)}),
        (Stay, (DAY, 1, 2)),
        (Pair | Stay, Stay(DAY)),
        (list | Pair, Pair(1, 2)),
        (Card, VOUCHER),
        (Any, CARD),
        (Wallet, Wallet(id="a", cards=[VOUCHER])),
        (Login, Login(password="secret")),
        (dict[str | UUID, int], {UUID(int=1): 1}),
        (dict[date, int], {DAY: 1, str(DAY): 2}),
        (dict[date, int], {"soon": 1}),
    ],
)
def test_an_event_that_would_not_load_as_the_same_value_is_refused(kind, value):
    with pytest.raises(kontiki.InvalidError, match="Set.value"):
        holder(kind)("a").set(value)


def test_a_model_can_be_a_command_or_an_event(client, store, name):
    @dataclass
    class Owner(cqrs.Aggregate):
        category, events = "owner", (Card,)
        card: Card | None = None

        def apply(self, event):
            self.card = event

    repository = cqrs.Repository(client, Owner, store=store.name)
    handlers = cqrs.CommandHandlers(repository)
    handlers.register(Wallet, lambda owner, command: owner.record(command.cards[0]))
    client.create_queue(name)
    with client.worker(name, handlers):
        cqrs.CommandBus(client, name).send(Wallet(id="a", cards=[CARD]))
    assert repository.load("a").card == CARD
    assert [it.data for it in store.read()] == [b'{"expiresOn":"2030-01-02","limit":"0"}']
