"""Alerts, their runbooks and the dashboards, without Prometheus and Grafana."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

ROOT = Path(__file__).parents[2]
RULES = ROOT / "deploy/prometheus/rules/kontiki.yml"
RULE_TESTS = ROOT / "deploy/prometheus/tests/kontiki_test.yml"
GRAFANA = ROOT / "deploy/grafana"
RUNBOOKS = ROOT / "docs/runbooks"

Object = dict[str, Any]

ALERTS: list[Object] = [
    rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]
]
BOARDS: dict[str, Object] = {
    path.stem: json.loads(path.read_text())
    for path in sorted((GRAFANA / "dashboards").glob("*.json"))
}
needs_promtool = pytest.mark.skipif(
    not shutil.which("promtool"), reason="promtool is not installed"
)


def panels(board: Object) -> list[Object]:
    return [it for it in board["panels"] if it["type"] != "row"]


def queries(board: Object) -> list[str]:
    return [target["expr"] for panel in panels(board) for target in panel["targets"]]


def run(*command: str | Path) -> None:
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def documented() -> set[str]:
    """The names of all series, from the list for people."""
    names = set()
    rows = "".join((ROOT / f"docs/reference/{it}.md").read_text() for it in ["metrics", "links"])
    for name, kind in re.findall(r"^\| `(\w+)` \| (\w+) \|", rows, re.MULTILINE):
        parts = ["_bucket", "_sum", "_count"] if kind == "histogram" else [""]
        names |= {name + part for part in parts}
    return names


def test_every_metric_is_there() -> None:
    known = documented()
    assert "kontiki_raft_commit_seconds_bucket" in known
    used = [rule["expr"] for rule in ALERTS]
    used += [query for board in BOARDS.values() for query in queries(board)]
    names = {name for query in used for name in re.findall(r"\bkontiki_\w+", query)}
    assert len(names) > 50
    assert names - known == set()


def test_alerts_are_few_and_lead_to_a_runbook() -> None:
    assert len(ALERTS) <= 26
    index = (RUNBOOKS / "README.md").read_text()
    for rule in ALERTS:
        name, severity = rule["alert"], rule["labels"]["severity"]
        assert severity in ["critical", "warning", "info"]
        assert rule["annotations"]["summary"]
        assert "runbook_url" not in rule["annotations"], "the runbooks have no address"
        page = ROOT / rule["annotations"]["runbook_page"]
        assert page.parent == RUNBOOKS
        assert f"`{name}`" in page.read_text(), f"{page} doesn't explain {name}"
        row = rf"^\| `{name}` \| {severity} \| \[.+\]\({page.name}\) \|$"
        assert re.search(row, index, re.MULTILINE), f"{name} isn't in the index"


def test_every_alert_fires_in_a_test() -> None:
    firing = {
        case["alertname"]
        for test in yaml.safe_load(RULE_TESTS.read_text())["tests"]
        for case in test.get("alert_rule_test", [])
        if case["exp_alerts"]
    }
    assert firing == {rule["alert"] for rule in ALERTS}


@needs_promtool
def test_alerts_fire_when_they_should() -> None:
    run("promtool", "check", "rules", RULES)
    run("promtool", "test", "rules", RULE_TESTS)
    run("promtool", "test", "rules", RULE_TESTS.with_name("findings_test.yml"))


def test_dashboards_are_what_the_boards_say(tmp_path: Path) -> None:
    run(sys.executable, GRAFANA / "generate.py", tmp_path)
    made = {path.name: path.read_text() for path in tmp_path.iterdir()}
    there = {path.name: path.read_text() for path in (GRAFANA / "dashboards").iterdir()}
    assert made == there, "the dashboards are out of date: run `make generate`"


@pytest.mark.parametrize("board", BOARDS.values(), ids=BOARDS.keys())
def test_panels_say_what_they_show(board: Object) -> None:
    assert 0 < len(panels(board)) <= 25
    assert board["panels"][0]["type"] == "row"
    titles = [panel["title"] for panel in panels(board)]
    assert len(set(titles)) == len(titles)
    for panel in panels(board):
        assert panel["fieldConfig"]["defaults"]["unit"], panel["title"]
        assert len(panel["description"]) > 20, panel["title"]
        assert "links" not in panel, "the runbooks have no address"
        for page in re.findall(r"docs/\S+\.md", panel["description"]):
            assert (ROOT / page).is_file(), page
    for query in queries(board):
        release = 'namespace=~"$namespace", service=~"$service"'
        for name, labels in re.findall(r"\b(kontiki_\w+|up\b)(\{.*?\})?", query):
            nodes = f'{{job=~"$job", {release}, instance=~"$instance"'
            links = f'{{job=~"$job-link", {release}'
            assert labels.startswith(links if name.startswith("kontiki_link_") else nodes), query
        assert set(re.findall(r"\[(.+?)\]", query)) <= {"$__rate_interval"}, query


@pytest.mark.parametrize("board", BOARDS.values(), ids=BOARDS.keys())
def test_a_dashboard_cannot_select_several_clusters(board: Object) -> None:
    variables = {it["name"]: it for it in board["templating"]["list"]}
    for name in ["job", "namespace", "service"]:
        assert not variables[name]["multi"] and not variables[name]["includeAll"], name


@pytest.mark.parametrize("board", BOARDS.values(), ids=BOARDS.keys())
def test_selectors_filter_every_panel_in_their_rows(board: Object) -> None:
    variables = {it["name"] for it in board["templating"]["list"]}
    used = {name for query in queries(board) for name in re.findall(r"\$(\w+)", query)}
    assert used - {"__rate_interval"} == variables - {"datasource"}
    is_selected = False
    for panel in board["panels"]:
        if panel["type"] == "row":
            is_selected = "selected" in panel["title"].lower()
        for target in panel.get("targets", []):
            selector = re.search(r"\$(queue|topic|group|subscription)", target["expr"])
            assert bool(selector) == is_selected, panel["title"]


@needs_promtool
def test_queries_of_panels_are_valid(tmp_path: Path) -> None:
    every = [query for board in BOARDS.values() for query in queries(board)]
    rules = [
        {"record": f"panel:{number}", "expr": query.replace("$__rate_interval", "5m")}
        for number, query in enumerate(every)
    ]
    path = tmp_path / "panels.yml"
    path.write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]}))
    run("promtool", "check", "rules", path)
