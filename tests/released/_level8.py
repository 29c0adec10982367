"""Events, lookups, feeds, schemas, tracking and transactions: feature level 8."""

import json

import _kafka
from _cluster import Cluster
from _rows import Rows, flatten


def read_events(cluster: Cluster) -> Rows:
    for name, selection in [
        ("stream", "order-0"),
        ("truncated", "order-1"),
        ("tag", "--tag customer:1"),
    ]:
        events = cluster.documents(f"event read {selection}")
        yield from flatten(f"event.{name}", events)


def read_messages(cluster: Cluster) -> Rows:
    entries = cluster.command("topic", "list-keys", "views", "--values")
    yield from flatten("lookup", entries.split())
    records = cluster.documents("consume refunds --until-end --subject refunds --as-version 2.0")
    yield from flatten("converted", [json.loads(each["value"]) for each in records])
    yield from flatten("tracked", ': "tracked"' in cluster.json_text("where invoice-1"))
    committed = _kafka.consume(cluster, None, "ledger", "read_committed")
    yield from flatten("committed", [(each[1], each[4]) for each in committed])


def use_conditions_and_feed(cluster: Cluster) -> Rows:
    for name, command, data in [
        ("invalid", "produce refunds", "{}"),
        ("tombstoned", "event append order-2 --type T", "{}"),
        ("stale", "event append order-0 --type T --expect 0", "{}"),
        ("next", "event append order-0 --type T --expect 1", '{"fresh": 1}'),
    ]:
        result = cluster.run(*command.split(), data=data)
        yield from flatten(f"accepted.{name}", result.returncode == 0)
    received = cluster.json_text("queue receive fed --wait 20s --ack")
    yield from flatten("fed", "fresh" in received)


def commit_prepared(cluster: Cluster) -> Rows:
    before = cluster.json_text("queue peek prepared")
    yield from flatten("prepared.before", "decided" in before)
    cluster.command("transaction", "commit", cluster.fixture("transaction"))
    after = cluster.json_text("queue receive prepared --wait 20s")
    yield from flatten("prepared.after", "decided" in after)
