"""Runs a plan against the cluster, and shortens one that fails."""

import itertools
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import consumers  # noqa: F401 (registers operations)
import events
import exchanges  # noqa: F401 (registers operations)
import feeds
import moves  # noqa: F401 (registers operations)
import offsets
import projector
import queue_readers
import schemas  # noqa: F401 (registers operations)
import shares
import topic_readers
import topic_writers
import units  # noqa: F401 (registers operations)
from checks import Failure
from cluster import Cluster
from plan import OPERATIONS, Step
from world import World

# Shortening waits less for background work, and confirms its result with the full time.
SHORT_PATIENCE_S = 3


@dataclass(frozen=True)
class Failed:
    # The steps up to the one that failed.
    steps: list[Step]
    check: str
    detail: str


# Runs steps with a patience in seconds, or with the default one for 0.
Run = Callable[[list[Step], float], Failed | None]


def failure_of(steps: list[Step], error: Exception) -> Failed:
    if isinstance(error, Failure):
        return Failed(steps, error.check, str(error))
    # Operations send only valid requests, unless they expect the refusal.
    frames = traceback.extract_tb(error.__traceback__)
    own = [it for it in frames if "tests/model" in it.filename][-1]
    detail = f"refused in {own.name}, line {own.lineno}: {error!r:.600}"
    return Failed(steps, f"{own.name} {type(error).__name__}", detail)


def allow_cleanup(world: World) -> None:
    for topic in world.topics.values():
        topic.allow_cleanup()


def is_fault(step: Step) -> bool:
    return "faults" in OPERATIONS[step.name].areas or step.name == "move"


def settle(world: World) -> None:
    """Waits for the background effects of a step, so that the next is predictable."""
    world.cluster.check_running()
    allow_cleanup(world)
    for topic in world.topics.values():
        topic_readers.check_offsets(world, topic)
        offsets.check_lag(world, topic)
    for feed in world.feeds.values():
        feeds.await_feed(world, feed)
    for queue in world.queues.values():
        queue_readers.check_queue(world, queue)
    for feed in world.feeds.values():
        feeds.check_balance(world, feed)


def check_everything(world: World) -> None:
    for name in world.topics:
        topic_readers.consume(world, name)
        topic_readers.look_up(world, name)
        shares.drain(world, name)
    if world.store:
        events.read_store(world)
        for stream in list(world.store.streams):
            events.read_stream(world, stream)
    if world.has_read_model:
        projector.project(world)


def delete_everything(world: World) -> None:
    native = world.clients.native
    for producer in list(world.transactions):
        topic_writers.end_transaction(world, producer, commit=False)
    world.producers.clear()
    events.delete_store(world)
    shares.delete_group(world)
    for feed in world.feeds.values():
        native.delete_feed(feed.name, missing_ok=True)
    for arn in world.sns_topics:
        world.clients.sns.delete_topic(TopicArn=arn)
    names = [it.name for it in world.exchanges.values()]
    for name in names + [world.prefix + "dlx"] * bool(world.queues):
        world.cluster.command("exchange", "delete", name)
    for topic in world.topics.values():
        native.delete_topic(topic.name, missing_ok=True)
    for queue in world.queues.values():
        native.delete_queue(queue.name, missing_ok=True)


class Executor:
    def __init__(self, cluster: Cluster, patience_s: float, verbose: bool) -> None:
        self.patience_s = patience_s
        self.cluster = cluster
        self.verbose = verbose
        self.numbers = itertools.count()

    def run(self, steps: list[Step], patience_s: float = 0) -> Failed | None:
        patience_s = patience_s or self.patience_s
        prefix = f"r{next(self.numbers)}-"
        world = World(self.cluster, prefix, patience_s, settle)
        done: list[Step] = []
        failed = None
        try:
            for step, following in itertools.zip_longest(steps, steps[1:]):
                done.append(step)
                started = time.monotonic()
                OPERATIONS[step.name].run(world, **step.arguments)
                if following and is_fault(following):
                    # The fault interrupts the transfers that the step has started.
                    allow_cleanup(world)
                else:
                    settle(world)
                if self.verbose:
                    print(f"  {time.monotonic() - started:5.2f} s  {step}")
            check_everything(world)
            delete_everything(world)
            self.cluster.check_counters()
        except Exception as error:
            failed = failure_of(done, error)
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
                    self.cluster.check_counters()
        except Exception:
            self.cluster.destroy()
            self.cluster.start()


def report(name: str, run: Run, steps: list[Step], shorten_s: float) -> bool:
    """Runs a plan, prints its result, and returns whether it has passed."""
    started = time.monotonic()
    if (failed := run(steps, 0)) is None:
        print(f"ok     {name} ({time.monotonic() - started:.1f} s)", flush=True)
        return True
    print(f"FAILED {name}: {failed.detail}", flush=True)
    short = shorten(run, failed, shorten_s)
    lines = [f"  {len(short.steps)} of {len(failed.steps)} operations of {name}:"]
    lines += (f"    {step}" for step in short.steps)
    print("\n".join([*lines, f"  {short.detail}"]), flush=True)
    return False


def shorten(run: Run, failed: Failed, budget_s: float) -> Failed:
    """Removes steps and items for as long as the same check fails."""
    deadline = time.monotonic() + budget_s
    best = failed

    def improves(steps: list[Step]) -> bool:
        nonlocal best
        if time.monotonic() > deadline:
            return False
        result = run(steps, SHORT_PATIENCE_S)
        if result is None or result.check != failed.check:
            return False
        best = result
        return True

    # Whole kinds of operation go first, and the slow ones before the others.
    names = sorted({step.name for step in best.steps[:-1]})
    slow = {step.name for step in best.steps if is_fault(step)}
    for removed in [slow, *({name} for name in names)]:
        kept = [it for it in best.steps[:-1] if it.name not in removed]
        if len(kept) < len(best.steps) - 1:
            improves([*kept, best.steps[-1]])
    for target in ("t1", "t0", "q1", "q0", "s2", "s1", "s0"):
        kept = [it for it in best.steps[:-1] if target not in it.arguments.values()]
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
    confirmed = failed if best is failed else run(best.steps, 0)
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
