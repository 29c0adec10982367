"""Counts what three nodes do for one message, and while idle. README.md explains the method."""

import argparse
import errno
import json
import os
import re
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

import amqp  # type: ignore[import-untyped]
from _clients import SAMPLE_TIMEOUT_S, Program
from _clusters import NODES, PORTS
from _delays import FINISH, IF_EQUAL, LIBC, LOAD, PRCTL, RET_ALLOW, RET_ERRNO, add_filter, checked
from _processes import progress, run, script
from _report import TITLES, number, spread, table
from harness import KONTIKI, PORTS_PER_NODE, Failure, ServerCluster, log_tails, wait_until

MESSAGE_BYTES = 1000
IDLE_S = 2
PR_SET_NO_NEW_PRIVS, PR_GET_AUXV = 38, 0x4155_5856
# The counts of an interval, by name. "seconds" is its duration.
Counts = dict[str, float]
# The results of the intervals, by workload and count.
Results = dict[tuple[str, str], list[float]]
ROWS = {
    ("publish", "calls"): "publish: system calls",
    ("publish", "switches"): "publish: context switches",
    ("publish", "instructions"): "publish: instructions",
    ("delivery", "calls"): "delivery: system calls",
    ("delivery", "switches"): "delivery: context switches",
    ("delivery", "instructions"): "delivery: instructions",
    ("idle", "percent"): "idle: % of a core",
    ("idle", "switches"): "idle: context switches/s",
}


class Nodes(ServerCluster):
    """A cluster whose work a tool counts."""

    checks_losses = False
    # The messages of an interval, and the shortest time from one to the next.
    messages: int
    spacing_s: float

    def __init__(self, folder: Path, binary: Path, base_port: int) -> None:
        # The nodes start together, and the first leaders stay.
        super().__init__(
            folder, "cluster.founding_wait_ms=0", "cluster.leader_keep_ms=3600000", nodes=0
        )
        # The caller's variables can change the settings to measure.
        self.binary, self.environment = str(binary), dict(os.environ)
        for index in NODES:
            self.add_node(base_port + PORTS_PER_NODE * index)

    def pids(self) -> list[int]:
        return [it.process.pid for it in self.running.values()]

    def shards(self) -> list[dict[str, int]]:
        """Describes the data shards, or returns none unless each has a leader."""
        self.check_running()
        done = self.run("cluster", "describe", "--output=json")
        shards = [] if done.returncode else json.loads(done.stdout)["shards"][1:]
        return shards if all(it["leader"] for it in shards) else []

    def begin(self) -> None:
        """Prepares the first interval."""

    def count(self, work: Callable[[], None]) -> Counts:
        raise NotImplementedError


class PerfNodes(Nodes):
    # Timers batch more at a higher rate, so it must not depend on the machine.
    messages, spacing_s = 200, 0.005
    EVENTS = {"raw_syscalls:sys_enter": "calls", "context-switches": "switches", "task-clock": "ms"}

    def count(self, work: Callable[[], None]) -> Counts:
        pids = ",".join(map(str, self.pids()))
        options = ["--field-separator=;", f"--event={','.join(self.EVENTS)}", f"--pid={pids}"]
        # perf counts while its command runs.
        perf = Program("env", "LC_ALL=C", "perf", "stat", *options, "sh", "-c", "echo on; read _")
        output, counts = "", {}
        with perf.lines() as lines:
            for line in lines:
                output += line
                if line == "on\n":
                    started = time.monotonic()
                    work()
                    counts["seconds"] = time.monotonic() - started
                    perf.tell("")
        perf.stop()
        for event, name in self.EVENTS.items():
            if not (found := re.search(rf"(?m)^([\d.]+);\w*;{event};", output)):
                raise Failure(f"perf did not count {event}, which needs root:\n{output[-2000:]}")
            counts[name] = float(found[1])
        counts["percent"] = counts.pop("ms") / 10
        return counts


class CallgrindNodes(Nodes):
    messages, spacing_s = 32, 0
    SETTINGS = {
        # The nodes are about 50 times slower, so the machine's speed would decide what these batch.
        "raft.replication_gather_ms": 0,
        "raft.commit_gather_ms": 1000,
        # Less periodic work has to be subtracted.
        "raft.heartbeat_ms": 5000,
        "cluster.check_ms": 5000,
        "broker.compaction.check_ms": 60_000,
        "broker.transactions.check_ms": 60_000,
        "broker.timers.retention_check_ms": 60_000,
        # A node stalls for seconds while valgrind translates its code.
        "raft.election_timeout_ms_min": 15_000,
        "raft.election_timeout_ms_max": 16_000,
        "raft.leader_patience_ms": 10_000,
        "raft.append_timeout_ms": 60_000,
        "raft.sync_stall_ms": 60_000,
        "broker.route.quorum_wait_ms": 60_000,
        "cluster.call_timeout_ms": 60_000,
        "server.dial.connect_timeout_ms": 60_000,
        "server.dial.keepalive_timeout_ms": 60_000,
        "server.peer.keepalive_timeout_ms": 60_000,
    }

    def __init__(self, folder: Path, binary: Path, base_port: int) -> None:
        super().__init__(folder, binary, base_port)
        for name, value in self.SETTINGS.items():
            self.environment.setdefault(f"KONTIKI_{name.replace('.', '__').upper()}", str(value))
        self.programs = Path(script("tool", "valgrind"))
        self.pipes = f"--vgdb-prefix={folder}/vgdb"

    def start(self) -> None:
        # Valgrind unmaps the vDSO, but lets prctl(PR_GET_AUXV) return its address, which rustix
        # then reads. If the call fails, as it does before Linux 6.4, rustix uses /proc/self/auxv.
        rules = [(LOAD, 0, 0, 0), (IF_EQUAL, 0, 3, PRCTL)]
        rules += [(LOAD, 0, 0, 16), (IF_EQUAL, 0, 1, PR_GET_AUXV)]
        rules += [(FINISH, 0, 0, RET_ERRNO | errno.EINVAL), (FINISH, 0, 0, RET_ALLOW)]
        checked("prctl", LIBC.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
        add_filter(rules)
        super().start()

    def server_command(self, node: int) -> list[str]:
        options = ["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", "--dump-line=no"]
        options += ["--separate-recs=1", f"--callgrind-out-file={self.folder}/profile.%p"]
        return [
            str(self.programs / "valgrind"),
            self.pipes,
            *options,
            *super().server_command(node),
        ]

    def tell(self, *command: str) -> None:
        for pid in self.pids():
            run(self.programs / "vgdb", self.pipes, f"--pid={pid}", *command)

    def begin(self) -> None:
        self.tell("instrumentation", "on")

    def count(self, work: Callable[[], None]) -> Counts:
        started = time.monotonic()
        self.tell("zero")
        work()
        seconds = time.monotonic() - started
        self.tell("dump")
        instructions = 0
        for file in self.folder.glob("profile.*.*"):
            instructions += int(file.read_bytes().rpartition(b"\ntotals:")[2])
            file.unlink()
        return {"seconds": seconds, "instructions": instructions}


@contextmanager
def workloads(nodes: Nodes, leader_id: int) -> Iterator[dict[str, Callable[[], None]]]:
    """Yields the functions that each pass one message, and wait for it."""
    with ExitStack() as stack:
        channels = []
        for node in sorted(nodes.listeners, key=lambda it: it != leader_id):
            address = nodes.address("amqp", node)
            connection = amqp.Connection(
                address, confirm_publish=True, connect_timeout=SAMPLE_TIMEOUT_S
            )
            # `close` would wait for a node that may not respond.
            stack.callback(connection.collect)
            connection.connect()
            channels.append(connection.channel())
        leader, producer, consumer = channels
        # The node that declares a queue leads it.
        for name in "publish", "delivery":
            kind = {"x-queue-type": "quorum"}
            leader.queue_declare(name, durable=True, auto_delete=False, arguments=kind)
        received: list[amqp.Message] = []
        consumer.basic_qos(0, 10, False)
        consumer.basic_consume("delivery", callback=received.append)

        def send(channel: amqp.Channel, queue: str) -> bytes:
            body = os.urandom(MESSAGE_BYTES)
            message = amqp.Message(body, delivery_mode=2)
            channel.basic_publish(message, routing_key=queue, confirm_timeout=SAMPLE_TIMEOUT_S)
            return body

        def publish() -> None:
            send(leader, "publish")

        def deliver() -> None:
            body = send(producer, "delivery")
            while not received:
                consumer.connection.drain_events(SAMPLE_TIMEOUT_S)
            if [it.body for it in received] != [body]:
                raise Failure("the consumer did not receive the message that was sent")
            consumer.basic_ack(received.pop().delivery_tag)

        yield {"publish": publish, "delivery": deliver}


def repeat(nodes: Nodes, send: Callable[[], None]) -> None:
    for _ in range(nodes.messages):
        due = time.monotonic() + nodes.spacing_s
        send()
        time.sleep(max(0, due - time.monotonic()))


def measure(nodes: Nodes, rounds: int) -> Results:
    """Returns the counts per idle second, and those per message without the idle work."""
    results: Results = {}
    wait_until(nodes.shards, "the leaders", SAMPLE_TIMEOUT_S, pause_s=1)
    # A new cluster transfers the leaderships to their preferred nodes.
    time.sleep(IDLE_S)
    leader_id = wait_until(nodes.shards, "the leaders")[0]["leader"]
    with workloads(nodes, leader_id) as senders:
        progress("  warming up")
        nodes.begin()
        for send in senders.values():
            repeat(nodes, send)
        before = nodes.shards()
        intervals = {name: partial(repeat, nodes, it) for name, it in senders.items()}
        for workload, work in (intervals | {"idle": partial(time.sleep, IDLE_S)}).items():
            for _ in range(rounds):
                counts = nodes.count(work)
                figures = ", ".join(f"{number(it)} {name}" for name, it in counts.items())
                progress(f"  {workload}: {figures}")
                for name, value in counts.items():
                    results.setdefault((workload, name), []).append(value)
        if not before or any(it["leader"] != leader_id for it in before if it["partitions"]):
            raise Failure("the node that has declared the queues does not lead them")
        if [it["term"] for it in nodes.shards()] != [it["term"] for it in before]:
            raise Failure("a leader has changed: the machine is too busy")
    return without_idle_work(results, nodes.messages)


def without_idle_work(totals: Results, messages: int) -> Results:
    def intervals(workload: str, name: str) -> Iterator[tuple[float, float]]:
        return zip(totals[workload, name], totals[workload, "seconds"], strict=True)

    results: Results = {}
    for workload, name in totals:
        rates = [it / seconds for it, seconds in intervals("idle", name)]
        work = [it - median(rates) * seconds for it, seconds in intervals(workload, name)]
        results[workload, name] = rates if workload == "idle" else [it / messages for it in work]
    return results


def report(results: dict[str, Results]) -> str:
    headings = ["three nodes together", *(TITLES[it] for it in results)]
    rows = []
    for key, title in ROWS.items():
        if columns := [it[key] for it in results.values() if key in it]:
            ratios = [number(median(columns[0]) / median(it)) for it in columns[1:]]
            rows.append([title, *map(spread, columns), *ratios])
    return table(headings + ["ratio"] * (len(results) - 1), rows)


def main() -> None:
    tools = {"perf": PerfNodes, "callgrind": CallgrindNodes}
    parser = argparse.ArgumentParser(prog="scripts/compare counts", description=__doc__)
    add = parser.add_argument
    add("--other", type=Path, metavar="BINARY", help="also measure this Kontiki binary")
    add("--only", choices=tools, help="use only this tool")
    add("--rounds", type=int, default=7, help="intervals of each workload (default: %(default)s)")
    add("--dir", type=Path, default=".", help="a directory for the data")
    add("--base-port", type=int, default=17000, help=f"first of {PORTS} ports")
    options = parser.parse_args()
    if options.rounds < 1 or not options.dir.is_dir():
        parser.error("--rounds must be positive, and --dir must exist")
    binaries = {"kontiki": Path(KONTIKI)}
    if options.other:
        binaries["other"] = options.other.absolute()
    for binary in binaries.values():
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} not found: run `make build`, or set KONTIKI_BIN")
    for stop in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(stop, lambda received, _: sys.exit(128 + received))
    results: dict[str, Results] = {system: {} for system in binaries}
    for tool in [options.only] if options.only else tools:
        for system, binary in binaries.items():
            progress(f"{tool}, {binary}")
            parent = options.dir.absolute()
            with tempfile.TemporaryDirectory(prefix="kontiki-compare.", dir=parent) as folder:
                try:
                    with tools[tool](Path(folder), binary, options.base_port) as nodes:
                        results[system] |= measure(nodes, options.rounds)
                except (Failure, OSError, amqp.AMQPError) as error:
                    sys.exit("\n".join([*log_tails(Path(folder), 5), f"FAILED: {error}"]))
    print(report(results))


if __name__ == "__main__":
    main()
