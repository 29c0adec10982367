"""The workloads, the systems that run each, and Kontiki's targets."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

SAMPLE_MS = 2000
STEADY_MS = 10_000
KAFKAS = {"kafka": None, "kafka-fsync": None}
DURABLE_QUEUES = {"rabbitmq": None, "nats-sync": None}


@dataclass(frozen=True)
class Row:
    name: str
    title: str
    # Kontiki's protocol. A peer that does not speak it uses its own.
    protocol: str
    # A workload of the client program, or the name of a Java tool.
    workload: str
    load: Mapping[str, int]
    # The systems to compare with, each with the target for Kontiki's figure divided by its own.
    peers: Mapping[str, float | None]
    # Keys of `Sample.figures`, which replace {} in the title. Except for the rate, lower is better.
    figures: tuple[str, ...] = ("rate",)
    # Another row of Kontiki to compare with, and the target.
    baseline: tuple[str, float] | None = None
    # The Java tool's arguments for a workload that runs for a fixed time. NAME is its object, and
    # RATE is each producer's share of the load's rate.
    arguments: str = ""
    # The target for the 99th percentile, if it differs from that in `peers`.
    p99_target: float | None = None


def produce(
    name: str, title: str, window: int, target: float | None = None, size: int = 1024
) -> Row:
    load = {"window": window, "bytes": size, "ms": SAMPLE_MS}
    peers = KAFKAS | {"kafka": target}
    return Row(name, f"librdkafka, {title}: records/s", "kafka", "produce", load, peers)


def drain(name: str, title: str, peers: Mapping[str, float | None], **load: int) -> Row:
    return Row(name, f"drain {title}: messages/s", "amqp", "drain", load, peers)


def queues(name: str, title: str, arguments: str, size: int = 1024, **load: int) -> Row:
    """Returns a workload of PerfTest whose clients use all three nodes."""
    pattern = f"--queue-pattern NAME-%d --queue-pattern-from 1 --queue-pattern-to {load['queues']}"
    producers = f"-x {load['producers']} --rate RATE --size {size} --confirm 10"
    arguments = f"--quorum-queue {pattern} {producers} {arguments}"
    title, load = f"{title}, publish to delivery: {{}} ms", load | {"ms": STEADY_MS}
    row = Row(name, title, "amqp", "PerfTest", load, {"rabbitmq": 1}, ("p50", "p99"))
    return replace(row, arguments=arguments, p99_target=1.2)


STAGGERED = "--producer-random-start-delay 1 --qos 10"
LIGHT_LOAD = {"rate": 1000, "window": 250, "ms": SAMPLE_MS}
TOPIC_LOAD = {"rate": 5000, "ms": 3000}
ROWS = [
    Row(
        "memory",
        "memory of three new nodes at 1,000/s: PSS, MiB",
        "amqp",
        "latency",
        LIGHT_LOAD | {"ms": 5000},
        {"nats": 1.3, "nats-sync": 1.3},
        ("mib",),
    ),
    Row(
        "publish-1",
        "publish to a queue, 1 in flight: messages/s",
        "amqp",
        "produce",
        {"window": 1, "ms": SAMPLE_MS},
        {"nats-sync": 1.3, "rabbitmq": 2},
    ),
    Row(
        "publish-1024",
        "publish to a queue, 1,024 in flight: messages/s",
        "amqp",
        "produce",
        {"window": 1024, "ms": SAMPLE_MS},
        DURABLE_QUEUES,
    ),
    Row(
        "confirm",
        "queue at 500/s, publish to confirm: {} ms",
        "amqp",
        "confirm",
        {"rate": 500, "ms": SAMPLE_MS},
        DURABLE_QUEUES,
        ("p50",),
    ),
    Row(
        "latency",
        "queue at 1,000/s, publish to delivery: {} ms",
        "amqp",
        "latency",
        LIGHT_LOAD,
        DURABLE_QUEUES | {"rabbitmq": 0.6},
        ("p50", "p99"),
        p99_target=1.2,
    ),
    drain("drain-1", "400, prefetch 1", {"rabbitmq": 1.3}, count=400, window=1, repeat=3),
    drain("drain-10", "4,000, prefetch 10", DURABLE_QUEUES, count=4_000, window=10),
    drain(
        "drain-250",
        "50,000, prefetch 250",
        {"rabbitmq": 2.5, "nats-sync": 1.2, "nats": 1.2},
        count=50_000,
        window=250,
    ),
    drain(
        "drain-100b",
        "20,000 of 100 bytes, prefetch 250",
        DURABLE_QUEUES,
        count=20_000,
        window=250,
        bytes=100,
    ),
    drain(
        "drain-50kb",
        "2,000 of 50 kB, prefetch 250",
        DURABLE_QUEUES,
        count=2_000,
        window=250,
        bytes=50_000,
    ),
    Row(
        "perf-test",
        "PerfTest, 250 unconfirmed, prefetch 250: messages/s",
        "amqp",
        "PerfTest",
        {"count": 20_000, "window": 250, "bytes": 1024},
        {"rabbitmq": None},
    ),
    queues(
        "queues-200",
        "200 queues, 400/s in all",
        f"-y 200 {STAGGERED}",
        queues=200,
        producers=200,
        rate=400,
    ),
    queues(
        "queues-16kb",
        "50 queues, 100/s of 16 kB in all",
        f"-y 50 {STAGGERED}",
        size=16_000,
        queues=50,
        producers=50,
        rate=100,
    ),
    queues(
        "workers-100",
        "100 workers with prefetch 1, 500/s",
        "-y 100 --qos 1 --consumer-latency 50000",
        queues=1,
        producers=10,
        rate=500,
    ),
    queues(
        "fanout-30",
        "fan-out to 30 queues, 30/s",
        "--exchange NAME --type fanout -y 30 --qos 50",
        queues=30,
        producers=1,
        rate=30,
    ),
    Row(
        "partitions-100",
        "100 partitions at 3,000/s, Java's defaults, produce to consume: {} ms",
        "kafka",
        "KeyedRecords",
        {"rate": 3000, "ms": STEADY_MS},
        {"kafka": None},
        ("p50", "p99"),
        arguments="100 RATE",
    ),
    Row(
        "topic-latency",
        "topic at 5,000/s, produce to consume: {} ms",
        "kafka",
        "latency",
        TOPIC_LOAD,
        {},
        ("p99",),
    ),
    Row(
        "after-bulk",
        "the same just after 400 MB of bulk writes: p99 ms",
        "kafka",
        "latency",
        TOPIC_LOAD | {"count": 400_000_000 // 1024},
        {},
        ("p99",),
        baseline=("topic-latency", 3),
    ),
    produce("produce-1", "1 in flight", 1),
    produce("produce-64", "64 in flight", 64, 1.5),
    produce("produce-8192", "8,192 in flight", 8192, 1.4),
    produce("produce-100b", "100 bytes, 8,192 in flight", 8192, 0.9, size=100),
    produce("produce-50kb", "50 kB, 256 in flight", 256, 1, size=50_000),
    Row(
        "producer-performance",
        "ProducerPerformance with its defaults: records/s",
        "kafka",
        "ProducerPerformance",
        {"count": 100_000, "bytes": 1024},
        KAFKAS | {"kafka": 2},
    ),
]


def delayed(name: str, peers: Mapping[str, float | None]) -> Row:
    """Returns a row with other peers and targets. A latency has both of its percentiles."""
    row = next(it for it in ROWS if it.name == name)
    if row.protocol == "kafka":
        # The Java client's limit. Kafka serves a connection's requests one at a time, so without
        # a limit, librdkafka would queue small batches for seconds instead of filling them.
        row = replace(row, load={**row.load, "requests": 5})
    figures = ("p50", "p99") if "{}" in row.title else row.figures
    return replace(row, peers=peers, figures=figures, p99_target=None)


QUEUE_LATENCY_TARGETS = {"rabbitmq": 1, "nats-sync": 1}
QUEUE_RATE_TARGETS = {"rabbitmq": 2, "nats-sync": 1}
# The rows with slow round trips and syncs.
DELAYED_ROWS = [
    delayed("publish-1", DURABLE_QUEUES),
    delayed("publish-1024", QUEUE_RATE_TARGETS),
    delayed("confirm", QUEUE_LATENCY_TARGETS),
    delayed("latency", QUEUE_LATENCY_TARGETS),
    drain("drain-1", "400, prefetch 1", QUEUE_RATE_TARGETS, count=400, window=1),
    delayed("drain-10", QUEUE_RATE_TARGETS),
    drain("drain-250", "20,000, prefetch 250", QUEUE_RATE_TARGETS, count=20_000, window=250),
    delayed("queues-200", {"rabbitmq": 0.7}),
    delayed("workers-100", {"rabbitmq": 1}),
    delayed("topic-latency", KAFKAS | {"kafka-fsync": 1}),
    delayed("produce-64", KAFKAS | {"kafka-fsync": 2}),
    delayed("produce-8192", KAFKAS | {"kafka-fsync": 2}),
]
# `kontiki bench events` has its own cluster and rounds.
EVENTS = "events"
EVENTS_TARGET = 0.9
