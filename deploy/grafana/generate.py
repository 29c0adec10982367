"""Writes the dashboards of Grafana from the boards in boards/.

`make generate` runs this. An argument names another folder for the output.

A board is a list of rows and their panels, the most important first. In their queries,
`{@}` selects the nodes that are chosen at the top of the dashboard, `{@links}` selects the
links of their cluster, and `[@]` is the time that a rate is taken over. `@rate(COUNTER{@})`
is for counters whose series can begin above zero; see `rate`. Needs PyYAML.

A dashboard shows one cluster, which the labels `job`, `namespace` and `service` identify.

Missing data must not look healthy: no query has a result unless a node or its scrape
target reports one, and a panel without a result says "No data".
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any, NotRequired, TypedDict

import yaml

HERE = Path(__file__).parent
RELEASE = 'namespace=~"$namespace", service=~"$service"'
NODES = f'job=~"$job", {RELEASE}, instance=~"$instance"'
LINKS = f'job=~"$job-link", {RELEASE}'
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
# Width and height; a row is 24 wide.
SIZES = {"stat": (4, 4), "table": (8, 8), "timeseries": (8, 8)}
# 0 while nodes report a leader for every shard; otherwise no result.
ZERO_IF_SERVING = (
    "(sum(min by (job, namespace, service) ("
    "kontiki_cluster_shards_without_leader{@} and kontiki_cluster_shards{@} > 0)) == 0)"
)
# The seconds in `[@]`. PromQL cannot convert a range to a number, but it is the ratio of these.
CPU = "kontiki_process_cpu_seconds_total{@}[@]"
SECONDS = f"scalar(max(increase({CPU}) / rate({CPU})))"
PER_NODE = "on (job, namespace, service, instance) group_left ()"
# A metric that has every value of a selector's label.
SELECTORS = {
    "queue": "kontiki_broker_queue_available",
    "topic": "kontiki_topic_produced_records_total",
    "group": "kontiki_broker_group_behind_records",
    "subscription": "kontiki_broker_subscription_behind_records",
}
NO_DATA = {"text": "No data", "color": "orange"}

Json = dict[str, Any]


class Panel(TypedDict, total=False):
    """A panel, as boards have it, or the heading of the panels that follow."""

    row: str
    title: str
    unit: str
    # What it shows, which value is good, what to do.
    about: str
    # By what the legend says.
    queries: dict[str, str]
    kind: str
    # Values from here on are red.
    red: float
    # Whether a value below `red` is hidden while shards have no leader.
    needs_leaders: bool
    # Shown if all shards have a leader, but the queries have no result.
    empty: str
    # A page of docs/runbooks.
    runbook: str


class Board(TypedDict):
    """A file in boards/."""

    title: str
    about: str
    # Keys of SELECTORS. Queries use them as `queue=~"$queue"`.
    selectors: NotRequired[list[str]]
    panels: list[Panel]


def queue_rate(series: str) -> str:
    """The rate of a queue's replicated total, whose series moves with the queue's leader."""

    def merged(expression: str) -> str:
        return f"max by (queue, reason) ({expression})"

    earlier = f"{series} offset $__rate_interval"
    now, before = merged(series), merged(earlier)
    span = " - ".join(merged(f"timestamp({it})") for it in [series, earlier])
    is_new = f"kontiki_broker_queue_age_seconds{{@}} < {SECONDS}"
    return (
        f"({now} / {SECONDS} and on (queue) {is_new}"
        f" or ({now} - {before}) / ({span}) >= 0"
        f" or {merged(f'rate({series}[@])')})"
    )


def rate(name: str, labels: str) -> str:
    """Like PromQL's `rate`, which ignores the first value of a series.

    That value counts if all of it arose within the range: the node was scraped without the series,
    and not because it had left the series out at its limit.
    """
    series = name + labels
    scrapes = "count_over_time(kontiki_node_ready{@}[@])"
    is_new = f"count_over_time({series}[@]) < {PER_NODE} {scrapes}"
    if name == "kontiki_broker_queue_dead_letters_total":
        total = "kontiki_broker_queue_dead_lettered_total{@}"
        is_new += f" and {series} <= {PER_NODE} increase({total}[@])"
    elif name.startswith("kontiki_topic_"):
        is_new += " unless on (instance) max_over_time(kontiki_topics_omitted{@}[@]) > 0"
    elif name != "kontiki_broker_requests_total":
        return queue_rate(series)
    return f"({series} / {SECONDS} >= 0 and {is_new} or rate({series}[@]))"


def target(number: int, legend: str, query: str, kind: str) -> Json:
    query = re.sub(r"@rate\((\w+)(\{.*?\})\)", lambda it: rate(it[1], it[2]), query)
    query = query.replace("{@links", "{" + LINKS).replace("{@", "{" + NODES)
    query = query.replace("[@]", "[$__rate_interval]")
    is_table = kind == "table"
    # The last point of a range can be hours old.
    is_instant = kind != "timeseries"
    return {
        "refId": chr(ord("A") + number),
        "datasource": SOURCE,
        "editorMode": "code",
        "expr": query,
        "legendFormat": legend,
        "format": "table" if is_table else "time_series",
        "instant": is_instant,
        "range": not is_instant,
    }


def queries(spec: Panel) -> dict[str, str]:
    """The panel's queries by legend, with the one that shows its `empty` text."""
    if spec.get("needs_leaders"):
        return {
            legend: f"({query}) >= {spec['red']} or ({query}) and on () {ZERO_IF_SERVING}"
            for legend, query in spec["queries"].items()
        }
    if "empty" not in spec:
        return spec["queries"]
    # The comparison removes NaN, the quantile of a histogram without new samples.
    results = [f"(({query}) >= 0)" for query in spec["queries"].values()]
    return spec["queries"] | {
        spec["empty"]: " unless on () ".join([ZERO_IF_SERVING, *results])
    }


def options(kind: str) -> Json:
    if kind == "stat":
        last = {"calcs": ["last"], "fields": "", "values": False}
        return {"reduceOptions": last, "colorMode": "value", "graphMode": "none"}
    if kind == "table":
        return {"showHeader": True}
    return {
        "legend": {"showLegend": True, "displayMode": "list", "placement": "bottom"},
        "tooltip": {"mode": "multi", "sort": "desc"},
    }


def panel(number: int, spec: Panel) -> Json:
    kind = spec.get("kind", "timeseries")
    width, height = SIZES[kind]
    steps: list[Json] = [{"color": "green", "value": None}]
    defaults: Json = {"unit": spec["unit"]}
    if kind == "timeseries":
        line = "dashed" if "red" in spec else "off"
        defaults["custom"] = {
            "fillOpacity": 10,
            "showPoints": "never",
            "spanNulls": False,
            "thresholdsStyle": {"mode": line},
        }
    if kind == "stat":
        # Grafana gives a missing value the color of the first step.
        steps = [
            {"color": NO_DATA["color"], "value": None},
            {"color": "green" if "red" in spec else "text", "value": 0},
        ]
        missing = {"match": "null+nan", "result": NO_DATA}
        defaults["mappings"] = [{"type": "special", "options": missing}]
    if "red" in spec:
        steps.append({"color": "red", "value": spec["red"]})
    defaults["thresholds"] = {"mode": "absolute", "steps": steps}
    made: Json = {
        "id": number,
        "type": kind,
        "title": spec["title"],
        "description": spec["about"],
        "datasource": SOURCE,
        "gridPos": {"w": width, "h": height},
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "options": options(kind),
        "targets": [
            target(index, legend, query, kind)
            for index, (legend, query) in enumerate(queries(spec).items())
        ],
    }
    if kind == "table":
        hidden = {"excludeByName": {"Time": True, "Value": True}}
        made["transformations"] = [{"id": "organize", "options": hidden}]
    if "runbook" in spec:
        # The runbooks have no public address. The chart adds a link if it is given one.
        made["description"] += f" Runbook: docs/runbooks/{spec['runbook']}.md"
    return made


def heading(number: int, title: str) -> Json:
    made = {"id": number, "type": "row", "title": title, "collapsed": False, "panels": []}
    return made | {"gridPos": {"w": 24, "h": 1}}


def arranged(specs: list[Panel]) -> list[Json]:
    """From left to right, then the next line. The panels of a line share its width."""
    lines: list[list[Json]] = []
    for number, spec in enumerate(specs, start=1):
        made = heading(number, spec["row"]) if "row" in spec else panel(number, spec)
        if not lines or sum(it["gridPos"]["w"] for it in [*lines[-1], made]) > 24:
            lines.append([])
        lines[-1].append(made)
    y = 0
    for line in lines:
        x, width = 0, sum(it["gridPos"]["w"] for it in line)
        for place in (it["gridPos"] for it in line):
            place |= {"x": x, "y": y, "w": place["w"] * 24 // width}
            x += place["w"]
        y += max(it["gridPos"]["h"] for it in line)
    return [it for line in lines for it in line]


def variable(name: str, label: str, series: str) -> Json:
    """One value of a label. It is empty, which matches, if the series lack the label."""
    query = f"label_values({series}, {name})"
    return {
        "type": "query",
        "name": name,
        "label": label,
        "datasource": SOURCE,
        "definition": query,
        "query": {"query": query, "refId": name},
        "refresh": 2,
        "sort": 1,
        "multi": False,
        "includeAll": False,
    }


def variables(selectors: list[str]) -> list[Json]:
    every = {
        "multi": True,
        "includeAll": True,
        "allValue": ".+",
        "current": {"text": ["All"], "value": ["$__all"]},
    }
    return [
        {
            "type": "datasource",
            "name": "datasource",
            "label": "Data source",
            "query": "prometheus",
        },
        variable("job", "Job", "kontiki_node_ready"),
        # `up` keeps a cluster in the lists while none of its nodes responds.
        variable("namespace", "Namespace", 'up{job=~"$job"}'),
        variable("service", "Release", 'up{job=~"$job", namespace=~"$namespace"}'),
        variable("instance", "Node", f'up{{job=~"$job", {RELEASE}}}') | every,
        *(variable(it, it.title(), f"{SELECTORS[it]}{{{NODES}}}") | every for it in selectors),
    ]


def dashboard(name: str, board: Board) -> Json:
    others = {"type": "dashboards", "tags": ["kontiki"], "title": "Kontiki"}
    return {
        "uid": f"kontiki-{name}",
        "title": f"Kontiki: {board['title']}",
        "description": board["about"],
        "tags": ["kontiki"],
        "schemaVersion": 42,
        "editable": False,
        "graphTooltip": 1,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "links": [others | {"includeVars": True, "keepTime": True}],
        "templating": {"list": variables(board.get("selectors", []))},
        "panels": arranged(board["panels"]),
    }


def main() -> None:
    folder = Path(sys.argv[1]) if len(sys.argv) > 1 else HERE / "dashboards"
    for path in sorted((HERE / "boards").glob("*.yml")):
        made = dashboard(path.stem, yaml.safe_load(path.read_text()))
        text = json.dumps(made, indent=1, ensure_ascii=False)
        (folder / f"{path.stem}.json").write_text(text + "\n")


if __name__ == "__main__":
    main()
