"""The queries of all panels, on a Prometheus that scrapes a cluster with clients."""

from __future__ import annotations

import json
import math
import shutil
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from threading import Event, Thread
from typing import Any

import pytest
import yaml
from harness import KONTIKI, DevCluster, Program, reserve_ports, wait_until
from test_queue_scaling import TRIGGER

ROOT = Path(__file__).parents[2]
RULES = ROOT / "deploy/prometheus/rules/kontiki.yml"
DASHBOARDS = ROOT / "deploy/grafana/dashboards"
# What Grafana puts in for its variables.
VARIABLES = {
    "$job": ".+",
    "$namespace": ".*",
    "$instance": ".+",
    "$__rate_interval": "10s",
}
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
    while not done.is_set():
        if not any(backups.glob("*/manifest.json")):
            kontiki("backup", "create", str(backups))
        kontiki("produce", "letters", given="hello\n")
        kontiki("consume", "letters", "--until-end", "--group=a", "--from=earliest")
        kontiki("queue", "send", "jobs", "resize photo 7")
        kontiki("queue", "receive", "jobs", "--ack")


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Its address."""
    folder = tmp_path_factory.mktemp("monitored")
    cluster = DevCluster(folder)
    pages = cluster.addresses("http").split(",")
    targets = [{"targets": pages, "labels": {"namespace": "kontiki"}}]
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [{"job_name": "kontiki", "static_configs": targets}],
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
    with server, cluster:
        clients.start()
        try:
            yield f"http://{address}"
        finally:
            done.set()
            clients.join()


def ask(prometheus: str, query: str) -> list[Any]:
    """What a query finds: numbers, and no quotients of nothing."""
    for name, value in VARIABLES.items():
        query = query.replace(name, value)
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


def test_every_panel_shows_something(prometheus: str) -> None:
    silent: dict[tuple[str, str, str], str] = {}
    for path in sorted(DASHBOARDS.glob("*.json")):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel["targets"]:
                key = (path.stem, panel["title"], target["legendFormat"])
                silent[key] = target["expr"]
            # The last query of such a panel has a result only if the others have none.
            if " unless on () " in panel["targets"][-1]["expr"]:
                keys = [key for key in silent if key[:2] == (path.stem, panel["title"])]
                either = " or ".join(f"({silent.pop(key)}) >= 0" for key in keys)
                silent[keys[0]] = either
    assert len(silent) > 100
    until = time.monotonic() + PATIENCE_S
    while silent and time.monotonic() < until:
        silent = {key: query for key, query in silent.items() if not ask(prometheus, query)}
        time.sleep(0.5)
    assert sorted(silent) == []


def test_the_scaling_example_finds_its_queue(prometheus: str) -> None:
    found = wait_until(lambda: ask(prometheus, TRIGGER["query"]), "the queue", PATIENCE_S, 0.5)
    assert len(found) == 1
