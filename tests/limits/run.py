"""Runs the parts of the benchmark, each on a new cluster; see scripts/limits."""

import argparse
import itertools
import signal
import sys
import tempfile
from pathlib import Path

import batches
import objects
from _nodes import Column, Nodes
from _processes import progress
from harness import log_tails

# The measurement of each part, and its default sizes.
PARTS = {"objects": (objects.measure, [10.0, 100.0]), "batches": (batches.measure, [100.0])}


def number(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def print_table(part: str, columns: dict[float, Column]) -> None:
    print(f"\n| {part} |", *(f"{it:g}% |" for it in columns))
    print("|---" * (len(columns) + 1) + "|")
    for row in dict.fromkeys(itertools.chain(*columns.values())):
        print(f"| {row} |", *(f"{number(it.get(row))} |" for it in columns.values()))


def run(part: str, percents: list[float], limit_mib: int, folder: Path) -> None:
    measure, default = PARTS[part]
    columns: dict[float, Column] = {}
    nodes = Nodes(folder, limit_mib)
    try:
        with nodes:
            for step in itertools.pairwise([0.0, *(percents or default)]):
                progress(f"{part}: {step[1]:g}%")
                column = columns[step[1]] = {}
                measure(nodes, step, column)
                nodes.check_running()
                column["Peak memory of a node so far, MiB"] = nodes.peak_mib
    except Exception:
        if not nodes.exceeded:
            print(*log_tails(folder, 5), sep="\n", file=sys.stderr)
            raise
        print(f"\nA node exceeded {limit_mib} MiB during the last step, and was killed.")
    finally:
        print_table(part, columns)


def percentages(text: str) -> list[float]:
    values = sorted({float(it) for it in text.split(",")})
    if not 0 < values[0] <= values[-1] <= 100:
        raise argparse.ArgumentTypeError("each size must be above 0, and at most 100")
    return values


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/limits")
    parser.add_argument("parts", nargs="*", metavar="PART", help=" or ".join(PARTS) + " (both)")
    parser.add_argument(
        "--percent",
        type=percentages,
        default=[],
        metavar="N,...",
        help="sizes to measure, relative to the full one (objects: 10,100; batches: 100)",
    )
    parser.add_argument(
        "--limit-mib",
        type=int,
        default=0,
        metavar="N",
        help="limit each node's memory with a cgroup; the Helm chart's default is 1024 (no limit)",
    )
    options = parser.parse_intermixed_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    for part in options.parts or PARTS:
        with tempfile.TemporaryDirectory(prefix="kontiki-limits.") as folder:
            run(part, options.percent, options.limit_mib, Path(folder))


if __name__ == "__main__":
    # An exception stops the nodes and removes their data; the default action would not.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main()
