"""Draws and runs drills: an operator's procedures between the operations of applications."""

import argparse
import contextlib
import itertools
import multiprocessing
import random
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from multiprocessing.pool import AsyncResult
from pathlib import Path
from typing import Any

import drill_switch  # noqa: F401 (registers operations)
from drill_checks import check_store
from drill_rights import check_rights, draw_changes
from drill_world import DAY_S, EXPIRING_QUEUE, PROCEDURES, Drill, compile_preload, procedure
from execution import Failed, check_everything, failure_of, report
from harness import wait_until
from plan import OPERATIONS, Draw, Omitted, Step
from settings import WEEK, Settings

# The number of procedures that are drawn after the first backup.
LENGTH = 6
# Only ends a run that hangs.
HANG_S = 1800
APPLICATIONS = {
    "produce": 5,
    "commit_offsets": 2,
    "delete_records": 0.5,
    "send": 4,
    "receive": 2,
    "append": 4,
    "delete_stream": 0.5,
}
# The procedures that run while a command is held.
OVERLAPPING = {"back_up": 8, "prune": 2, "damage": 1, "restart_nodes": 1, "rotate_key": 1}
# The procedures that replace or restart the cluster, or change keys. For the others, the check of
# each new backup compares the rights.
RIGHTS_AT_RISK = frozenset(
    "back_up_with_wrong_clock pass_days recover restart_nodes restore rotate_key switch".split()
)
# The model has no clock for the first four, and the AWS client does not share the shifted one.
UNUSED = frozenset("deduplication-ids delayed expiring old-timestamps sqs sns".split())
TOPICS: tuple[Settings, ...] = (
    {},
    {"retention_ms": WEEK},
    {"cleanup_policy": "compact", "lookups": "true"},
)
QUEUES: tuple[Settings, ...] = (
    {},
    {"dead_letter": "dlq", "attempts_max": "2"},
    {"fifo": "true"},
    {"priority_max": "5"},
)


@procedure(
    0,
    lambda draw: {
        "nodes": 3 if draw.chance(0.1, "three-nodes") else 1,
        "shards": draw.one(1, 2, 2),
    },
)
def found_cluster(drill: Drill, nodes: int, shards: int) -> None:
    """Gives the size of all clusters. `Runner` reads it before the first step."""


@procedure(0, lambda draw: {})
def encrypt_backups(drill: Drill) -> None:
    drill.key_flags = [f"--key-file={drill.key_file}"]


def draw_plan(draw: Draw) -> list[Step]:
    draw.without |= UNUSED
    steps: list[Step] = []

    def add(name: str, **fixed: Any) -> None:
        with contextlib.suppress(Omitted):
            if draw.allows(name):
                arguments = OPERATIONS[name].draw(draw) | fixed
                if name == "receive":
                    # A lease would end when days pass.
                    arguments["actions"] = [it for it in arguments["actions"] if it != "hold"]
                steps.append(Step(name, arguments))

    add("found_cluster")
    if draw.chance(0.5):
        add("encrypt_backups")
    add("create_topic", topic="t0", changes={"retention_ms": WEEK}, via="grpc")
    add("create_topic", topic="t1", changes=draw.one(*TOPICS), via="grpc")
    add("create_queue", queue="q0", changes=draw.one(*QUEUES))
    if draw.chance(0.7, "expiring-queue"):
        add("create_queue", queue=EXPIRING_QUEUE, changes={"retention_ms": str(DAY_S * 1000)})
    # Incremental backups reuse only ranges of some size.
    add("produce", topic="t0", items=[(0, "maximum", "a")], via="grpc", codec="none")
    add("produce", topic="t0")
    add("commit_offsets", topic="t0", unread=0)
    add("send", queue=EXPIRING_QUEUE)
    add("append")
    add("back_up")
    if draw.chance(0.4):
        add("back_up", incremental=False, keep=0)
    # A plan that favors a few procedures reaches more of their combinations.
    weights = {name: it * draw.one(0.3, 1, 2) for name, it in sorted(PROCEDURES.items()) if it}
    for _ in range(LENGTH):
        for _ in range(draw.one(0, 1, 2, 3)):
            add(draw.weighted(APPLICATIONS))
        add(name := draw.weighted(weights))
        if name == "damage" and draw.chance(0.5):
            # The manual prescribes a full backup, and the schedule does not wait for it.
            add("start_backup", incremental=False, write=draw.one(1, 2, 4))
            add("back_up", incremental=True)
            add("resume")
        if name in ("start_backup", "prune"):
            for _ in range(draw.one(0, 1, 1, 2)):
                add(draw.weighted(APPLICATIONS))
                name = draw.weighted(OVERLAPPING)
                add(name, **({"write": 0} if name == "prune" else {}))
            add(draw.one("resume", "resume", "kill"))
    # The schedule continues with whatever the procedures have left.
    add("back_up", incremental=True)
    return with_insertions(draw, steps)


def with_insertions(draw: Draw, earlier: list[Step]) -> list[Step]:
    """Adds rights, leases and recoveries from their own random stream, which changes no step."""
    draw.random = random.Random(f"insertions {draw.seed}")
    steps: list[Step] = []

    def add(name: str, probability: float) -> None:
        if draw.chance(probability, name):
            steps.append(Step(name, OPERATIONS[name].draw(draw)))

    for step in earlier:
        if step.name in PROCEDURES and step.name != "found_cluster":
            add("change_rights", 0.3)
        if step is earlier[-1]:
            add("recover", 0.3)
        steps.append(step)
        if step.name == "found_cluster":
            add("grant_rights", 1)
            add("hold_leases", 0.5)
    for step in steps:
        if step.name in ("restore", "recover", "switch"):
            step.arguments["reissues"] = draw.chance(0.6)
        if step.name == "switch":
            step.arguments["items"] = draw_changes(draw)["items"] * draw.allows("change_rights")
            step.arguments["copies_secrets"] = draw.chance(0.6)
            step.arguments["backs_up_fenced"] = draw.chance(0.7, "fenced-backups")
    return steps


@dataclass
class Runner:
    preload: Path
    options: argparse.Namespace
    mutant: str = ""
    reached: Counter[str] = field(default_factory=Counter)

    def run(self, steps: list[Step], patience_s: float = 0) -> Failed | None:
        size = next((it.arguments for it in steps if it.name == "found_cluster"), {})
        patience_s = patience_s or self.options.patience_seconds
        done: list[Step] = []
        with (
            tempfile.TemporaryDirectory(dir=self.preload.parent) as folder,
            contextlib.closing(Drill(Path(folder), self.preload, patience_s, **size)) as drill,
        ):
            drill.mutant = self.mutant
            try:
                drill.cluster.found(0)
                drill.cluster.command("key", "generate", drill.key_file)
                for step in steps:
                    done.append(step)
                    started = time.monotonic()
                    OPERATIONS[step.name].run(drill, **step.arguments)
                    drill.settle()
                    if step.name in PROCEDURES:
                        check_store(drill)
                    if step.name in RIGHTS_AT_RISK:
                        check_rights(drill, drill.cluster, drill.rights, f"after {step.name}")
                    if self.options.verbose:
                        print(f"  {time.monotonic() - started:5.2f} s  {step}", flush=True)
                check_everything(drill)
                drill.cluster.check_counters()
            except Exception as error:
                return failure_of(done, error)
            self.reached = drill.reached
        return None

    def check(self, name: str, steps: list[Step]) -> "Result":
        has_passed = report(name, self.run, steps, self.options.shorten_seconds)
        return has_passed, self.reached if has_passed else Counter()


Result = tuple[bool, Counter[str]]


def results(
    folder: Path, plans: Iterator[tuple[str, list[Step]]], options: argparse.Namespace
) -> Iterator[bool]:
    runner = Runner(compile_preload(folder), options)
    reached: Counter[str] = Counter()
    # Each seed has its own process, which releases its ports. This one never uses gRPC, so it can
    # be forked, which saves the imports.
    with multiprocessing.get_context("fork").Pool(options.jobs, maxtasksperchild=1) as pool:
        running: list[AsyncResult[Result]] = []
        while True:
            for plan in itertools.islice(plans, options.jobs - len(running)):
                running.append(pool.apply_async(runner.check, plan))
            if not running:
                break
            timeout_s = HANG_S + options.shorten_seconds
            ready = wait_until(lambda: [it for it in running if it.ready()], "a seed", timeout_s)
            running.remove(ready[0])
            has_passed, counts = ready[0].get()
            reached += counts
            yield has_passed
        pool.close()
        pool.join()
    print("reached:", ", ".join(f"{count} {it}" for it, count in sorted(reached.items())))
