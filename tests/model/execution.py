"""Runs a plan against the cluster, and shortens one that fails."""

import itertools
import time
import traceback
from collections.abc import Iterator
from dataclasses import dataclass

import faults  # noqa: F401 (registers operations)
import topic_readers
import topic_writers
from checks import Failure
from cluster import Cluster
from plan import OPERATIONS, Step
from world import World

# The time that background work may take. Shortening waits less, and then confirms its
# result with the full time.
PATIENCE_S = 30
SHORT_PATIENCE_S = 3


@dataclass(frozen=True)
class Failed:
    # The steps up to the one that failed.
    steps: list[Step]
    check: str
    detail: str


def settle(world: World) -> None:
    """Waits for the background effects of a step, so that the next is predictable."""
    world.cluster.check_running()
    for topic in world.topics.values():
        topic.allow_cleanup(world.has_rule("retention-spares-transactions"))
        topic_readers.check_offsets(world, topic)


def check_everything(world: World) -> None:
    for name, topic in world.topics.items():
        topic_readers.consume(world, name)
        topic_readers.look_up(world, name)
        topic_readers.check_lag(world, topic)


def delete_everything(world: World) -> None:
    topic_writers.close_producers(world)
    for topic in world.topics.values():
        world.clients.native.delete_topic(topic.name, missing_ok=True)


class Executor:
    def __init__(self, cluster: Cluster, without: frozenset[str], verbose: bool):
        self.cluster = cluster
        self.without = without
        self.verbose = verbose
        self.numbers = itertools.count()

    def run(self, steps: list[Step], patience_s: float = PATIENCE_S) -> Failed | None:
        prefix = f"r{next(self.numbers)}-"
        world = World(self.cluster, prefix, self.without, patience_s)
        done: list[Step] = []
        failed = None
        try:
            for step in steps:
                done.append(step)
                started = time.monotonic()
                OPERATIONS[step.name].run(world, **step.arguments)
                settle(world)
                if self.verbose:
                    print(f"  {time.monotonic() - started:5.2f} s  {step}")
            check_everything(world)
            delete_everything(world)
        except Failure as failure:
            failed = Failed(done, failure.check, str(failure))
        except Exception as error:
            # Operations send only valid requests, unless they expect the refusal.
            frames = traceback.extract_tb(error.__traceback__)
            own = [it for it in frames if "tests/model" in it.filename][-1]
            detail = f"refused in {own.name}, line {own.lineno}: {error!r:.600}"
            failed = Failed(done, f"{own.name} {type(error).__name__}", detail)
        self.release(world, failed)
        return failed

    def release(self, world: World, failed: Failed | None) -> None:
        """Leaves a healthy and empty cluster for the next run."""
        try:
            with world.clients.closing:
                if failed:
                    self.cluster.check_running()
                    self.cluster.start()
                    delete_everything(world)
        except Exception:
            self.cluster.destroy()
            self.cluster.start()

    def shorten(self, failed: Failed, budget_s: float) -> Failed:
        """Removes steps and items for as long as the same check fails."""
        deadline = time.monotonic() + budget_s
        best = failed

        def improves(steps: list[Step]) -> bool:
            nonlocal best
            if time.monotonic() > deadline:
                return False
            result = self.run(steps, SHORT_PATIENCE_S)
            if result is None or result.check != failed.check:
                return False
            best = result
            return True

        # Whole kinds of operation go first, and the slow ones before the others.
        names = sorted({step.name for step in best.steps[:-1]})
        slow = {name for name in names if "faults" in OPERATIONS[name].areas}
        for removed in [slow, *({name} for name in names)]:
            kept = [it for it in best.steps[:-1] if it.name not in removed]
            if len(kept) < len(best.steps) - 1:
                improves([*kept, best.steps[-1]])
        size = len(best.steps) // 2
        while size:
            at = 0
            while at < len(best.steps):
                if not improves(best.steps[:at] + best.steps[at + size :]):
                    at += size
            size //= 2
        while any(map(improves, with_fewer_arguments(best.steps))):
            pass
        confirmed = failed if best is failed else self.run(best.steps)
        return confirmed if confirmed and confirmed.check == failed.check else failed


def with_fewer_arguments(steps: list[Step]) -> Iterator[list[Step]]:
    """Yields each plan that lacks one item or one setting."""
    for at, step in enumerate(steps):
        items = step.arguments.get("items", [])
        changes = step.arguments.get("changes", {})
        smaller: list[dict[str, object]] = [
            {"changes": {name: it for name, it in changes.items() if name != removed}}
            for removed in changes
        ]
        if len(items) > 1:
            smaller += ({"items": [x for x in items if x != it]} for it in items)
        for arguments in smaller:
            changed = Step(step.name, step.arguments | arguments)
            yield [*steps[:at], changed, *steps[at + 1 :]]
