"""Draws the operations of a seed.

A plan depends only on its seed and the omitted features, never on a response. Every
subsequence of a plan is valid too, which makes shortening simple: an object is created
with default settings on first use, and an operation that does not apply does nothing.
"""

import ast
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

import values

T = TypeVar("T")
Arguments = dict[str, Any]
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
# The number of operations in a plan, after the initial ones.
STEPS = 60


class Omitted(Exception):
    """An operation cannot be drawn, as when every alternative is omitted."""


class Draw:
    """The random choices of one plan."""

    def __init__(self, seed: int, without: frozenset[str]) -> None:
        self.seed = seed
        self.random = random.Random(seed)
        self.without = without
        self.areas: set[str] = set()
        # The features that were considered, which `--without` can therefore name.
        self.features: set[str] = set()
        self.last_id = 0
        # The producers that have written since the end of their last transaction.
        self.producers: list[str] = []
        # A client keeps its codec, and starting one for each write would be slow.
        self.codecs = self.random.sample(CODECS, 2)

    def allows(self, feature: str) -> bool:
        self.features.add(feature)
        return feature not in self.without

    def chance(self, probability: float, feature: str = "") -> bool:
        is_drawn = self.random.random() < probability
        return (not feature or self.allows(feature)) and is_drawn

    def one(self, *options: T) -> T:
        return self.random.choice(options)

    def weighted(self, weights: Mapping[str, float]) -> str:
        """Returns one of the features that are not omitted."""
        names = [name for name in weights if self.allows(name)]
        if not names:
            raise Omitted
        return self.random.choices(names, [weights[name] for name in names])[0]

    def feature(self, *names: str) -> str:
        return self.weighted({name: names.count(name) for name in names})

    def item(self) -> values.Item:
        self.last_id += 1
        # A key that is used once is placed by only one partitioner.
        key = f"k{self.last_id}" if self.chance(0.2) else self.one(*values.KEYS)
        return self.last_id, self.weighted(values.KINDS), key

    def items(self) -> list[values.Item]:
        items = [self.item() for _ in range(self.one(1, 1, 2, 3, 6))]
        # The maximum fills a batch.
        return [item for item in items if item[1] == "maximum"][:1] or items


@dataclass(frozen=True)
class Operation:
    run: Callable[..., None]
    areas: frozenset[str]
    weight: float
    draw: Callable[[Draw], Arguments]
    # The number of times that a plan starts with it.
    initial: int
    # The probability that it is inserted after a step, independently of the weights.
    inserted: float


OPERATIONS: dict[str, Operation] = {}
F = TypeVar("F", bound=Callable[..., None])


def operation(
    areas: str,
    weight: float,
    draw: Callable[[Draw], Arguments],
    initial: int = 0,
    inserted: float = 0,
) -> Callable[[F], F]:
    """Registers an operation for the plans that have all of `areas`."""

    def register(run: F) -> F:
        needed = frozenset(areas.split())
        OPERATIONS[run.__name__] = Operation(run, needed, weight, draw, initial, inserted)
        return run

    return register


@dataclass(frozen=True)
class Step:
    name: str
    arguments: Arguments

    def __str__(self) -> str:
        pairs = (f"{name}={value!r}" for name, value in self.arguments.items())
        return f"{self.name}({', '.join(pairs)})"

    @staticmethod
    def parse(line: str) -> "Step":
        call = ast.parse(line.strip(), mode="eval").body
        if not isinstance(call, ast.Call) or ast.unparse(call.func) not in OPERATIONS:
            raise ValueError(f"not an operation: {line}")
        arguments = {str(it.arg): ast.literal_eval(it.value) for it in call.keywords}
        return Step(ast.unparse(call.func), arguments)


def draw_plan(draw: Draw, length: int) -> list[Step]:
    # A plan with few areas reaches deeper states in each of them.
    areas = sorted({area for it in OPERATIONS.values() for area in it.areas})
    allowed = {area for area in areas if draw.allows(area)}
    draw.areas = {area for area in sorted(allowed) if draw.chance(0.65)}
    if not draw.areas & {"topics", "queues", "events"}:
        draw.areas = allowed
    weights = {
        name: it.weight
        for name, it in sorted(OPERATIONS.items())
        if it.weight and it.areas <= draw.areas and draw.allows(name)
    }
    names = [name for name in weights for _ in range(OPERATIONS[name].initial)]
    names += [draw.weighted(weights) for _ in range(length)]
    steps = []
    for name in names:
        try:
            steps.append(Step(name, OPERATIONS[name].draw(draw)))
        except Omitted:
            continue
    return with_insertions(draw, steps)


def with_insertions(draw: Draw, steps: list[Step]) -> list[Step]:
    """Adds operations from their own random stream, so that they change no others."""
    draw.random = random.Random(f"insertions {draw.seed}")
    inserted = {name: it for name, it in sorted(OPERATIONS.items()) if it.inserted}
    has_objects = bool(draw.areas & {"topics", "queues", "events"})
    for name, it in inserted.items():
        earlier, steps = steps, []
        for step in earlier:
            steps.append(step)
            if draw.chance(it.inserted, name) and has_objects and it.areas <= draw.areas:
                steps.append(Step(name, it.draw(draw)))
    return steps
