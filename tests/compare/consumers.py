"""Measures share groups, fetch sessions and fetches from followers. README.md has the method."""

import argparse
import json
import os
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import product
from pathlib import Path
from statistics import median
from urllib.request import urlopen

from _clients import NAMES, Program
from _clusters import NODES, PORTS, Cluster, Kafka, Kontiki
from _jobs import CLIENTS, FIGURES, RATE, WORKERS, WORKLOADS, Workers
from _processes import HERE, KAFKA_TOOLS, anonymous_mib, java, progress, steal_seconds
from _report import TITLES, number, spread, table, verdict
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from harness import KONTIKI, Failure, ServerCluster, log_tails, wait_until

MEASURES = ["share-rate", *WORKLOADS, "share-memory", "traffic", "zones"]
# Kontiki copies the first records of a backlog ahead, so the rate is measured well after them.
RATE_BACKLOG, RATE_SKIPPED, RATE_MS = 600_000, 60_000, 3000
MEMORY_BACKLOG, MEMORY_MS_MAX = 100_000, 300_000
# An idle node returns the memory that it has freed within this time.
HEAP_TRIM_S = 22
TRAFFIC_PARTITIONS, TRAFFIC_SKIPPED, TRAFFIC_RECORDS, TRAFFIC_PAUSE_MS = 1000, 100, 300, 20
ZONE_PARTITIONS, ZONE_RECORDS, ZONE_MS = 12, 60_000, 12_000
# The node in the clients' rack.
LOCAL_NODE = 2
CROSSING_PERCENT_MAX = 5
STALL_S = 60
SHARE_STATE_TOPIC = "__share_group_state"


class ServersInRacks(ServerCluster):
    def server_command(self, node: int) -> list[str]:
        return [*super().server_command(node), f"--rack=rack-{node}"]


class KontikiInRacks(Kontiki):
    """Separate servers, because `kontiki dev` gives all nodes the same settings."""

    def __init__(self, folder: Path, base_port: int, *settings: str) -> None:
        super().__init__(folder, base_port, Path(KONTIKI))
        self.settings = settings

    def launch(self) -> list[int]:
        servers = ServersInRacks(self.folder, *self.settings, nodes=0)
        servers.environment = dict(os.environ)
        for node in NODES:
            servers.add_node(self.port(node, 0))
        servers.start()
        self.children += servers.running.values()

        def is_ready() -> bool:
            servers.check_running()
            for address in servers.addresses("http").split(","):
                urlopen(f"http://{address}/readyz", timeout=STALL_S).close()
            return True

        wait_until(is_ready, "the nodes", retry_on=(OSError,))
        return [it.process.pid for it in self.children]


def librdkafka_crossing(cluster: Cluster, topic: str, count: int) -> float:
    """Reads the topic, and returns the share of bytes that came from other racks."""
    reports: list[str] = []
    settings = {
        "bootstrap.servers": cluster.addresses("kafka"),
        "client.rack": f"rack-{LOCAL_NODE}",
        # The library requires a group, but assigned partitions without commits do not use it.
        "group.id": topic,
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "statistics.interval.ms": 200,
        "stats_cb": reports.append,
    }
    with closing(Consumer(settings)) as consumer:
        expected = list(range(ZONE_PARTITIONS))
        consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in expected])
        for done in range(count):
            if (record := consumer.poll(STALL_S)) is None or record.error():
                problem = "it stalled" if record is None else record.error()
                raise Failure(f"librdkafka failed after {done} records: {problem}")
            partition, found = record.partition() or 0, int.from_bytes((record.value() or b"")[:4])
            if found != expected[partition]:
                raise Failure(f"librdkafka got record {found} instead of {expected[partition]}")
            expected[partition] += ZONE_PARTITIONS
        # The wait also yields statistics that include the last record.
        if consumer.poll(1) is not None:
            raise Failure("librdkafka got a record after the last one")
    brokers = json.loads(reports[-1])["brokers"].values()
    local: int = sum(it["rxbytes"] for it in brokers if it["nodeid"] == LOCAL_NODE)
    total: int = sum(it["rxbytes"] for it in brokers)
    return 1 - local / total


class Measurement:
    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options = options
        self.folder = folder
        self.client: Program | None = None
        # The samples of each figure and system.
        self.results: dict[tuple[str, str], list[float]] = defaultdict(list)
        self.failures: list[str] = []

    def scaled(self, value: int) -> int:
        return max(ZONE_PARTITIONS, round(value * float(self.options.scale)))

    def add(self, figure: str, system: str, value: float) -> None:
        progress(f"{figure}, {system}: {number(value)}")
        self.results[figure, system].append(value)

    def call(self, method: str, cluster: Cluster, topic: str, *numbers: int) -> float:
        """Runs a method of Consumers.java."""
        if not self.client or self.client.child.poll() is not None:
            self.client = Program(*java(KAFKA_TOOLS), HERE / "Consumers.java")
        with self.client.lines() as lines:
            words = method, cluster.addresses("kafka"), topic, *map(str, numbers)
            self.client.tell(" ".join(words))
            output = ""
            for line in lines:
                if line.startswith("result "):
                    return float(line.split()[1])
                output += line
            raise Failure(f"the Java client failed in `{method}`:\n{output[-4000:]}")

    def new_topic(self, cluster: Cluster, partitions: int, records: int = 0) -> str:
        self.call("create", cluster, topic := next(NAMES), partitions)
        if records:
            self.call("fill", cluster, topic, partitions, records)
        cluster.wait_until_idle()
        return topic

    def share_rate(self, cluster: Cluster, system: str) -> None:
        topic = self.new_topic(cluster, 1, backlog := self.scaled(RATE_BACKLOG))
        load = self.scaled(RATE_SKIPPED), backlog, self.scaled(RATE_MS)
        is_kafka = isinstance(cluster, Kafka)
        # Kafka is first, so its warm-up also warms the client.
        deadline = time.monotonic() + self.options.warm_up * (1 if is_kafka else 0.2)
        while True:
            # Kafka's members wait 5 s for their partitions, so few long runs warm it best.
            left_ms = max(self.scaled(RATE_MS), round(1000 * (deadline - time.monotonic())))
            rate = self.call("share", cluster, topic, *load[:2], left_ms)
            progress(f"warming {system}: {number(rate)} records/s")
            if time.monotonic() > deadline:
                break
        systems = [system, "kafka-fsync"] if is_kafka else [system]
        for _ in range(self.options.rounds):
            for name in systems:
                for synced in (topic, SHARE_STATE_TOPIC) if is_kafka else ():
                    self.call("sync", cluster, synced, int(name == "kafka-fsync"))
                cluster.wait_until_idle()
                self.add("rate", name, self.call("share", cluster, topic, *load))
            systems.reverse()
        if is_kafka:
            self.call("sync", cluster, SHARE_STATE_TOPIC, 0)

    def share_jobs(self, cluster: Cluster, system: str, measure: str) -> None:
        load = WORKLOADS[measure]
        for client in self.options.clients:
            topic, jobs = self.new_topic(cluster, load.partitions), self.scaled(load.jobs)
            self.call("earliest", cluster, topic)
            with closing(Workers(client, cluster.addresses("kafka"), topic, load)) as workers:
                self.call("join", cluster, topic, WORKERS)
                started = time.monotonic()
                self.call("fill", cluster, topic, load.partitions, jobs)
                for figure, value in workers.measure(jobs, started).items():
                    self.add(f"{load.title}, {client}: {figure}", system, value)

    def share_memory(self, cluster: Cluster, system: str) -> None:
        count = self.scaled(MEMORY_BACKLOG)
        topic = self.new_topic(cluster, 1, count * (10 if system == "tenfold" else 1))
        self.add("memory written", system, anonymous_mib(cluster.node_pids))
        time.sleep(HEAP_TRIM_S * min(1, self.options.scale))
        self.add("memory before", system, peak := anonymous_mib(cluster.node_pids))
        with ThreadPoolExecutor() as pool:
            drain = pool.submit(self.call, "share", cluster, topic, 0, count, MEMORY_MS_MAX)
            while not drain.done():
                peak = max(peak, anonymous_mib(cluster.node_pids))
                time.sleep(0.05)
        drain.result()
        self.add("memory", system, peak)

    def traffic(self, cluster: Cluster, system: str) -> None:
        topic = self.new_topic(cluster, TRAFFIC_PARTITIONS)
        end = TRAFFIC_SKIPPED + self.scaled(TRAFFIC_RECORDS)
        load = TRAFFIC_PARTITIONS, TRAFFIC_SKIPPED, end, TRAFFIC_PAUSE_MS
        self.add("traffic", system, self.call("traffic", cluster, topic, *load))

    def zones(self, cluster: Cluster, system: str) -> None:
        topic = self.new_topic(cluster, ZONE_PARTITIONS, backlog := self.scaled(ZONE_RECORDS))
        load = ZONE_PARTITIONS, LOCAL_NODE, backlog, 2 * backlog, self.scaled(ZONE_MS)
        with ThreadPoolExecutor() as pool:
            other = pool.submit(librdkafka_crossing, cluster, topic, 2 * backlog)
            self.add("Java", system, 100 * self.call("zones", cluster, topic, *load))
            self.add("librdkafka", system, 100 * other.result())
        if system == "control" and self.results["Java", system][0] <= CROSSING_PERCENT_MAX:
            raise Failure("the clients' rack has all leaders, so the measure shows nothing")

    @contextmanager
    def reported(self, subject: str, cluster: Cluster) -> Iterator[None]:
        """Lets the other measures continue after a failure."""
        try:
            yield
        except (Failure, OSError) as error:
            progress("\n".join([f"FAILED {subject}: {error}", *log_tails(cluster.folder, 10)]))
            self.failures.append(f"FAILED: {subject}.")

    def turn(self, system: str, cluster: Cluster, *measures: str) -> None:
        """Starts a new cluster, if any of its measures is selected."""
        if not (selected := [it for it in measures if it in self.options.measures]):
            return
        try:
            with self.reported(f"the start of {system}", cluster):
                cluster.resume()
                for name in selected:
                    with self.reported(f"{name} of {system}", cluster):
                        if name in WORKLOADS:
                            self.share_jobs(cluster, system, name)
                        else:
                            getattr(self, name.replace("-", "_"))(cluster, system)
        finally:
            cluster.stop()

    def run(self) -> None:
        folder, port = self.folder / "nodes", self.options.base_port
        if "kafka" in self.options.systems:
            # The 1,000 partitions are last, because they would slow down the share groups.
            self.turn("kafka", Kafka(folder, port), "share-rate", *WORKLOADS, "traffic")
        if "kontiki" in self.options.systems:
            cluster = Kontiki(folder, port, Path(KONTIKI))
            self.turn("kontiki", cluster, "share-rate", *WORKLOADS)
            self.turn("kontiki", cluster, "share-memory")
            self.turn("tenfold", cluster, "share-memory")
            self.turn("kontiki", cluster, "traffic")
            setting = "kafka.fetch_from_followers=true"
            self.turn("kontiki", KontikiInRacks(folder, port, setting), "zones")
            self.turn("control", KontikiInRacks(folder, port), "zones")

    def rows(self) -> Iterator[list[str]]:
        count = self.scaled(MEMORY_BACKLOG)
        titles = TITLES | {"kontiki": f"a backlog of {count:,}", "control": "without the setting"}
        rate = "eight share consumers: records/s"
        memory = f"anonymous memory, backlog of {10 * count:,}"
        rows = [
            (rate, "rate", "kontiki", "kafka-fsync", 1.3),
            (rate, "rate", "kontiki", "kafka", 1),
            (f"{memory}, after writing: MiB", "memory written", "tenfold", "kontiki", None),
            (f"{memory}, before consuming: MiB", "memory before", "tenfold", "kontiki", None),
            (f"{memory}, peak: MiB", "memory", "tenfold", "kontiki", 1.2),
            ("one busy partition of 1,000: bytes/record", "traffic", "kontiki", "kafka", 1.5),
            *(
                (f"bytes from other racks, {client}: %", client, "kontiki", "control", None)
                for client in ("Java", "librdkafka")
            ),
        ]
        for title, figure, system, other, target in rows:
            ours, theirs = self.results[figure, system], self.results[figure, other]
            ratio = result = ""
            if ours and figure in ("Java", "librdkafka"):
                result = verdict(ours[0], CROSSING_PERCENT_MAX, False)
            elif ours and theirs:
                ratio = number(factor := median(ours) / median(theirs))
                result = verdict(factor, target, figure == "rate")
            if ours or theirs:
                left, right = (spread(it) if it else "" for it in (ours, theirs))
                yield [title, left, titles[other], right, ratio, result]

    def job_rows(self) -> Iterator[list[str]]:
        """The rate is compared by its ratio. The counts of jobs must not exceed Kafka's."""
        for load, client, figure in product(WORKLOADS.values(), CLIENTS, FIGURES):
            title = f"{load.title}, {client}: {figure}"
            ours, theirs = self.results[title, "kontiki"], self.results[title, "kafka"]
            ratio = result = ""
            if ours and theirs and figure != RATE:
                result = verdict(ours[0], theirs[0], False)
            elif ours and theirs and theirs[0]:
                ratio = number(factor := ours[0] / theirs[0])
                result = verdict(factor, load.target, True)
            if ours or theirs:
                left, right = (number(it[0]) if it else "" for it in (ours, theirs))
                yield [title, left, TITLES["kafka"], right, ratio, result]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/compare consumers", description=__doc__)
    add = parser.add_argument
    add("measures", nargs="*", metavar="MEASURE", help=f"default: all of {', '.join(MEASURES)}")
    add("--only", choices=["kontiki", "kafka"], help="run one system")
    add("--clients", nargs="+", choices=CLIENTS, default=CLIENTS, help="libraries that run jobs")
    add("--rounds", type=int, default=3, help="samples of each rate (default: %(default)s)")
    add("--scale", type=float, default=1, help="factor for durations and counts")
    warm_up = "of Kafka's share groups, and five times Kontiki's (default: %(default)s)"
    add("--warm-up", type=float, default=40, metavar="SECONDS", help=warm_up)
    add("--dir", type=Path, default=".", help="a directory on the disk to measure")
    add("--base-port", type=int, default=17000, help=f"first of {PORTS} ports")
    options = parser.parse_args()
    options.measures = options.measures or MEASURES
    options.systems = [options.only] if options.only else ["kafka", "kontiki"]
    if unknown := [name for name in options.measures if name not in MEASURES]:
        parser.error(f"unknown name {unknown[0]}: choose from {', '.join(MEASURES)}")
    if options.rounds < 1 or options.scale <= 0 or not options.dir.is_dir():
        parser.error("--rounds and --scale must be positive, and --dir must exist")
    if "kontiki" in options.systems and not os.access(KONTIKI, os.X_OK):
        parser.error(f"{KONTIKI} not found: run `make build`, or set KONTIKI_BIN")
    return options


def main() -> int:
    options = parse_arguments()
    # The clusters must not outlive this process.
    for stop in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(stop, lambda received, _: sys.exit(128 + received))
    started, stolen = time.monotonic(), steal_seconds()
    parent = options.dir.absolute()
    with tempfile.TemporaryDirectory(prefix="kontiki-compare.", dir=parent) as folder:
        measurement = Measurement(options, Path(folder))
        try:
            measurement.run()
        finally:
            if measurement.client:
                measurement.client.stop()
    headings = ["measure", "Kontiki", "compared with", "its result", "ratio", "target"]
    print(table(headings, [*measurement.rows(), *measurement.job_rows()]))
    seconds = time.monotonic() - started
    print(f"Scale: {options.scale:g}. Cores: {os.cpu_count()}. Minutes: {seconds / 60:.1f}.")
    print(f"CPU steal time: {(steal_seconds() - stolen) / seconds:.0%}.")
    print(*measurement.failures, sep="\n")
    return bool(measurement.failures)


if __name__ == "__main__":
    sys.exit(main())
