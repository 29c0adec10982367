"""Only misbehaving clients cause findings, and every interface shows the same ones."""

import http.client
import json
import re
import tempfile
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import workloads
from _cluster import Cluster
from checks import eventually, require

# Each object's workload, and the kind of its finding.
CASES: dict[str, tuple[workloads.Workload, str | None]] = {
    "healthy-amqp": (workloads.healthy_worker, None),
    "healthy-sqs": (partial(workloads.poller, deletes=True), None),
    "healthy-group": (partial(workloads.group, then="polls"), None),
    "healthy-producer": (partial(workloads.transactions, commits=True), None),
    "hung-amqp": (workloads.hung_worker, "stalled"),
    "hung-sqs": (partial(workloads.poller, deletes=False), "stalled"),
    "crash-loop": (workloads.crash_loop, "failing"),
    "poisoned": (workloads.poison_message, "poison"),
    "full": (workloads.full_queue, "dropping"),
    "hung-group": (partial(workloads.group, then="hangs"), "group_stalled"),
    "stopped-group": (partial(workloads.group, then="stops"), "group_stopped"),
    "open": (partial(workloads.transactions, commits=False), "transaction"),
}
EXPECTED = {(kind, name) for name, (_, kind) in CASES.items() if kind}
# Only ends a check that fails.
TIMEOUT_S = 280

Findings = set[tuple[str, str]]


def key(kind: str, name: str, text: str) -> tuple[str, str]:
    return kind, text.split('"')[1] if kind == "transaction" else name


def command_line(cluster: Cluster) -> Findings:
    """Returns the findings that name an address and a next step."""
    done = cluster.run("diagnose", "--output=json", node=1)
    found = json.loads(done.stdout)["findings"]
    assert "healthy" not in json.dumps(found), found
    assert done.returncode == 4 or not found, done
    return {
        key(it["kind"], it["name"], it["text"])
        for it in found
        if it["advice"] and any("127.0.0.1" in one["address"] for one in it["clients"])
    }


def get(cluster: Cluster, path: str) -> str:
    with closing(http.client.HTTPConnection(cluster.listeners[2]["http"])) as node:
        node.request("GET", path)
        return node.getresponse().read().decode()


def console(cluster: Cluster) -> Findings:
    cards = json.loads(get(cluster, "/api/overview"))["attention"]
    assert "healthy" not in json.dumps(cards), cards
    return {key(card["kind"], it["name"], it["text"]) for card in cards for it in card["objects"]}


def metrics(cluster: Cluster) -> Findings:
    series = r'kontiki_broker_finding\{kind="(.+?)",name="(.+?)"'
    return set(re.findall(series, get(cluster, "/metrics")))


def await_agreement(cluster: Cluster, clients: list[Future[None]]) -> None:
    expected = [EXPECTED, EXPECTED, EXPECTED - {("transaction", "open")}]
    deadline = time.monotonic() + TIMEOUT_S
    while (found := [it(cluster) for it in (command_line, console, metrics)]) != expected:
        for client in filter(Future.done, clients):
            client.result()
        assert time.monotonic() < deadline, [it ^ EXPECTED for it in found]
        time.sleep(1)


def transfer(cluster: Cluster, shard: int) -> None:
    cluster.json(f"cluster transfer-leadership {shard} --to=3")
    require(cluster.leader(shard) == 3, "leader", f"node 3 does not lead shard {shard}")


def check(cluster: Cluster, clients: list[Future[None]]) -> None:
    await_agreement(cluster, clients)
    print("ok     all interfaces have the expected findings")
    # No client of a queue is connected to this node.
    for name in ("healthy-sqs", "healthy-amqp", "hung-amqp"):
        shard = cluster.shard_of(name)
        eventually(partial(transfer, cluster, shard), TIMEOUT_S)
    cluster.kill(3)
    for _ in range(100):
        console(cluster)
        time.sleep(0.2)
    assert console(cluster) == EXPECTED, console(cluster) ^ EXPECTED
    print("ok     a leader change neither ends nor causes a finding")


def main() -> None:
    stopped = threading.Event()

    def run(steps: workloads.Steps) -> None:
        while not stopped.wait(1):
            next(steps)

    with tempfile.TemporaryDirectory() as folder, Cluster(Path(folder)) as cluster:
        cluster.add_nodes(3)
        with ThreadPoolExecutor(len(CASES)) as pool:
            try:
                clients = []
                for name, (workload, _) in CASES.items():
                    steps = workload(cluster, name)
                    next(steps)
                    clients.append(pool.submit(run, steps))
                check(cluster, clients)
            finally:
                stopped.set()
        for client in clients:
            client.result()
    print("diagnosis: 2 passed, 0 failed")


if __name__ == "__main__":
    main()
