"""Shows that the drill detects ways to lose data or open access while every command succeeds.

The operator makes these mistakes in place of the program, so they need no special build.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from drill import Runner, draw_plan
from drill_world import PROCEDURES, compile_preload
from mutants import SEEDS_MAX
from plan import Draw, Step


class Mutant(NamedTuple):
    name: str
    # The procedures of its plans. Others would only cost time.
    procedures: str
    # The check that it fails.
    check: str
    # The first seed to try.
    seed: int


MUTANTS = (
    Mutant("prune-trusts-newest", "back_up damage prune", "best", 257),
    Mutant("no-grace-period", "back_up pass_days", "restored", 74),
    Mutant("no-final-backup", "switch", "lost", 1),
    # Users are created again with their roles, but without passwords.
    Mutant("users-lose-their-kind", "back_up grant_rights", "rights-gained", 1),
)


def plan_for(mutant: Mutant, seed: int) -> list[Step]:
    without = {name for name, weight in PROCEDURES.items() if weight}
    without |= {"three-nodes", "expiring-queue", "planned-switches"}
    without |= {"grant_rights", "change_rights", "hold_leases", "recover"}
    return draw_plan(Draw(seed, frozenset(without - set(mutant.procedures.split()))))


def detect(runner: Runner, mutant: Mutant) -> bool:
    for seed in range(mutant.seed, mutant.seed + SEEDS_MAX):
        if failed := runner.run(plan_for(mutant, seed)):
            result = "ok    " if failed.check == mutant.check else "FAILED"
            print(f"{result} {mutant.name}, seed {seed}: {failed.detail:.300}", flush=True)
            if seed != mutant.seed:
                print("note: store this seed in tests/model/drill_mutants.py")
            return failed.check == mutant.check
    print(f"FAILED {mutant.name}: not detected in {SEEDS_MAX} seeds")
    return False


def results(folder: Path, options: argparse.Namespace) -> Iterator[bool]:
    preload = compile_preload(folder)
    for mutant in MUTANTS:
        yield detect(Runner(preload, options, mutant.name), mutant)
