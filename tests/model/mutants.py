"""Shows that the test detects the deliberate bugs of node/state/src/model_mutant.rs."""

import itertools
from collections.abc import Iterator
from typing import NamedTuple

from checks import require
from cluster import Cluster
from execution import Executor, Failed
from plan import OPERATIONS, STEPS, Draw, Step, draw_plan

PATIENCE_S = 5
# A change to an operation can give a stored seed another plan, so others follow it.
SEEDS_MAX = 100


class Mutant(NamedTuple):
    name: str
    # The areas of its plans. Others would only cost time.
    areas: str
    # A setting that it needs, if any.
    setting: str
    # The start of the failure that it causes.
    symptom: str
    seed: int


MUTANTS = (
    Mutant("compression-refuses-small-records", "topics", "compression", "refused in", 71),
    Mutant("lag-counts-markers", "topics transactions", "", "lag:", 286),
    Mutant(
        "retention-ignores-transactions",
        "topics transactions",
        "retention_bytes",
        "start:",
        975,
    ),
    Mutant("subscription-delivers-deleted", "events", "", "persistent:", 1111),
    Mutant("fifo-drops-dead-letters", "queues", "fifo", "missing:", 853),
)


def plan_for(mutant: Mutant, seed: int) -> list[Step]:
    areas = {area for it in OPERATIONS.values() for area in it.areas}
    inserted = {name for name, it in OPERATIONS.items() if it.inserted}
    without = (areas - set(mutant.areas.split())) | inserted
    return draw_plan(Draw(seed, frozenset(without)), STEPS)


def seeds_for(mutant: Mutant) -> Iterator[int]:
    yield mutant.seed
    for seed in range(1, 100 * SEEDS_MAX):
        first = plan_for(mutant, seed)[:4]
        if not mutant.setting or any(
            mutant.setting in it.arguments.get("changes", ()) for it in first
        ):
            yield seed


def enable(cluster: Cluster, name: str) -> None:
    """Replaces the cluster with one that has this bug, or none if the name is empty."""
    cluster.destroy()
    cluster.environment["KONTIKI_TEST_MUTANT"] = name
    cluster.start()


def detect(executor: Executor, mutant: Mutant) -> tuple[int, Failed] | None:
    """Finds a seed that fails with the bug, and passes without it."""
    enable(executor.cluster, mutant.name)
    for seed in itertools.islice(seeds_for(mutant), SEEDS_MAX):
        failed = executor.run(plan_for(mutant, seed))
        if failed and failed.detail.startswith(mutant.symptom):
            enable(executor.cluster, "")
            if (control := executor.run(failed.steps)) is None:
                return seed, failed
            print(f"note: seed {seed} fails without {mutant.name}: {control.detail}")
            enable(executor.cluster, mutant.name)
    return None


def results(cluster: Cluster) -> Iterator[bool]:
    detail = f"{cluster.binary} has no deliberate bugs; use kontiki-under-test"
    require(cluster.binary.endswith("kontiki-under-test"), "mutants", detail)
    executor = Executor(cluster, PATIENCE_S, verbose=False)
    for mutant in MUTANTS:
        if (found := detect(executor, mutant)) is None:
            print(f"FAILED {mutant.name}: not detected in {SEEDS_MAX} seeds")
        else:
            seed, failed = found
            print(f"ok     {mutant.name}, seed {seed}: {failed.detail:.160}", flush=True)
            if seed != mutant.seed:
                print("note: store this seed in tests/model/mutants.py")
        yield found is not None
