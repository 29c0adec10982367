"""Records and group offsets, read with kafka-python."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import kafka
from _cluster import PASSWORD, TIMEOUT_S, Cluster
from _rows import Rows, flatten, select
from harness import HOST, Failure

PARTITION_COUNTS = {"events": 2, "ledger": 1}


def options(cluster: Cluster, user: str = "admin", mechanism: str = "PLAIN") -> dict[str, Any]:
    return {
        "bootstrap_servers": f"{HOST}:{cluster.port('kafka')}",
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": mechanism,
        "sasl_plain_username": user,
        "sasl_plain_password": PASSWORD,
    }


def consume(
    cluster: Cluster,
    group: str | None,
    topic: str = "events",
    isolation: str = "read_uncommitted",
) -> list[tuple[Any, ...]]:
    """Reads to the end, from the group's offsets or else from the beginning."""
    consumer = kafka.KafkaConsumer(
        **options(cluster),
        group_id=group,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        isolation_level=isolation,
    )
    numbers = range(PARTITION_COUNTS[topic])
    partitions = [kafka.TopicPartition(topic, number) for number in numbers]
    records: list[Any] = []
    with closing(consumer):
        consumer.assign(partitions)
        ends = consumer.end_offsets(partitions)
        while any(consumer.position(part) < end for part, end in ends.items()):
            for batch in consumer.poll(timeout_ms=200).values():
                records += batch
    fields = "partition", "offset", "timestamp", "key", "value", "headers"
    return sorted(tuple(getattr(record, name) for name in fields) for record in records)


@contextmanager
def member(cluster: Cluster, group: str) -> Iterator[None]:
    """Keeps a member with assigned partitions in the group."""
    consumer = kafka.KafkaConsumer(
        "events", group_id=group, enable_auto_commit=False, **options(cluster)
    )
    deadline = time.monotonic() + TIMEOUT_S
    with closing(consumer):
        while not consumer.assignment():
            if time.monotonic() > deadline:
                raise Failure(f"the group {group} assigned no partitions")
            consumer.poll(timeout_ms=200)
        yield


def read_records(cluster: Cluster) -> Rows:
    records = consume(cluster, group=None)
    yield from flatten("kafka.records", [str(record) for record in records])


def read_groups(cluster: Cluster) -> Rows:
    with closing(kafka.KafkaAdminClient(**options(cluster))) as admin:
        groups = sorted(group["group_id"] for group in admin.list_groups())
        yield from flatten("kafka.groups", groups)
        for group in "billing", "readers":
            offsets = [
                f"{part.topic} {part.partition} {commit.offset} {commit.metadata}"
                for part, commit in admin.list_group_offsets(group)[group].items()
            ]
            yield from flatten(f"kafka.offsets.{group}", sorted(offsets))


def read_settings(cluster: Cluster) -> Rows:
    settings = cluster.json("topic describe events")["settings"]
    yield from flatten("kafka.settings", select(settings, "retention_ms message_bytes_max"))


def resume_group(cluster: Cluster) -> Rows:
    with closing(kafka.KafkaProducer(**options(cluster), acks="all")) as producer:
        producer.send("events", b"new", partition=0).get(TIMEOUT_S)
    positions = [record[:2] for record in consume(cluster, "billing")]
    yield from flatten("kafka.billing_goes_on", str(positions))
