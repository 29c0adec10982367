"""Stores 20 million batches of one small record, and measures the work that reads all of them."""

import itertools
import time
from typing import Any

from _nodes import Column, Nodes, seconds
from _processes import disk_bytes
from harness import Failure
from kafka.record.default_records import DefaultRecordBatchBuilder

from kontiki.v1 import log_pb2, log_pb2_grpc

BATCHES = 20_000_000
TOPIC, PARTITIONS = "batches", 8
PER_REQUEST = 1_000
WINDOW = 6
MIB = 1 << 20


def describe(nodes: Nodes) -> Any:
    return nodes.json("topic", "describe", TOPIC)["partitions"]


def stored(nodes: Nodes) -> int:
    return sum(int(it["high_watermark"]) for it in describe(nodes))


def fill(nodes: Nodes, total: int) -> None:
    """Sends encoded batches, which the nodes do not coalesce, until the topic has `total`."""
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, MIB)
    builder.append(0, int(time.time() * 1000), None, b"0123456789", [])
    batch = bytes(builder.build())
    calls = []
    for partition, row in enumerate(describe(nodes)):
        request = log_pb2.ProduceRequest()
        for _ in range(PER_REQUEST):
            request.partitions.add(topic=TOPIC, partition=partition, batch=batch)
        calls.append((nodes.method(log_pb2_grpc.LogStub, "Produce", row["leader"]), request))
    count = stored(nodes)
    # An overloaded node refuses single batches.
    while count < total:
        needed = -(-(total - count) // PER_REQUEST)
        nodes.call_all(itertools.islice(itertools.cycle(calls), needed), WINDOW)
        before, count = count, stored(nodes)
        if count == before:
            raise Failure(f"the topic accepts no more than {count} batches")


def back_up(nodes: Nodes, column: Column, name: str, *flags: str) -> None:
    target = nodes.folder / "backups"
    before = disk_bytes(target)
    column[f"{name}, s"] = seconds(lambda: nodes.json("backup", "create", str(target), *flags))
    column[f"{name}, MiB"] = (disk_bytes(target) - before) / MIB


def measure(nodes: Nodes, percents: tuple[float, float], column: Column) -> None:
    """Grows the topic to the second percentage of BATCHES."""
    total = int(BATCHES * percents[1] / 100)
    nodes.create_topic(TOPIC, PARTITIONS)
    column["Fill, s"] = seconds(lambda: fill(nodes, total))
    column["Batches"] = count = stored(nodes)
    column["Disk space of a node, MiB"] = disk_bytes(nodes.data / "3") / MIB
    nodes.measure_memory(column)
    nodes.measure_faults(column)
    nodes.measure_rebuild(column)
    if stored(nodes) != count:
        raise Failure(f"the topic had {count} batches before the faults, and now {stored(nodes)}")
    back_up(nodes, column, "Full backup")
    fill(nodes, count + count // 100)
    back_up(nodes, column, "Incremental backup after 1% more batches", "--incremental")
