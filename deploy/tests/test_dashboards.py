"""Panels and alerts on a Prometheus that scrapes two releases in one namespace.

The release `orders` has clients, and is also scraped as outside Kubernetes. `audit` has lost its
quorum.
"""

from __future__ import annotations

import json
import math
import os
import re
import shutil
import signal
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
def cluster(tmp_path_factory: pytest.TempPathFactory) -> DevCluster:
    """The release `orders`, which the fixture `prometheus` starts."""
    often = "--set=broker.timers.expiry_check_ms=200"
    cluster = DevCluster(tmp_path_factory.mktemp("monitored"), often)
    # The clients exist to give every panel data, including those of failures.
    cluster.checks_losses = False
    return cluster


@pytest.fixture(scope="module")
def prometheus(cluster: DevCluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Its address."""
    folder, broken = cluster.folder, DevCluster(tmp_path_factory.mktemp("broken"))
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


def command(cluster: DevCluster, line: str, lines: int = 0) -> None:
    cluster.command(*line.split(), data="hello\n" * lines)


def shown(prometheus: str, title: str, **chosen: str) -> dict[str, float]:
    """A panel's values by legend. A rate is multiplied by its range, which covers all tests."""
    panel, values = PANELS[title], {}
    is_rate = panel["fieldConfig"]["defaults"]["unit"] in ("mps", "recps", "reqps")
    queries = expressions(panel, **ORDERS | chosen | {"__rate_interval": "1h"})
    for target, query in zip(panel["targets"], queries, strict=True):
        for found in ask(prometheus, query):
            legend = target["legendFormat"].replace("{{", "{").replace("}}", "}")
            value = float(found["value"][1])
            values[legend.format(**found["metric"])] = value * (3600 if is_rate else 1)
    return values


def expect(
    prometheus: str, expected: dict[str, dict[str, int]], timeout_s: int, **chosen: str
) -> None:
    """Waits until the panels show these values, and no other series."""

    def check() -> bool:
        found = {title: shown(prometheus, title, **chosen) for title in expected}
        # Prometheus extrapolates rates.
        wrong = {
            it: found[it] for it in found if found[it] != pytest.approx(expected[it], rel=0.03)
        }
        assert not wrong, wrong
        return True

    wait_until(check, "the values", timeout_s, 0.5, (AssertionError,))


def test_lag_follows_the_groups_after_a_slow_answer(prometheus: str, cluster: DevCluster) -> None:
    groups, title = [f"readers-{it}" for it in range(6)], "topics: Consumer group lag (records)"
    command(cluster, "topic create news --partitions=4")
    for group in groups:
        command(cluster, f"group reset {group} --topic=news --from=earliest --yes")
    # Node 1 coordinates most groups, and needs the end offset of a partition on node 2.
    for shard, node in {1: 1, 2: 2, 3: 1, 4: 1}.items():
        command(cluster, f"cluster transfer-leadership {shard} --to={node}")
    command(cluster, "produce news", 10)
    expect(prometheus, {title: dict.fromkeys(groups, 10)}, PATIENCE_S, group="readers-.")
    os.kill(cluster.pids()[2], signal.SIGSTOP)
    time.sleep(4)
    os.kill(cluster.pids()[2], signal.SIGCONT)
    for lag in [20, 30]:
        command(cluster, "produce news", 10)
        expect(prometheus, {title: dict.fromkeys(groups, lag)}, 30, group="readers-.")


def test_panels_show_the_numbers_of_a_first_burst(prometheus: str, cluster: DevCluster) -> None:
    scraped = 'count(count_over_time(kontiki_node_ready{service="orders-nodes"}[1h]) > 1) == 3'
    wait_until(partial(ask, prometheus, scraped), "the first scrapes", PATIENCE_S, 0.5)
    command(cluster, "queue create failed")
    command(cluster, "queue create burst --set=dead_letter=failed --set=attempts_max=1")
    command(cluster, "queue send burst --input=lines", 500)
    for flags in ["--count=200 --ack", "--count=50 --lease=1h", "--count=100 --lease=1s"]:
        command(cluster, f"queue receive burst {flags}")
    command(cluster, "topic create clicks --partitions=1")
    command(cluster, "subscription create counter clicks")
    command(cluster, "produce clicks", 300)
    command(cluster, "consume clicks --until-end")
    command(cluster, "group reset billing --topic=clicks --from=120 --yes")
    for _ in range(3):
        assert cluster.run("topic", "create", "clicks").returncode
    chosen = {"queue": "burst", "topic": "clicks", "group": "billing", "subscription": "counter"}
    expected = {
        "queues: Queue depth": dict(available=150, leased=50, scheduled=0, moving=0, held=0),
        "queues: Sent by queue": {"burst": 500},
        "queues: Processed by queue": {"burst": 200},
        "queues: Failed by queue": {"burst": 100},
        "queues: Dead-lettered messages": {"burst": 100},
        "queues: Dropped messages": {"burst": 0},
        "topics: Records written": {"clicks": 300},
        "topics: Records read": {"clicks": 300},
        "topics: Consumer group lag (records)": {"billing": 180},
        "topics: Subscription lag (records)": {"counter": 300},
    }
    expect(prometheus, expected, PATIENCE_S, **chosen)
    failures = partial(shown, prometheus, "clients: Unsuccessful requests")
    wait_until(lambda: round(failures().get("exists", 0)) == 3, "3 failures", PATIENCE_S, 0.5)
    # The other clients add to these, but make no dead letters.
    queues = shown(prometheus, "overview: Queue throughput")
    assert queues["sent"] >= 500 and queues["acknowledged"] >= 200
    assert 100 <= queues["dead-lettered"] < 150
    topics = shown(prometheus, "overview: Topic throughput")
    assert topics["written"] >= 300 and topics["read"] >= 300
    latencies = shown(prometheus, "overview: Write latency (p99)")
    assert latencies["produce to a topic"] > 0 and latencies["send to a queue"] > 0

    depth = 'kontiki_broker_queue_available{service="orders-nodes", queue="burst"}'
    leader = wait_until(partial(ask, prometheus, depth), "the leader")[0]["metric"]["instance"]
    for shard in range(1, 5):
        to = 2 if leader == "orders-0" else 1
        command(cluster, f"cluster transfer-leadership {shard} --to={to}")
    moved = f'last_over_time({depth[:-1]}, instance!="{leader}"}}[5s])'
    wait_until(partial(ask, prometheus, moved), "the new leader", PATIENCE_S, 0.5)
    expect(prometheus, expected, PATIENCE_S, **chosen)
