"""Missing data never looks healthy, in a panel or in an alert."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml
from test_monitoring import BOARDS, ROOT, Object, needs_promtool, panels, run

PANELS: dict[str, Object] = {
    f"{name}: {panel['title']}": panel for name, board in BOARDS.items() for panel in panels(board)
}
VARIABLES = {
    "$job": ".+",
    "$namespace": ".*",
    "$service": ".*",
    "$instance": ".+",
    "$queue": ".+",
    "$topic": ".+",
    "$group": ".+",
    "$subscription": ".+",
    "$__rate_interval": "4m",
}


def expressions(panel: Object, **chosen: str) -> list[str]:
    """The panel's queries, with the chosen values of variables."""
    queries: list[str] = [target["expr"] for target in panel["targets"]]
    for name, value in (VARIABLES | {f"${it}": chosen[it] for it in chosen}).items():
        queries = [query.replace(name, value) for query in queries]
    return queries


def series(
    name: str, values: str, instance: str = "a", namespace: str = "one", more: str = ""
) -> Object:
    labels = f'job="kontiki", namespace="{namespace}", instance="{instance}"{more}'
    return {"series": f"{name}{{{labels}}}", "values": values}


def check(folder: Path, given: list[Object], expected: dict[str, int | None]) -> None:
    """Checks the value of each query after 20 minutes; `None` means no result."""
    cases = [
        {
            "expr": f"sum({query})",
            "eval_time": "20m",
            "exp_samples": [] if value is None else [{"labels": "{}", "value": value}],
        }
        for query, value in expected.items()
    ]
    test = {"interval": "1m", "input_series": given, "promql_expr_test": cases}
    (folder / "test.yml").write_text(yaml.safe_dump({"tests": [test]}))
    run("promtool", "test", "rules", folder / "test.yml")


@needs_promtool
@pytest.mark.parametrize("has_targets", [True, False])
def test_no_panel_has_a_healthy_value_after_all_nodes_died(
    tmp_path: Path, has_targets: bool
) -> None:
    every = [query for panel in PANELS.values() for query in expressions(panel)]
    names = {name for query in every for name in re.findall(r"kontiki_\w+", query)}
    given = [series(name, "1x9 stale") for name in sorted(names)]
    given.append({"series": 'up{job="other", instance="z"}', "values": "1x20"})
    up = "1x9 0x10" if has_targets else "1x9 stale"
    given += [series("up", up, instance) for instance in "abc"]
    expected: dict[str, int | None] = dict.fromkeys(every)
    if has_targets:
        expected[expressions(PANELS["overview: Nodes down"])[0]] = 3
        expected[expressions(PANELS["node: Up"])[0]] = 0
    check(tmp_path, given, expected)


@needs_promtool
@pytest.mark.parametrize(
    ("unscraped", "unreachable", "down"), [(0, 0, 0), (1, 0, 1), (0, 1, 1), (2, 1, 2)]
)
def test_nodes_down_counts_both_kinds_of_evidence(
    tmp_path: Path, unscraped: int, unreachable: int, down: int
) -> None:
    name, node = "kontiki_cluster_node_unreachable_seconds", ', node="2"'
    given = [
        series("kontiki_node_ready", "1x20"),
        series(name, f"{unreachable}x20", more=node),
        # A healthy node with the same id in another cluster must not hide it.
        series(name, "0x20", namespace="two", more=node),
        series(name, "0x20", more=f'{node}, service="other"'),
        {"series": 'up{job="other", instance="z"}', "values": "0x20"},
        {"series": 'up{job="kontiki-link", instance="z"}', "values": "0x20"},
        *(series("up", "0x20", instance) for instance in "bc"[:unscraped]),
    ]
    check(tmp_path, given, {expressions(PANELS["overview: Nodes down"])[0]: down})


@needs_promtool
def test_a_node_that_knows_no_shards_reports_no_healthy_ones(tmp_path: Path) -> None:
    every = [query for panel in PANELS.values() for query in expressions(panel)]
    queries = [query for query in every if "kontiki_cluster_shards" in query]
    names = {name for query in queries for name in re.findall(r"kontiki_\w+", query)}
    assert len(queries) > 5
    given = [series(name, "0x20") for name in sorted(names)]
    check(tmp_path, given, dict.fromkeys(queries))


def test_no_panel_displays_a_missing_value_as_healthy() -> None:
    for title, panel in PANELS.items():
        defaults = panel["fieldConfig"]["defaults"]
        assert "noValue" not in defaults, title
        if panel["type"] == "timeseries":
            assert defaults["custom"]["spanNulls"] is False, title
            continue
        assert all(target["instant"] for target in panel["targets"]), title
        if panel["type"] == "stat":
            assert panel["options"]["reduceOptions"]["calcs"] == ["last"], title
            assert defaults["thresholds"]["steps"][0]["color"] != "green", title


@needs_promtool
def test_missing_metrics_fire_an_alert() -> None:
    tests = ROOT / "deploy/prometheus/tests/missing_data_test.yml"
    run("promtool", "test", "rules", tests)
