"""Runs the clients against a cluster, and measures the CPU time of both."""

import itertools
import json
import re
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from _clusters import Cluster
from _delays import Delays
from _processes import (
    CACHE,
    HERE,
    KAFKA_TOOLS,
    PERF_TEST,
    cpu_seconds,
    java,
    machine_cpu_seconds,
    proportional_mib,
    run,
)
from harness import Failure, Word

CLIENT = CACHE / "target/release/kontiki-compare"
SAMPLE_TIMEOUT_S = 300
# The seconds of a steady workload in which its clients still connect.
SKIPPED_SECONDS = 3
# A second's deliveries, and their median and 99th percentile in microseconds.
SECOND = re.compile(
    r"time [\d.]+ s.*received: (\d+) msg/s.*?consumer latency: \d+/(\d+)/.*?/.*?/(\d+)"
)
NAMES = (f"compare-{number}" for number in itertools.count())


@dataclass
class Sample:
    """One measurement. CPU times are in microseconds per message."""

    figures: dict[str, float]
    broker_cpu: float
    client_cpu: float
    # All processes and the kernel's threads, which do part of a sync.
    machine_cpu: float
    # The average number of cores that the nodes and the client have used.
    cores: float


@dataclass
class Meter:
    """Adds up the CPU time of the measured intervals."""

    node_pids: list[int]
    client_pid: int
    delays: Delays | None = None
    delays_s: float = 0
    syncs: int = 0
    broker_s: float = 0
    client_s: float = 0
    machine_s: float = 0
    seconds: float = 0
    count: int = 0

    def add_counters(self, sign: int) -> None:
        self.broker_s += sign * cpu_seconds(self.node_pids)
        self.client_s += sign * cpu_seconds([self.client_pid])
        self.machine_s += sign * machine_cpu_seconds()
        if self.delays:
            self.delays_s += sign * self.delays.cpu_seconds()
            self.syncs += sign * self.delays.syncs.value

    def start(self) -> None:
        self.add_counters(-1)

    def end(self, count: int, seconds: float) -> None:
        self.add_counters(1)
        self.count += count
        self.seconds += seconds

    def sample(self, **figures: float) -> Sample:
        if not self.count:
            raise Failure("no message was measured: increase --scale")
        own = {"rate": self.count / self.seconds, "mib": proportional_mib(self.node_pids)}
        if self.delays:
            own |= {"syncs": self.syncs / self.count, "delay_cores": self.delays_s / self.seconds}
        totals = self.broker_s, self.client_s, self.machine_s
        broker, client, machine = (1e6 * it / self.count for it in totals)
        cores = (self.broker_s + self.client_s) / self.seconds
        return Sample(own | figures, broker, client, machine, cores)


class Program:
    """A child process that exchanges lines with this one."""

    def __init__(self, *command: Word) -> None:
        self.child = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def tell(self, line: str) -> None:
        print(line, file=self.child.stdin, flush=True)

    @contextmanager
    def lines(self) -> Iterator[Iterator[str]]:
        assert self.child.stdout
        timer = threading.Timer(SAMPLE_TIMEOUT_S, self.child.kill)
        timer.start()
        try:
            yield iter(self.child.stdout)
        except BaseException:
            self.stop()
            raise
        finally:
            timer.cancel()

    def stop(self) -> None:
        self.child.kill()
        self.child.wait()


def client_command(
    cluster: Cluster, protocol: str, name: str, workload: str, load: Mapping[str, int]
) -> list[Word]:
    parameters = [f"{key}={value}" for key, value in load.items()]
    return [CLIENT, protocol, cluster.addresses(protocol), name, workload, *parameters]


def run_library(
    cluster: Cluster,
    protocol: str,
    workload: str,
    load: Mapping[str, int],
    delays: Delays | None = None,
) -> Sample:
    """Runs a workload of the program in client/, which verifies the counts."""
    program = Program(*client_command(cluster, protocol, next(NAMES), workload, load))
    meter = Meter(cluster.node_pids, program.child.pid, delays)
    sample, output = None, ""
    with program.lines() as lines:
        for line in lines:
            match line.split():
                case ["start"]:
                    meter.start()
                    program.tell("")
                case ["end", count, seconds, p50, p99]:
                    meter.end(int(count), float(seconds))
                    sample = meter.sample(p50=float(p50), p99=float(p99))
                    program.tell("")
                case _:
                    output += line
    if program.child.wait() or not sample:
        raise Failure(f"the client failed:\n{output[-2000:]}")
    return sample


class JavaTools:
    """The peers' own tools. Each stays in one JVM, so that it needs to warm up only once."""

    ARTIFACTS = {
        "ProducerPerformance": KAFKA_TOOLS,
        "PerfTest": PERF_TEST,
        "KeyedRecords": KAFKA_TOOLS,
    }

    def __init__(self) -> None:
        self.programs: dict[str, Program] = {}

    @staticmethod
    def source(tool: str) -> str:
        return f"{tool}.java" if tool == "KeyedRecords" else f"Repeat{tool}.java"

    @classmethod
    def install(cls, tool: str) -> None:
        java(cls.ARTIFACTS[tool])

    @classmethod
    def lint(cls) -> None:
        sources = {cls.source(tool): it for tool, it in cls.ARTIFACTS.items()}
        sources |= dict.fromkeys(["Consumers.java", "ShareWorkers.java"], KAFKA_TOOLS)
        for name, artifacts in sources.items():
            program, *class_path = java(artifacts)
            options = [
                "-J-XX:TieredStopAtLevel=1",
                "-proc:none",
                "-d",
                str(CACHE / "lint"),
            ]
            source = HERE / name
            run(
                f"{program}c",
                *class_path,
                *options,
                "-Xlint:all,-path",
                "-Werror",
                source,
            )

    def stop(self) -> None:
        for program in self.programs.values():
            program.stop()

    def call(self, tool: str, words: str) -> str:
        with self.programs[tool].lines() as lines:
            self.programs[tool].tell(words)
            output = ""
            for line in lines:
                if line == "done\n":
                    return output
                output += line
            raise Failure(f"{tool} failed:\n{output[-2000:]}")

    def start(self, tool: str) -> Program:
        if tool not in self.programs or self.programs[tool].child.poll() is not None:
            self.programs[tool] = Program(*java(self.ARTIFACTS[tool]), HERE / self.source(tool))
            self.call(tool, "")
        return self.programs[tool]

    def run_steady(
        self,
        tool: str,
        cluster: Cluster,
        arguments: str,
        load: Mapping[str, int],
        delays: Delays | None,
    ) -> Sample:
        """Runs a workload for a fixed time. A latency is the median of those of its seconds."""
        program, name = self.start(tool), next(NAMES)
        last = max(load["ms"] // 1000, SKIPPED_SECONDS + 1)
        arguments = arguments.replace("RATE", f"{load['rate'] / load.get('producers', 1):g}")
        if tool == "PerfTest":
            uris = ",".join(f"amqp://{it}" for it in cluster.addresses("amqp").split(","))
            words = f"--uris {uris} --time {last + 1} {arguments.replace('NAME', name)}"
        else:
            words = f"{cluster.addresses('kafka')} {name} {last} {arguments}"
        meter = Meter(cluster.node_pids, program.child.pid, delays)
        seconds: list[list[int]] = []
        with program.lines() as lines:
            program.tell(words)
            output = ""
            for line in itertools.takewhile(lambda it: it != "done\n", lines):
                output += line
                if len(seconds) < last and (found := SECOND.search(line)):
                    seconds.append([int(it) for it in found.groups()])
                    if len(seconds) == SKIPPED_SECONDS:
                        meter.start()
                    if len(seconds) == last:
                        rates = [it[0] for it in seconds[SKIPPED_SECONDS:]]
                        meter.end(sum(rates), len(rates))
        if len(seconds) < last:
            raise Failure(f"{tool} did not report {last} seconds:\n{output[-2000:]}")
        if cluster.is_kept:
            for number in range(1, load.get("queues", 0) + 1):
                run(*client_command(cluster, "amqp", f"{name}-{number}", "discard", {}))
        p50, p99 = (median(it[at] for it in seconds[SKIPPED_SECONDS:]) / 1000 for at in (1, 2))
        return meter.sample(p50=p50, p99=p99)

    def run(self, tool: str, cluster: Cluster, load: Mapping[str, int]) -> Sample:
        self.start(tool)
        name, count = next(NAMES), load["count"]
        if tool == "PerfTest":
            protocol, pattern = "amqp", r"receiving rate avg: (\d+) msg/s"
            words = (
                f"--uri amqp://{cluster.addresses('amqp').split(',')[0]} "
                f"--quorum-queue --queue {name} --size {load['bytes']} "
                f"--confirm {load['window']} --qos {load['window']} "
                f"--pmessages {count} --cmessages {count}"
            )
        else:
            protocol, pattern = "kafka", rf"(?m)^{count} records sent, ([\d.]+) .*99th"
            words = (
                f"--bootstrap-server {cluster.addresses('kafka')} --topic {name} "
                f"--num-records {count} --record-size {load['bytes']} --throughput -1"
            )
        run(*client_command(cluster, protocol, name, "create", load))
        meter = Meter(cluster.node_pids, self.programs[tool].child.pid)
        meter.start()
        started = time.monotonic()
        output = self.call(tool, words)
        meter.end(count, time.monotonic() - started)
        if not (found := re.search(pattern, output)):
            raise Failure(f"{tool} did not report {count} messages:\n{output[-2000:]}")
        run(*client_command(cluster, protocol, name, "delete", load))
        return meter.sample(rate=float(found[1]))


def event_rows(binary: Path, folder: Path) -> list[dict[str, dict[str, float]]]:
    """Returns the rows of `kontiki bench events` for single and for batched FIFO sends."""
    options = ["--short", "--output", "json", "--dir", str(folder)]
    # It also measures PostgreSQL, if installed. A slow machine cannot open 64 connections in time.
    options += ["--postgres-connections", "1"]
    output = run(binary, "bench", "events", "append", *options)
    return [json.loads(line) for line in output.splitlines() if "FIFO sends" in line]
