"""A share group's backlog while the nodes change their release."""

import contextlib
import time
from argparse import Namespace
from collections import Counter
from pathlib import Path

from _cluster import TIMEOUT_S, Cluster
from checks import equal, require
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from harness import KONTIKI
from network import Skipped
from upgrade import MixedCluster

NAME = "jobs"
# Each step exceeds the records that a node copies ahead, so each needs new copies.
RECORDS, FIRST, STEP = 120_000, 1000, 28_000


def fill(cluster: Cluster) -> None:
    cluster.json(f"topic create {NAME} --partitions=1")
    servers = {"bootstrap.servers": cluster.addresses("kafka")}
    operation = AlterConfigOpType.SET
    entry = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=operation)
    group = ConfigResource("group", NAME, incremental_configs=[entry])
    admin = AdminClient(dict(servers))
    admin.incremental_alter_configs([group])[group].result(TIMEOUT_S)
    producer = Producer({**servers, "enable.idempotence": True, "queue.buffering.max.messages": 0})
    for number in range(RECORDS):
        producer.produce(NAME, str(number))
    equal("start", "the unsent records", producer.flush(TIMEOUT_S), 0)


def lag(cluster: Cluster) -> int:
    [partition] = cluster.json(f"group describe {NAME}")["partitions"]
    return int(partition["lag"])


def work(cluster: Cluster, runs: Counter[int], total: int, step: str) -> None:
    """Accepts records with a new member, until `total` different ones are accepted."""
    settings = {"bootstrap.servers": cluster.addresses("kafka"), "group.id": NAME}
    deadline = time.monotonic() + TIMEOUT_S
    member = ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"})
    with contextlib.closing(member):
        member.subscribe([NAME])
        while len(runs) < total:
            require(time.monotonic() < deadline, step, f"the group stalled at {len(runs)} records")
            records = list(member.poll(0.2))
            for record in records:
                member.acknowledge(record, AcknowledgeType.ACCEPT)
            if records and not any(member.commit_sync(TIMEOUT_S).values()):
                runs.update(int(it.value() or b"") for it in records)
    # The queue and the topic are counted one after the other, so a running copy can count twice.
    expected, deadline = RECORDS - len(runs), time.monotonic() + TIMEOUT_S
    while (found := lag(cluster)) != expected and time.monotonic() < deadline:
        time.sleep(0.2)
    equal(step, "the lag", found, expected)


def check_upgrade(directory: Path, options: Namespace) -> None:
    if not options.earlier:
        raise Skipped("needs --earlier, the binary of an earlier release")
    with MixedCluster(directory, str(options.earlier.resolve())) as cluster:
        cluster.add_nodes(3)
        fill(cluster)
        runs = Counter[int]()
        work(cluster, runs, FIRST, "the earlier release")
        for node in cluster.binaries:
            cluster.replace(node, KONTIKI, [])
            work(cluster, runs, FIRST + node * STEP, f"the upgrade of node {node}")
        cluster.json("cluster raise-feature-level")
        work(cluster, runs, RECORDS, "the new level")
        equal("end", "the number of accepted deliveries", runs.total(), RECORDS)
