"""Two releases of the chart in one namespace neither hide nor repeat each other's problems."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from test_missing_data import PANELS, check, expressions, series
from test_monitoring import ALERTS, BOARDS, ROOT, RULE_TESTS, Object, needs_promtool, run

NAMESPACE = "queues"
RELEASES = ["orders", "audit"]


def render(release: str, *values: str) -> dict[str, Object]:
    """The monitoring objects of a release, by kind. Of the dashboards, only the last is kept."""
    command = ["helm", "template", release, str(ROOT / "helm/kontiki"), "-n", NAMESPACE]
    command += ["--show-only", "templates/monitoring.yaml"]
    command += [f"--set={it}" for it in ["monitoring.enabled=true", *values]]
    command.append(f"--set=fullnameOverride={release}")
    return {it["kind"]: it for it in yaml.safe_load_all(subprocess.check_output(command))}


def write_rules(folder: Path, release: str, objects: dict[str, Object], alert: str = "") -> str:
    """Writes the release's rule file, or only one alert of it, and returns the path."""
    groups = [
        group | {"rules": [it for it in group["rules"] if alert in ("", it["alert"])]}
        for group in objects["PrometheusRule"]["spec"]["groups"]
    ]
    path = folder / f"{release}.yml"
    path.write_text(json.dumps({"groups": groups}))
    return str(path)


def in_both_releases(test: Object) -> Object:
    """A test of the rule file, repeated in each release and in a cluster that has no rules."""
    own = [(NAMESPACE, f"{release}-nodes") for release in RELEASES]
    given = [
        it | {"series": it["series"].replace("{", f'{{namespace="{space}", service="{service}", ')}
        for it in test["input_series"]
        for space, service in [*own, ("other", own[0][1])]
    ]
    cases = test["alert_rule_test"]
    for case in cases:
        case["exp_alerts"] = [
            it | {"exp_labels": it["exp_labels"] | {"namespace": space, "service": service}}
            for it in case["exp_alerts"]
            for space, service in own
        ]
    return {"interval": test["interval"], "input_series": given, "alert_rule_test": cases}


@needs_promtool
def test_every_alert_fires_once_for_each_release(tmp_path: Path) -> None:
    tests = []
    for path in [RULE_TESTS, RULE_TESTS.with_name("findings_test.yml")]:
        text = re.sub(r"\bnamespace\b", "site", path.read_text())
        # Other loaders read the samples `0x20` as a hexadecimal number.
        given = yaml.load(text, yaml.BaseLoader)["tests"]
        tests += [in_both_releases(it) for it in given if "alert_rule_test" in it]
    # One release has never been scraped.
    up = series("up", "1x10", namespace=NAMESPACE, more=', service="orders-nodes"')
    labels = {"job": "kontiki", "namespace": NAMESPACE, "service": "audit-nodes"}
    [rule] = [it for it in ALERTS if it["alert"] == "KontikiDown"]
    down = {"exp_labels": labels | rule["labels"], "exp_annotations": rule["annotations"]}
    case = {"eval_time": "5m", "alertname": "KontikiDown", "exp_alerts": [down]}
    tests.append({"interval": "1m", "input_series": [up], "alert_rule_test": [case]})
    releases = {it: render(it) for it in RELEASES}
    # Evaluating every rule in every test takes several times as long.
    for alert in [it["alert"] for it in ALERTS]:
        rules = [write_rules(tmp_path, it, releases[it], alert) for it in RELEASES]
        chosen = [
            test | {"alert_rule_test": cases}
            for test in tests
            if (cases := [it for it in test["alert_rule_test"] if it["alertname"] == alert])
        ]
        assert chosen, alert
        (tmp_path / "test.yml").write_text(json.dumps({"rule_files": rules, "tests": chosen}))
        run("promtool", "test", "rules", tmp_path / "test.yml")


@needs_promtool
def test_no_panel_shows_another_release_or_counts_a_link_as_a_node(tmp_path: Path) -> None:
    chosen = {"job": "kontiki", "namespace": NAMESPACE, "service": "orders-nodes"}
    every = [query for panel in PANELS.values() for query in expressions(panel, **chosen)]
    names = {name for query in every for name in re.findall(r"kontiki_\w+", query)}
    own = f'namespace="{NAMESPACE}", service="orders-nodes", instance="a"'
    given = [{"series": f'up{{job="kontiki-link", {own}}}', "values": "0x20"}]
    for namespace, service in [(NAMESPACE, "audit-nodes"), ("other", "orders-nodes")]:
        more = f', service="{service}"'
        given += [series(name, "1+1x20", "a", namespace, more) for name in sorted(names)]
        given.append(series("up", "0x20", "a", namespace, more))
        more += ', alertname="KontikiDown", alertstate="firing"'
        given.append(series("ALERTS", "1x20", "a", namespace, more))
    check(tmp_path, given, dict.fromkeys(every))


@needs_promtool
def test_the_overview_shows_the_link_of_its_release(tmp_path: Path) -> None:
    given = []
    for seconds, release in enumerate(RELEASES, start=7):
        monitor = render(release, "link.enabled=true", "link.file=#")["PodMonitor"]
        rules = monitor["spec"]["podMetricsEndpoints"][0]["relabelings"]
        labels = [
            f'{it["targetLabel"]}="{it["replacement"]}"' for it in rules if "replacement" in it
        ]
        name = f'kontiki_link_behind_seconds{{link="a", {", ".join(labels)}}}'
        given.append({"series": name, "values": f"{seconds}x20"})
    panel = PANELS["overview: Link and standby lag"]
    check(tmp_path, given, {expressions(panel, job="kontiki", service="audit-nodes")[0]: 8})


def runbook_links(*values: str) -> tuple[list[str], list[str]]:
    """The links of a release's alerts, and those of its last dashboard."""
    objects = render("orders", *values)
    groups = objects["PrometheusRule"]["spec"]["groups"]
    annotations = [rule["annotations"] for group in groups for rule in group["rules"]]
    [board] = map(json.loads, objects["ConfigMap"]["data"].values())
    links = [link["url"] for panel in board["panels"] for link in panel.pop("links", [])]
    assert board == BOARDS["topics"]
    return [it["runbook_url"] for it in annotations if "runbook_url" in it], links


def test_runbook_links_exist_only_with_the_chart_value() -> None:
    assert runbook_links() == runbook_links("monitoring.runbookUrl=null") == ([], [])
    base = "https://example.com/pages/"
    alerts, links = runbook_links(f"monitoring.runbookUrl={base}")
    assert alerts == [base + Path(it["annotations"]["runbook_page"]).name for it in ALERTS]
    pages = re.findall(r"docs/runbooks/([\w-]+\.md)", json.dumps(BOARDS["topics"]))
    assert pages and links == [base + page for page in pages]


@pytest.mark.parametrize(("value", "secret"), [("null", "own"), ("authorities", "authorities")])
def test_prometheus_trusts_the_same_authorities_as_the_nodes(value: str, secret: str) -> None:
    objects = render("orders", "tls.secretName=own", f"tls.caSecretName={value}")
    [endpoint] = objects["ServiceMonitor"]["spec"]["endpoints"]
    assert endpoint["tlsConfig"]["ca"]["secret"] == {"name": secret, "key": "ca.crt"}
