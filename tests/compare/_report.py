"""Formats the samples as Markdown tables."""

from collections.abc import Iterable, Iterator, Mapping
from statistics import median

from _clients import Sample
from _processes import KAFKA_VERSION, NATS_VERSION
from _rows import EVENTS_TARGET, Row

TITLES = {
    "kontiki": "Kontiki",
    "other": "the other binary",
    "kafka": f"Kafka {KAFKA_VERSION}",
    "kafka-fsync": f"Kafka {KAFKA_VERSION}, fsync",
    "rabbitmq": "RabbitMQ 4.2",
    "nats-sync": f"NATS {NATS_VERSION}, sync",
    "nats": f"NATS {NATS_VERSION}",
}
# The samples of each row and system, by round. A failed sample is missing.
Samples = Mapping[tuple[str, str], Mapping[int, Sample]]
# The rows that `kontiki bench events` has printed for each system.
Events = Mapping[str, list[dict[str, dict[str, float]]]]


def number(value: float) -> str:
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 100 else f"{value:.3g}"


def spread(values: Iterable[float]) -> str:
    low, *_, high = (ordered := sorted(values))[:1] + ordered
    middle = number(median(ordered))
    return middle if low == high else f"{middle} ({number(low)}-{number(high)})"


def verdict(ratio: float, target: float | None, is_rate: bool) -> str:
    if target is None:
        return ""
    is_met = ratio >= target if is_rate else ratio <= target
    bound = "at least" if is_rate else "at most"
    return f"{bound} {target:g}: {'met' if is_met else 'missed'}"


def table(headings: list[str], rows: Iterable[list[str]]) -> str:
    lines = [headings, ["---"] * len(headings), *rows]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


def comparisons(row: Row, figure: str, samples: Samples) -> Iterator[list[str]]:
    def figures(name: str, system: str) -> dict[int, float]:
        rounds = samples.get((name, system), {})
        return {n: sample.figures[figure] for n, sample in rounds.items()}

    if not (ours := figures(row.name, "kontiki")):
        return
    own_target = row.p99_target if figure == "p99" else None
    peers = [(it, target and (own_target or target)) for it, target in row.peers.items()]
    peers.append(("other", 1))
    others = [(TITLES[it], figures(row.name, it), target) for it, target in peers]
    if row.baseline:
        name, limit = row.baseline
        others.insert(0, ("the previous workload", figures(name, "kontiki"), limit))
    first = [row.title.format(figure), spread(ours.values())]
    for title, theirs, target in others:
        if ratios := [ours[n] / theirs[n] for n in ours if n in theirs]:
            result = verdict(median(ratios), target, figure == "rate")
            yield [*first, title, spread(theirs.values()), spread(ratios), result]
            first = ["", ""]
    if first[0]:
        yield [*first, "", "", "", ""]


def event_comparisons(events: Events) -> Iterator[list[str]]:
    for system, rows in events.items():
        title = "event appends" + (", the other binary" if system == "other" else "")
        for sends, row in zip(("single", "batched"), rows, strict=True):
            ours, theirs, ratio = (
                spread(row[key].values()) for key in ("compared", "baseline", "ratio")
            )
            result = verdict(row["ratio"]["median"], EVENTS_TARGET, True)
            yield [
                f"{title}: events/s",
                ours,
                f"{sends} FIFO sends",
                theirs,
                ratio,
                result,
            ]


def cpu_cells(field: str, ours: Mapping[int, Sample], theirs: Mapping[int, Sample]) -> list[str]:
    """Returns a system's CPU time, and Kontiki's divided by it in the same rounds."""
    times = {n: getattr(sample, field) for n, sample in theirs.items()}
    ratios = [getattr(ours[n], field) / it for n, it in times.items() if n in ours and it > 0]
    return [spread(times.values()), spread(ratios) if ratios and ours is not theirs else ""]


def costs(row: Row, samples: Samples) -> Iterator[list[str]]:
    title, ours = row.title.rpartition(":")[0], samples.get((row.name, "kontiki"), {})
    for system in TITLES:
        if theirs := samples.get((row.name, system)):
            rounds = theirs.values()
            cores = f"{median(it.cores for it in rounds):.1f}"
            if delay_cores := median(it.figures.get("delay_cores", 0) for it in rounds):
                cores += f", and {delay_cores:.2f} for the delays"
            yield [
                title,
                TITLES[system],
                *cpu_cells("broker_cpu", ours, theirs),
                *cpu_cells("machine_cpu", ours, theirs),
                spread(it.client_cpu for it in rounds),
                cores,
            ]
            title = ""


def report(rows: list[Row], samples: Samples, events: Events) -> str:
    lines = [(row, figure) for row in rows for figure in row.figures]
    results = [cells for row, figure in lines for cells in comparisons(row, figure, samples)]
    results += event_comparisons(events)
    cpu = [cells for row in rows for cells in costs(row, samples)]
    compared = ["workload", "Kontiki", "compared with", "its result", "ratio", "target"]
    used = ["workload", "system", "nodes: CPU µs/message", "ratio"]
    used += ["machine: CPU µs/message", "ratio", "client: CPU µs/message", "busy cores"]
    return f"{table(compared, results)}\n{table(used, cpu)}"
