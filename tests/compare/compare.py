"""Compares Kontiki with Kafka, RabbitMQ and NATS. README.md explains the method."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import mean

from _clients import JavaTools, Sample, event_rows, run_library
from _clusters import PORTS, Cluster, Kafka, Kontiki, Nats, RabbitMq
from _delays import ROUND_TRIP_MS, SYNC_MS, Delays, shortest_round_trip_ms, synchronous_files
from _processes import disk_bytes, idle_polling, progress, steal_seconds
from _report import TITLES, number, report
from _rows import DELAYED_ROWS, EVENTS, ROWS, Row
from harness import Failure

PEERS = ["kafka", "kafka-fsync", "rabbitmq", "nats-sync", "nats"]
# The systems that confirm a write without syncing it.
UNSYNCED = {"kafka", "nats"}
# The number of single writes that show whether the delays take effect.
PROBE_WRITES = 30
# A rate is steady once its mean over this many runs has stopped growing by this factor.
STEADY_RUNS, STEADY_GROWTH = 3, 1.05
# Below this share of its best mean, a rate is limited by a disturbance, which can hide growth.
STEADY_SHARE_MIN = 0.8
# The duration of a warm-up run, relative to a sample.
WARM_UP_SCALE = 0.4
# The JVM compiles a method after a number of calls, so Kafka's rate can seem steady before that.
KAFKA_REQUESTS_MIN = 100_000


def parse_arguments() -> argparse.Namespace:
    names = [*(row.name for row in ROWS), EVENTS]
    parser = argparse.ArgumentParser(prog="scripts/compare", description=__doc__)
    add = parser.add_argument
    add("rows", nargs="*", metavar="ROW", help=f"default: all of {', '.join(names)}")
    add("--peers", default=",".join(PEERS), help="none, or some of %(default)s")
    add("--other", type=Path, metavar="BINARY", help="also run this Kontiki binary")
    delays = f"round trips of {ROUND_TRIP_MS} ms between nodes, and syncs of {SYNC_MS} ms"
    add("--delays", action="store_true", help=f"{delays}; has fewer rows, and needs root")
    add("--rounds", type=int, default=3, help="default: %(default)s")
    add("--scale", type=float, default=1, help="factor for durations and counts")
    add("--rate-factor", type=float, default=1, help="factor for fixed rates; at least 0.5")
    add(
        "--warm-up",
        type=float,
        default=420,
        metavar="SECONDS",
        help="the limit of each phase of Kafka's warm-up, and five times that of a Java tool "
        "(default: %(default)s)",
    )
    add("--idle-poll", action="store_true", help="keep idle cores from halting")
    add("--dir", type=Path, default=".", help="a directory on the disk to measure")
    add("--base-port", type=int, default=17000, help=f"first of {6 * PORTS} ports")
    options = parser.parse_args()
    if options.delays:
        names = [row.name for row in DELAYED_ROWS]
    options.peers = [] if options.peers == "none" else options.peers.split(",")
    for given, known in (options.rows, names), (options.peers, PEERS):
        if unknown := [name for name in given if name not in known]:
            parser.error(f"unknown name {unknown[0]}: choose from {', '.join(known)}")
    options.rows = options.rows or names
    options.rows += [r.baseline[0] for r in ROWS if r.baseline and r.name in options.rows]
    if options.rounds < 1 or options.scale <= 0 or not options.dir.is_dir():
        parser.error("--rounds and --scale must be positive, and --dir must exist")
    # The producers of many queues start within a second, so at less than 1/s they send in bursts.
    if options.rate_factor < 0.5:
        parser.error("--rate-factor must be at least 0.5")
    options.binaries = {"kontiki": Path(os.environ["KONTIKI_BIN"]).absolute()}
    if options.other:
        options.binaries["other"] = options.other.absolute()
    for binary in options.binaries.values():
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} not found: run `make build`, or set KONTIKI_BIN")
    return options


class Comparison:
    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options = options
        self.folder = folder
        rows = DELAYED_ROWS if options.delays else ROWS
        self.rows = [row for row in rows if row.name in options.rows]
        self.delays: Delays | None = None
        # The evidence that the delays have taken effect, by system.
        self.probes: dict[str, str] = {}
        self.tools = JavaTools()
        self.samples: dict[tuple[str, str], dict[int, Sample]] = {}
        self.events: dict[str, list[dict[str, dict[str, float]]]] = {}
        self.notes: list[str] = []
        self.failures: list[str] = []
        self.disk_bytes_max = 0
        # The clusters and Java tools that have been warmed up.
        self.warm: set[Cluster | str] = set()
        ports = iter(range(options.base_port, 2**16, PORTS))
        kafka = Kafka(folder / "kafka", next(ports))
        # Kafka is first, so that its warm-up also warms its tool. It syncs by a topic's setting.
        self.clusters: dict[str, Cluster] = {"kafka": kafka, "kafka-fsync": kafka}
        for name, binary in options.binaries.items():
            # Both are then cached in the same way, and a build cannot replace one between samples.
            copy = Path(shutil.copy(binary, folder / f"{name}.bin"))
            self.clusters[name] = Kontiki(folder / name, next(ports), copy)
        self.clusters["rabbitmq"] = RabbitMq(folder / "rabbitmq", next(ports))
        for name in "nats-sync", "nats":
            self.clusters[name] = Nats(folder / name, next(ports), name == "nats-sync")

    def systems(self, row: Row) -> list[str]:
        """Returns the selected systems. Kontiki is adjacent to the other binary and to a peer."""
        peers = [name for name in row.peers if name in self.options.peers]
        return [*reversed(self.options.binaries), *peers]

    def tasks(self, cluster: Cluster) -> Iterator[tuple[Row, str]]:
        """Yields the selected rows of a cluster, each with the name of its system."""
        for row in self.rows:
            for system in self.systems(row):
                if self.clusters[system] is cluster:
                    yield row, system

    def sample(self, row: Row, system: str, scale: float = 1) -> Sample:
        cluster = self.clusters[system]
        load = {**row.load, "fsync": int(system == "kafka-fsync")}
        for key in load.keys() & {"ms", "count"}:
            load[key] = max(1, round(load[key] * scale * self.options.scale))
        if "rate" in load:
            load["rate"] = round(load["rate"] * self.options.rate_factor)
        if row.arguments:
            return self.tools.run_steady(row.workload, cluster, row.arguments, load, self.delays)
        if row.workload in JavaTools.ARTIFACTS:
            return self.tools.run(row.workload, cluster, load)
        protocol = "nats" if isinstance(cluster, Nats) else row.protocol
        return run_library(cluster, protocol, row.workload, load, self.delays)

    def warm_up(self, title: str, tasks: list[tuple[Row, str]], limit_s: float) -> None:
        """Repeats the workloads until none of them is still getting faster."""
        started = time.monotonic()
        history: list[list[float]] = [[] for _ in tasks]
        is_steady = False
        while not is_steady and time.monotonic() - started < limit_s:
            for rates, (row, system) in zip(history, tasks, strict=True):
                (cluster := self.clusters[system]).resume()
                rates.append(self.sample(row, system, WARM_UP_SCALE).figures["rate"])
                if not cluster.is_kept:
                    cluster.stop()
            progress(f"warming {title}: {'; '.join(number(it[-1]) for it in history)}")
            is_steady = all(is_steady_rate(rates) for rates in history)
        state = "was steady" if is_steady else "was not yet steady"
        seconds = time.monotonic() - started
        self.notes.append(f"{title} {state} after a warm-up of {seconds:.0f} s.")

    def send_kafka_requests(self) -> None:
        deadline = time.monotonic() + self.options.warm_up
        requests, seconds = 0.0, 10
        load = {"window": 1, "ms": 1000 * seconds, "fsync": 0}
        while requests < KAFKA_REQUESTS_MIN and time.monotonic() < deadline:
            sample = run_library(self.clusters["kafka"], "kafka", "produce", load)
            requests += sample.figures["rate"] * seconds
            progress(f"warming Kafka: {number(sample.figures['rate'])} requests/s")
        self.notes.append(f"Kafka first received {number(requests)} single writes.")

    def warm_jvms(self, row: Row, system: str) -> None:
        cluster = self.clusters[system]
        if isinstance(cluster, Kafka) and cluster not in self.warm:
            # One system of the cluster is enough, because both run the same code.
            tasks = [task for task in self.tasks(cluster) if task[1] == system]
            cluster.resume()
            self.send_kafka_requests()
            self.warm_up("Kafka", tasks, self.options.warm_up)
            self.warm |= {cluster, *(it.workload for it, _ in tasks)}
        if row.workload in JavaTools.ARTIFACTS.keys() - self.warm:
            self.warm_up(row.workload, [(row, system)], self.options.warm_up / 5)
            self.warm.add(row.workload)

    def verify_delays(self, delays: Delays, protocol: str, system: str) -> None:
        """Fails unless every write waits for a round trip and, if it is synced, for a sync."""
        cluster = self.clusters[system]
        protocol = "nats" if isinstance(cluster, Nats) else protocol
        load = {"count": PROBE_WRITES, "fsync": int(system == "kafka-fsync")}
        files = synchronous_files(cluster.node_pids)
        figures = run_library(cluster, protocol, "probe", load, delays).figures
        if files := files & synchronous_files(cluster.node_pids):
            raise Failure(f"cannot delay writes to files that stay open with O_DSYNC: {files}")
        round_trip_ms = shortest_round_trip_ms(cluster.node_pids)
        self.probes[system] = found = (
            f"{TITLES[system]}: shortest round trip {round_trip_ms:.2f} ms; a single write took "
            f"{figures['p50']:.1f} ms, and {figures['syncs']:.1f} delayed syncs on all nodes."
        )
        progress(f"  {found}")
        syncs_min, sync_ms = (0, 0) if system in UNSYNCED else (2, SYNC_MS)
        is_delayed = round_trip_ms >= ROUND_TRIP_MS and figures["syncs"] >= syncs_min
        if not is_delayed or figures["p50"] < ROUND_TRIP_MS + sync_ms:
            raise Failure(f"a delay has no effect on {found}")

    def measure(self, row: Row, system: str, round_number: int) -> None:
        cluster, started = self.clusters[system], time.monotonic()
        was_paused = bool(cluster.children)
        cluster.resume()
        progress(f"round {round_number}: {row.name}, {system}, pids {cluster.node_pids}")
        if was_paused:
            # The nodes may reconnect or elect a leader after the pause.
            self.sample(row, system, WARM_UP_SCALE)
        if self.delays:
            self.verify_delays(self.delays, row.protocol, system)
        cluster.wait_until_idle()
        sample = self.sample(row, system)
        self.samples.setdefault((row.name, system), {})[round_number] = sample
        self.disk_bytes_max = max(self.disk_bytes_max, disk_bytes(self.folder))
        figures = "; ".join(number(sample.figures[it]) for it in row.figures)
        progress(f"  {figures} ({time.monotonic() - started:.1f} s)")

    def run_round(self, round_number: int) -> None:
        """Measures a row's systems in succession, because the machine's speed changes quickly."""
        failed: set[Cluster] = set()
        for row in self.rows:
            systems = self.systems(row)
            # No warm-up separates two samples of a row. Kafka's also warms its tool.
            steps = [
                (it, partial(self.warm_jvms, row, it)) for it in self.clusters if it in systems
            ]
            # A drift of the machine's speed then favors no system.
            if round_number % 2 == 0:
                systems.reverse()
            steps += [(it, partial(self.measure, row, it, round_number)) for it in systems]
            for system, step in steps:
                if (cluster := self.clusters[system]) in failed:
                    continue
                try:
                    step()
                    cluster.pause()
                except (Failure, OSError) as error:
                    self.fail(f"{row.name} of {system} in round {round_number}", error)
                    cluster.stop()
                    self.warm.discard(cluster)
                    failed.add(cluster)

    def run(self) -> None:
        clusters = [c for c in dict.fromkeys(self.clusters.values()) if any(self.tasks(c))]
        # The network namespace of the delays cannot reach a package registry.
        for cluster in clusters:
            cluster.install()
        for tool in JavaTools.ARTIFACTS.keys() & {row.workload for row in self.rows}:
            JavaTools.install(tool)
        if self.options.delays:
            self.delays = Delays(port for it in clusters for port in it.peer_ports())
        with ExitStack() as stack:
            if self.options.idle_poll:
                stack.enter_context(idle_polling())
            stack.callback(self.tools.stop)
            for cluster in clusters:
                stack.callback(cluster.stop)
            for round_number in range(1, self.options.rounds + 1):
                self.run_round(round_number)
        if EVENTS in self.options.rows:
            for system, binary in self.options.binaries.items():
                progress(f"{EVENTS}, {system}")
                try:
                    self.events[system] = event_rows(binary, self.folder)
                except Failure as error:
                    self.fail(f"{EVENTS} of {system}", error)

    def fail(self, subject: str, error: Exception) -> None:
        progress(f"FAILED {subject}: {error}")
        self.failures.append(f"FAILED: {subject}.")


def is_steady_rate(rates: list[float]) -> bool:
    ends = range(STEADY_RUNS, len(rates) + 1)
    means = [mean(rates[end - STEADY_RUNS : end]) for end in ends]
    if len(means) <= STEADY_RUNS:
        return False
    earlier, recent = means[-1 - STEADY_RUNS], means[-1]
    return STEADY_SHARE_MIN * max(means) <= recent <= STEADY_GROWTH * earlier


def main() -> int:
    options = parse_arguments()
    # A paused cluster must not outlive this process.
    for stop in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(stop, lambda received, _: sys.exit(128 + received))
    started, stolen = time.monotonic(), steal_seconds()
    parent = options.dir.absolute()
    with tempfile.TemporaryDirectory(prefix="kontiki-compare.", dir=parent) as folder:
        comparison = Comparison(options, Path(folder))
        comparison.run()
    print(report(comparison.rows, comparison.samples, comparison.events))
    minutes = (time.monotonic() - started) / 60
    print(f"Rounds: {options.rounds}. Cores: {os.cpu_count()}. Minutes: {minutes:.1f}.")
    if options.rate_factor != 1:
        print(f"The fixed rates were {options.rate_factor:g} times those in the tables.")
    print(f"CPU steal time: {(steal_seconds() - stolen) / 60 / minutes:.0%}.")
    print(*comparison.probes.values(), *comparison.notes, *comparison.failures, sep="\n")
    progress(f"most disk space after a sample: {comparison.disk_bytes_max / 1e9:.1f} GB")
    return bool(comparison.failures)


if __name__ == "__main__":
    sys.exit(main())
