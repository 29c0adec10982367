"""Checks that the README's tables of ratios follow from the performance page."""

import re
from collections.abc import Iterator

from pages import DOCS, ROOT

# For each setup in the README, the section of the performance page that has its results.
SECTIONS = {"2 ms round trips, 5 ms syncs": "With slow links and disks", "Loopback": "Throughput"}
LATENCY_SECTION = "Many queues and partitions"
BROKERS = {
    "Kafka, syncing each write": "Kafka, sync",
    "Kafka, without syncs (its default)": "Kafka, no sync",
    "RabbitMQ, quorum queue": "RabbitMQ",
    "NATS, syncing each write": "NATS, sync",
    "NATS, without syncs (its default)": "NATS, no sync",
}
TOPIC_WORKLOADS = ("Topic, 1 in flight", "Topic, 8,192 in flight")
QUEUE_WORKLOADS = ("Publish to a queue, 1 in flight", "Drain a queue, prefetch 250")
VERSION = re.compile(r"\d+\.\d+\.\d+")


def section(page: str, heading: str) -> str:
    return page.split(f"# {heading}\n")[1].split("\n#")[0]


def rows(text: str, number: int = 0) -> Iterator[list[str]]:
    """Yields the rows of a table. An empty cell repeats the one above it."""
    table = [block for block in text.split("\n\n") if block.startswith("|")][number]
    previous: list[str] = []
    for line in table.splitlines()[2:]:
        cells = [cell.strip() for cell in line.strip("|").split("|")]
        previous = [cell or previous[index] for index, cell in enumerate(cells)]
        yield previous


def summary(results: str, workload: str, broker: str) -> str:
    """Returns the text with which the README's cell for this result must start."""
    for name, ours, other, theirs, ratio in rows(results):
        if (name, other) == (workload, broker):
            median, *bounds = map(float, re.findall(r"[\d.]+", ratio))
            if bounds:
                return f"{median:.1f}x" + ("\\*" if bounds[0] <= 1 <= bounds[1] else "")
            return f"{float(ours.replace(',', '')) / float(theirs.replace(',', '')):.1f}x"
    return "Not measured"


def mismatches() -> list[str]:
    performance = (DOCS / "concepts/performance.md").read_text()
    readme = section((ROOT / "README.md").read_text(), "Performance")
    problems = []
    for workload, broker, cell in rows(readme, 1):
        expected = summary(section(performance, LATENCY_SECTION), workload, BROKERS[broker])
        if cell.split(" (")[0] != expected:
            problems.append(f"README.md: '{cell}' for {workload}; the manual has {expected}")
    for setup, broker, *cells in rows(readme):
        heading = next(name for prefix, name in SECTIONS.items() if setup.startswith(prefix))
        results = section(performance, heading)
        if (version := VERSION.findall(results)[0]) not in setup:
            problems.append(f"README.md: '{setup}' must name the measured version, {version}")
        workloads = TOPIC_WORKLOADS if broker.startswith("Kafka") else QUEUE_WORKLOADS
        for workload, cell in zip(workloads, cells, strict=True):
            expected = summary(results, workload, BROKERS[broker])
            if cell.replace("**", "").split(" (")[0] != expected:
                problems.append(f"README.md: '{cell}' for {broker}; '{heading}' has {expected}")
    return problems
