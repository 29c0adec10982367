"""Panels and alerts on a Prometheus that scrapes two releases in one namespace.

The release `orders` has clients, and is also scraped as outside Kubernetes. `audit` has lost its
quorum.
"""

from __future__ import annotations

import json
import math
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from threading import Event, Thread
from typing import Any

import pytest
import yaml
from harness import KONTIKI, DevCluster, Program, reserve_ports, wait_until
from test_missing_data import PANELS, expressions
from test_monitoring import Object
from test_queue_scaling import TRIGGER
from test_releases import NAMESPACE, render, write_rules

# What Grafana puts in for its variables.
PLAIN = {"job": "kontiki", "namespace": "", "service": "", "__rate_interval": "10s"}
ORDERS = PLAIN | {"namespace": NAMESPACE, "service": "orders-nodes"}
AUDIT = ORDERS | {"service": "audit-nodes"}
# How long the panels have to show something.
PATIENCE_S = 180

pytestmark = pytest.mark.skipif(
    not shutil.which("prometheus"), reason="prometheus is not installed"
)


def use(bootstrap: str, backups: Path, done: Event) -> None:
    """A bit of everything, again and again: rates need clients."""

    def kontiki(*arguments: str, given: str = "") -> None:
        # A failure is seen by what the panels lack.
        command = [KONTIKI, *arguments, "--bootstrap", bootstrap]
        subprocess.run(command, input=given, capture_output=True, text=True)

    kontiki("topic", "create", "letters", "--if-not-exists")
    kontiki("subscription", "create", "audit", "letters")
    kontiki("queue", "create", "jobs")
    kontiki("queue", "create", "latest", "--set=length_max=1", "--set=overflow=drop-head")
    while not done.is_set():
        if not any(backups.glob("*/manifest.json")):
            kontiki("backup", "create", str(backups))
        kontiki("produce", "letters", given="hello\n")
        kontiki("consume", "letters", "--until-end", "--group=a", "--from=earliest")
        kontiki("queue", "send", "jobs", "resize photo 7")
        kontiki("queue", "receive", "jobs", "--ack")
        kontiki("queue", "send", "latest", "price 7")


def scrape_config(release: str, monitor: Object, cluster: DevCluster) -> Object:
    """The job that the Prometheus Operator makes of a ServiceMonitor."""

    def converted(rules: list[Object]) -> list[Object]:
        return [{re.sub("([A-Z])", r"_\1", key).lower(): it[key] for key in it} for it in rules]

    [endpoint] = monitor["spec"]["endpoints"]
    targets = []
    for index, page in enumerate(cluster.addresses("http").split(",")):
        labels = {"namespace": NAMESPACE, "service": f"{release}-nodes"}
        labels |= dict.fromkeys(["pod", "__meta_kubernetes_pod_name"], f"{release}-{index}")
        targets.append({"targets": [page], "labels": labels})
    return {
        "job_name": release,
        "static_configs": targets,
        "relabel_configs": converted(endpoint["relabelings"]),
        "metric_relabel_configs": converted(endpoint["metricRelabelings"]),
    }


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Its address."""
    folder = tmp_path_factory.mktemp("monitored")
    cluster, broken = DevCluster(folder), DevCluster(tmp_path_factory.mktemp("broken"))
    # The clients exist to give every panel data, including those of failures.
    cluster.checks_losses = False
    pages = cluster.addresses("http").split(",")
    jobs: list[Object] = [{"job_name": "kontiki", "static_configs": [{"targets": pages}]}]
    rules = []
    for release, nodes in {"orders": cluster, "audit": broken}.items():
        objects = render(release)
        jobs.append(scrape_config(release, objects["ServiceMonitor"], nodes))
        rules.append(write_rules(folder, release, objects))
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "2s"},
        "rule_files": rules,
        "scrape_configs": jobs,
    }
    (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{reserve_ports()}"
    done = Event()
    clients = Thread(target=use, args=(cluster.addresses("client"), folder / "backups", done))
    server = Program(
        folder / "prometheus.log",
        "prometheus",
        f"--config.file={folder / 'prometheus.yml'}",
        f"--storage.tsdb.path={folder / 'series'}",
        f"--web.listen-address={address}",
    )
    with server, cluster, broken:
        broken.kill(1)
        broken.kill(3)
        clients.start()
        try:
            yield f"http://{address}"
        finally:
            done.set()
            clients.join()


def ask(prometheus: str, query: str) -> list[Any]:
    """What a query finds: numbers, and no quotients of nothing."""
    url = f"{prometheus}/api/v1/query?{urllib.parse.urlencode({'query': query})}"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(url, timeout=5) as answer:
            found = json.load(answer)["data"]["result"]
    except OSError as error:
        if isinstance(error, urllib.error.HTTPError) and error.code != 503:
            raise AssertionError(f"{query}: {error.read().decode()}") from error
        return []  # It has yet to start.
    return [one for one in found if not math.isnan(float(one["value"][1]))]


@pytest.mark.parametrize("chosen", [ORDERS, PLAIN], ids=["release", "plain"])
def test_every_panel_shows_something(prometheus: str, chosen: dict[str, str]) -> None:
    silent: dict[tuple[str, int], str] = {}
    for title, panel in PANELS.items():
        queries = expressions(panel, **chosen)
        # The last query of such a panel has a result only if the others have none.
        if " unless on () " in queries[-1]:
            queries = [" or ".join(f"({query}) >= 0" for query in queries)]
        silent |= {(title, index): query for index, query in enumerate(queries)}
    assert len(silent) > 100
    until = time.monotonic() + PATIENCE_S
    while silent and time.monotonic() < until:
        silent = {key: query for key, query in silent.items() if not ask(prometheus, query)}
        time.sleep(0.5)
    assert sorted(silent) == []


def looks_healthy(prometheus: str, chosen: dict[str, str]) -> set[str]:
    """The tiles that are green, and the panels that say that they have nothing to report."""
    titles = set()
    for title, panel in PANELS.items():
        query = expressions(panel, **chosen)[-1]
        step = panel["fieldConfig"]["defaults"]["thresholds"]["steps"][-1]
        if panel["type"] == "stat" and step["color"] == "red":
            query = f"({query}) < {step['value']}"
        elif panel["type"] == "table":
            # The other rows are alerts, which begin to fire some minutes after the start.
            query = f"({query}) == 0"
        elif " unless on () " not in query:
            continue
        if ask(prometheus, query):
            titles.add(title)
    return titles


def test_nothing_is_green_without_a_quorum(prometheus: str) -> None:
    # The remaining node measures these without a quorum.
    local = {"overview: Highest disk usage", "raft: Failed replicas"}
    query = expressions(PANELS["overview: Shards at risk"], **AUDIT)[0]
    unready = 'kontiki_node_ready{service="audit-nodes"} == 0'
    for it in [f"{query} == 5", unready]:
        wait_until(partial(ask, prometheus, it), it, PATIENCE_S, 0.5)
    assert looks_healthy(prometheus, AUDIT) - local == set()
    tiles = {"overview: Shards at risk", "overview: Server error rate", "overview: Nodes down"}
    wait_until(lambda: tiles <= looks_healthy(prometheus, ORDERS), "green tiles", PATIENCE_S, 0.5)


def test_alerts_and_panels_name_pods(prometheus: str) -> None:
    def values(query: str, label: str) -> list[str]:
        return sorted(it["metric"][label] for it in ask(prometheus, query))

    down = 'ALERTS{alertname="KontikiNodeDown"}'
    pods = ["audit-0", "audit-2"]
    wait_until(lambda: values(down, "peer_pod") == pods, "both alerts", PATIENCE_S, 0.5)
    [up] = expressions(PANELS["node: Up"], **AUDIT)
    assert values(f"({up}) == 0", "instance") == pods


def test_the_scaling_example_finds_its_queue(prometheus: str) -> None:
    query = TRIGGER["query"].replace('"kontiki"', f'"{NAMESPACE}"').replace("kontiki-", "orders-")
    found = wait_until(lambda: ask(prometheus, query), "the queue", PATIENCE_S, 0.5)
    assert len(found) == 1
