import enum
from collections import Counter, OrderedDict, defaultdict
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID, uuid4

import pytest
from accounts import Balances, deposit

import kontiki
from kontiki import cqrs


@dataclass(frozen=True)
class Credit:
    amount: int


@dataclass(frozen=True)
class Debit:
    amount: int


@dataclass(frozen=True)
class Bonus(Credit):
    reason: str


@dataclass
class Booked:
    id: str
    entry: Credit | Debit


@dataclass
class Stamped:
    id: UUID = field(init=False, default_factory=uuid4)


Side = enum.Enum("Side", ["LEFT"])
Size = enum.Enum("Size", ["SMALL"])
Reversed = make_dataclass("Reversed", [("id", str), ("entry", Credit | Debit)])


def holder(kind, state=lambda value: value):
    """Returns an aggregate class whose event and state have one field of the type `kind`."""

    @dataclass
    class Holder(cqrs.Aggregate):
        category = "holder"
        events = (make_dataclass("Set", [("value", kind)]),)
        value: kind = None

        def set(self, value):
            self.record(self.events[0](value))

        def apply(self, event):
            self.value = state(event.value)

    return Holder


@pytest.mark.parametrize(
    "kind, value",
    [
        (Credit | Debit, Debit(50)),
        (Credit | Bonus | None, Bonus(50, "loyal")),
        (list[Credit] | list[Debit], [Debit(50)]),
        (dict[int, tuple[Credit | Debit, ...]], {7: (Debit(1), Credit(1))}),
        (frozenset[Credit | Debit], frozenset([Debit(1), Credit(1)])),
        (Booked | Reversed, Reversed("a", Debit(50))),
        (list[Side | None], [Side.LEFT, Side.LEFT, None, None]),
    ],
)
def test_events_and_snapshots_load_with_their_classes(client, store, kind, value):
    repository = cqrs.Repository(client, holder(kind), store=store.name, snapshot_every=1)
    repository.update("a", lambda it: it.set(value))
    assert cqrs.Repository(client, holder(kind), store=store.name).load("a").value == value
    store.alter_stream("holder-a", truncate_before=1)
    assert repository.load("a").value == value


@pytest.mark.parametrize(
    "kind, value",
    [
        (Credit, Debit(50)),
        (list[Credit], [Bonus(50, "loyal")]),
        (Any, Debit(50)),
        (dict | Debit, Debit(50)),
        (Credit | dict, {"amount": 50}),
        (Credit | Debit, {"amount": 50}),
        (Credit | make_dataclass("Other", []), make_dataclass("Credit", ["amount"])(1)),
        (str | Decimal, Decimal(1)),
        (set[Decimal | str], {"007"}),
        (datetime | date, date(2030, 1, 2)),
        (Side | Size, Size.SMALL),
        (float, 2**53 + 1),
        (dict, {7: 1, "7": 2}),
        (Stamped, Stamped()),
        (list, [Debit(1)]),
        (list[dict], [Booked("a", Debit(1))]),
        (list[dict], [{"price": Decimal("1.50")}]),
        (dict[str, Any], {"on": date(2030, 1, 2)}),
        (dict, {7: 1}),
        (Any, Side.LEFT),
    ],
)
def test_an_event_that_would_load_as_another_value_is_refused(kind, value):
    aggregate = holder(kind)("a")
    with pytest.raises(kontiki.InvalidError, match="Set.value"):
        aggregate.set(value)
    assert aggregate.value is None


@pytest.mark.parametrize(
    "kind, value, loaded",
    [
        (float, 1, 1.0),
        (list[int], (1, 2), [1, 2]),
        (set[float], [1, 2, 2], {1.0, 2.0}),
        (dict[str, int], Counter("a"), {"a": 1}),
        (dict[str, Decimal | None], {"a": "1.50"}, {"a": Decimal("1.50")}),
        (str, UUID(int=1), str(UUID(int=1))),
        (Side, 1, Side.LEFT),
        (dict[str, list[str]], {7: [Decimal(1)]}, {"7": ["1"]}),
        (dict, {"a": (1, "b")}, {"a": [1, "b"]}),
        (Credit, {"amount": 1}, Credit(1)),
    ],
)
def test_a_harmless_conversion_is_accepted(kind, value, loaded):
    aggregate = holder(kind)("a")
    aggregate.set(value)
    assert aggregate.value == loaded


def test_only_ambiguous_values_are_tagged_and_untagged_ones_still_load(client, store):
    def repository(kind):
        return cqrs.Repository(client, holder(kind), store=store.name)

    card, cash = (make_dataclass(it, [("by", Literal[it])]) for it in ("card", "cash"))
    repository(card | cash).update("a", lambda it: it.set(cash("cash")))
    assert [event.data for event in store.read()] == [b'{"value":{"by":"cash"}}']
    repository(Credit | Debit).update("b", lambda it: it.set(Credit(1)))
    assert repository(Debit | Credit).load("b").value == Credit(1)
    store.append(kontiki.NewEvent("holder-c", "Set", '{"value":{"amount":1}}'))
    assert repository(Credit | Debit).load("c").value == Credit(1)


@pytest.mark.parametrize("state", [{7: 1}, defaultdict(int), {"a": (1,)}, {"a": Decimal(1)}])
def test_a_snapshot_that_would_change_the_state_is_skipped(client, store, caplog, state):
    kind = holder(dict, lambda _: state)
    repository = cqrs.Repository(client, kind, store=store.name, snapshot_every=1)
    repository.update("a", lambda it: it.set({}))
    assert repository.load("a").value is state
    assert "failed to store a snapshot" in caplog.text and "Holder.value" in caplog.text


def test_a_snapshot_keeps_shared_objects_and_ordered_dicts(client, store):
    shared = OrderedDict(b=[], a=[])
    state = {7: [shared, shared["a"]], 8: shared}
    kind = holder(dict[int, Any], lambda _: state)
    repository = cqrs.Repository(client, kind, store=store.name, snapshot_every=1)
    repository.update("a", lambda it: it.set({}))
    store.alter_stream("holder-a", truncate_before=1)
    loaded = repository.load("a").value
    assert loaded == state and type(loaded[8]) is OrderedDict
    assert loaded[7][0] is loaded[8] and loaded[7][1] is loaded[8]["a"] is not loaded[8]["b"]


def test_a_snapshot_with_a_shared_object_in_a_tuple_is_skipped(client, store, caplog):
    kind = holder(tuple, lambda _: ([],) * 2)
    repository = cqrs.Repository(client, kind, store=store.name, snapshot_every=1)
    repository.update("a", lambda it: it.set(()))
    assert not list(store.read("snapshot-holder-a")) and "Holder.value.1" in caplog.text


def test_a_snapshot_of_a_writer_that_ignores_tags_is_not_trusted(client, store):
    @dataclass
    class Signed(holder(Booked, lambda it: -1 if isinstance(it.entry, Debit) else 1)):
        value: int = 0

    repository = cqrs.Repository(client, Signed, store=store.name, snapshot_every=5)
    repository.update("a", lambda it: it.set(Booked("a", Debit(1))))
    data = '{"version":1,"state":{"value":1}}'
    store.append(kontiki.NewEvent("snapshot-holder-a", "Snapshot", data))
    assert repository.load("a").value == -1


def test_an_unverified_snapshot_is_used_only_without_the_events(client, store):
    kind = holder(dict, lambda _: {7: 1})
    repository = cqrs.Repository(client, kind, store=store.name, snapshot_every=5)
    repository.update("a", lambda it: it.set({}))
    data = '{"version":1,"state":{"value":{"7":1}}}'
    store.append(kontiki.NewEvent("snapshot-holder-a", "Snapshot", data))
    assert repository.load("a").value == {7: 1}
    store.alter_stream("holder-a", truncate_before=1)
    assert repository.load("a").value == {"7": 1}


def test_commands_queries_and_replies_keep_their_classes(client, store, name):
    @dataclass
    class Echo(cqrs.Query[list[Credit | Debit]]):
        entry: Credit | Debit

    repository = cqrs.Repository(client, holder(Credit | Debit), store=store.name)
    commands, queries = cqrs.CommandHandlers(repository), cqrs.QueryHandlers(client)
    commands.register(Booked, lambda it, command: it.set(command.entry))
    queries.register(Echo, lambda query: [query.entry])
    client.create_queue(name)
    with client.worker(name, commands):
        cqrs.CommandBus(client, name).send(Booked("a", Debit(50)))
    assert repository.load("a").value == Debit(50)
    with client.worker(name, queries):
        assert cqrs.QueryBus(client, name).send(Echo(Debit(50))) == [Debit(50)]


def test_a_read_model_keeps_classes_or_reports_the_ambiguity(client, store, name):
    class Entries(Balances):
        def project(self, event, stored, view):
            view.put("field", [Booked("a", Debit(1))])
            view.put("declared", [Credit(1), Debit(1)], list[Credit | Debit])
            view.put("distinct", Bonus(1, "loyal"))
            view.put("ambiguous", Debit(1))

    deposit(store, 1)
    model = cqrs.ReadModel(client, name, store=store.name)
    Entries(model).catch_up()
    assert model.get("field", list[Booked]) == [Booked("a", Debit(1))]
    assert model.get("declared", list[Credit | Debit]) == [Credit(1), Debit(1)]
    assert model.get("distinct", Credit | Bonus) == Bonus(1, "loyal")
    assert model.get("ambiguous", dict) == {"amount": 1}
    with pytest.raises(kontiki.InvalidError, match="fits Credit and Debit"):
        model.get("ambiguous", Credit | Debit)
