import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import timedelta

import pytest
from accounts import Account, Deposit, Deposited, deposit
from cluster import wait_until

import kontiki
from kontiki import cqrs


@pytest.fixture
def accounts(client, store):
    return cqrs.Repository(client, Account, store=store.name)


@pytest.fixture
def with_snapshots(client, store):
    return cqrs.Repository(client, Account, store=store.name, snapshot_every=2)


def test_a_save_advances_the_version(accounts, store):
    account = Account("a")
    for count in (1, 2):
        account.record(Deposited(5))
        assert (accounts.save(account), account.version) == (count, count)
    assert accounts.save(account) == 0
    assert accounts.load("a") == account
    assert {(e.type, e.data) for e in store.read("account-a")} == {("Deposited", b'{"amount":5}')}


def test_a_stale_aggregate_is_not_saved(accounts, store):
    account = accounts.load("a")
    deposit(store, 1, 2)
    account.record(Deposited(5))
    with pytest.raises(kontiki.AppendConflictError) as caught:
        accounts.save(account)
    assert (caught.value.expected, caught.value.actual.count) == (kontiki.Count(0), 2)


def test_concurrent_updates_all_take_effect(accounts):
    def update(_):
        accounts.update("a", lambda account: account.record(Deposited(account.version)))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(update, range(12)))
    assert accounts.load("a").balance == sum(range(12))


def test_an_event_that_cannot_be_loaded_is_neither_recorded_nor_skipped(accounts, store):
    account = Account("a")
    for event in (Deposited("five"), Deposit("a", 5)):
        with pytest.raises(kontiki.InvalidError):
            account.record(event)
    assert accounts.save(account) == 0
    store.append(kontiki.NewEvent("account-a", "Unknown"))
    with pytest.raises(
        cqrs.UndecodableEventError, match="event 0 of stream 'account-a'.*'Unknown'"
    ):
        accounts.load("a")


def test_an_aggregate_is_loaded_as_of_a_time(with_snapshots, store):
    deposit(store, 1)
    [first] = store.read()
    wait_until(lambda: deposit(store, 0, account="b") and list(store.read())[-1].time > first.time)
    with_snapshots.update("a", lambda account: account.record(Deposited(10)))
    earlier = with_snapshots.load("a", as_of=first.time)
    assert (earlier.balance, earlier.version) == (1, 1)


def test_a_load_starts_at_the_snapshot(with_snapshots, store):
    for _ in range(5):
        with_snapshots.update("a", lambda account: account.record(Deposited(1)))
    [snapshot] = store.read("snapshot-account-a")
    assert json.loads(snapshot.data) == {"version": 4, "state": {"balance": 4}}
    store.alter_stream("account-a", truncate_before=4)
    account = with_snapshots.load("a")
    assert (account.balance, account.version) == (5, 5)


@pytest.mark.parametrize("state", [{}, {"balance": "x"}, {"balance": 9, "removed": 1}])
def test_a_snapshot_of_another_shape_is_ignored(with_snapshots, store, state):
    deposit(store, 1)
    data = json.dumps({"version": 1, "state": state})
    store.append(kontiki.NewEvent("snapshot-account-a", "Snapshot", data))
    assert with_snapshots.load("a").balance == 1


def test_a_deleted_aggregate_starts_again_without_its_snapshot(with_snapshots, store):
    deposit(store, 5)
    with_snapshots.update("a", lambda account: account.record(Deposited(5)))
    store.delete_stream("account-a")
    assert with_snapshots.load("a").balance == 0
    deposit(store, 1)
    account = with_snapshots.load("a")
    assert (account.balance, account.version) == (1, 3)
    store.delete_stream("account-a")
    assert with_snapshots.update("a", lambda account: account.record(Deposited(2))) > 0


def test_snapshots_need_a_dataclass(client):
    class Plain(Account):
        limit: int = 0

    with pytest.raises(kontiki.InvalidError, match="@dataclass"):
        cqrs.Repository(client, Plain, snapshot_every=1)


@pytest.mark.parametrize(
    "limit", [{"truncate_before": 3}, {"truncate_before": 4}, {"count_max": 1}, {"age_max": 1}]
)
def test_a_partial_history_is_not_loaded(accounts, with_snapshots, store, limit):
    for _ in range(2):
        with_snapshots.update("a", lambda account: account.record(Deposited(1)))
    deposit(store, 1, 1)
    time = next(iter(store.read("account-a"))).time
    assert accounts.load("a", as_of=time - timedelta(seconds=1)).version == 0
    store.alter_stream("account-a", **limit)
    wait_until(lambda: len(list(store.read("account-a"))) < 2)
    for repository, as_of, at in [
        (accounts, None, 0),
        (accounts, time, 0),
        (with_snapshots, None, 2),
    ]:
        with pytest.raises(cqrs.IncompleteHistoryError, match=f"event {at} of"):
            repository.load("a", as_of=as_of)


def test_a_new_field_does_not_replace_the_only_snapshot(client, with_snapshots, store):
    @dataclass
    class Noted(Account):
        note: str = ""

    for _ in range(3):
        with_snapshots.update("a", lambda account: account.record(Deposited(10)))
    store.alter_stream("account-a", truncate_before=2)
    newer = cqrs.Repository(client, Noted, store=store.name, snapshot_every=2)
    with pytest.raises(cqrs.IncompleteHistoryError):
        newer.update("a", lambda account: account.record(Deposited(10)))
    assert with_snapshots.load("a").balance == 30
    migrated = '{"version":2,"state":{"balance":20,"note":""}}'
    store.append(kontiki.NewEvent("snapshot-account-a", "Snapshot", migrated))
    assert newer.load("a").balance == 30


def test_a_deletion_differs_from_a_truncation_after_later_limits(accounts, with_snapshots, store):
    for _ in range(2):
        with_snapshots.update("a", lambda account: account.record(Deposited(10)))
    store.delete_stream("account-a")
    deposit(store, *[1] * 2500)
    store.alter_stream("account-a", count_max=5000)
    assert accounts.load("a").balance == with_snapshots.load("a").balance == 2500
    store.alter_stream("account-a", truncate_before=3)
    with pytest.raises(cqrs.IncompleteHistoryError):
        with_snapshots.load("a")


def test_a_snapshot_of_the_initial_state_repairs_an_unmarked_deletion(with_snapshots, store):
    deposit(store, 10, 10, 1)
    store.alter_stream("account-a", truncate_before=2)
    with pytest.raises(cqrs.IncompleteHistoryError, match="the initial state"):
        with_snapshots.load("a")
    initial = '{"version":2,"state":{"balance":0}}'
    store.append(kontiki.NewEvent("snapshot-account-a", "Snapshot", initial))
    assert with_snapshots.load("a").balance == 1
