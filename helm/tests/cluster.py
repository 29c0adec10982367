"""Tests the chart on a real cluster: upgrades, evicts, deletes and scales nodes while
records are produced and consumed. Every record must be consumed exactly once.

    python helm/tests/cluster.py --image NAME:TAG [--own-secrets] [--set NAME=VALUE ...]

Uses the current kubectl and helm configuration. Creates the namespace kontiki-test and
deletes it at the end. Needs capacity for five nodes and volumes. Takes ten minutes.
"""

from __future__ import annotations

import argparse
import json
import secrets
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import IO, Any

import yaml
from authority import Authority

CHART = Path(__file__).parents[1] / "kontiki"
SPACE = "kontiki-test"
TOPIC = "load"
PRODUCERS = 3
PER_SECOND = 100


def run(*command: str | Path, stdin: str | None = None, check: bool = True) -> str:
    """The output of a command; its complaint is shown where it fails."""
    done = subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True)
    if check and done.returncode != 0:
        raise SystemExit(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


def kubectl(*command: str, stdin: str | None = None, check: bool = True) -> str:
    return run("kubectl", "-n", SPACE, *command, stdin=stdin, check=check)


def kontiki(*command: str) -> str:
    """A command of a client, inside of the first node."""
    return kubectl("exec", "kontiki-0", "-c", "kontiki", "--", "kontiki", *command)


def wait_until(what: str, done: Callable[[], bool], seconds: int = 300) -> None:
    end = time.monotonic() + seconds
    while not done():
        crashing = any(
            each["restartCount"] > 2
            for pod in pods()
            for each in pod["status"].get("containerStatuses", [])
        )
        if crashing or time.monotonic() > end:
            log = kubectl("logs", "kontiki-0", "--previous", check=False)
            raise SystemExit(f"failed while waiting until {what}\n{log[-2000:]}")
        time.sleep(0.5)


def pods() -> list[dict[str, Any]]:
    """The pods of nodes."""
    found = kubectl("get", "pods", "-l", "app.kubernetes.io/component=node", "-o", "json")
    items: list[dict[str, Any]] = json.loads(found)["items"]
    return items


def ready() -> int:
    """Nodes that serve clients and aren't about to stop."""
    conditions = [
        condition
        for pod in pods()
        if "deletionTimestamp" not in pod["metadata"]
        for condition in pod["status"].get("conditions", [])
    ]
    return sum(each["type"] == "Ready" and each["status"] == "True" for each in conditions)


def wait_healthy(nodes: int) -> None:
    kubectl("rollout", "status", "statefulset/kontiki", "--timeout=10m")
    wait_until(f"{nodes} nodes are ready", lambda: ready() == nodes)
    kontiki("cluster", "health", "--nodes", str(nodes), "--wait", "5min")


class Load:
    """Pods that write numbered lines by turns, and one that reads them."""

    def __init__(self) -> None:
        kontiki("topic", "create", TOPIC, "--partitions", "8")
        created = kontiki("user", "create", TOPIC, "--role", "writer", "--output", "json")
        self.password: str = json.loads(created)["password"]
        self.start("consumer", ["consume", TOPIC, "--from", "earliest"])
        self.names = [f"producer-{number}" for number in range(PRODUCERS)]
        self.producers = [self.producer(name) for name in self.names]
        self.lines = 0
        self.ending = threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)
        self.writer.start()

    def producer(self, name: str) -> IO[str]:
        self.start(name, ["produce", TOPIC])
        command = ["kubectl", "-n", SPACE, "attach", "-qi", name]
        stdin = subprocess.Popen(command, stdin=subprocess.PIPE, text=True).stdin
        assert stdin
        return stdin

    def start(self, name: str, arguments: list[str]) -> None:
        """A pod that is connected as the chart's own test is, but as a user: an
        administrator from a file gets in even where a node knows no users."""
        hooks = yaml.safe_load_all(run("helm", "get", "hooks", "kontiki", "-n", SPACE))
        pod = next(each for each in hooks if each["kind"] == "Pod")
        pod["metadata"] = {"name": name}
        del pod["spec"]["initContainers"]
        container = pod["spec"]["containers"][0]
        reads = arguments[0] == "produce"
        container |= {"name": name, "args": arguments}
        container |= {"stdin": reads, "stdinOnce": reads}
        login = {"KONTIKI_USER": TOPIC, "KONTIKI_PASSWORD": self.password}
        kept = [each for each in container["env"] if "USER" not in each["name"]]
        kept = [each for each in kept if "PASSWORD" not in each["name"]]
        more = [{"name": name, "value": value} for name, value in login.items()]
        container["env"] = kept + more
        kubectl("create", "-f", "-", stdin=yaml.safe_dump(pod))
        kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")

    def write(self) -> None:
        while not self.ending.wait(1 / PER_SECOND):
            self.lines += 1
            producer = self.producers[self.lines % PRODUCERS]
            producer.write(f"{self.lines} {time.time():.3f}\n")
            producer.flush()
        for producer in self.producers:
            producer.close()

    def finish(self) -> dict[int, tuple[float, float]]:
        """Stops. For each line: when it was written, and seconds until it was read."""
        self.ending.set()
        self.writer.join()

        def phase(name: str) -> str:
            return kubectl("get", "pod", name, "-o", "jsonpath={.status.phase}")

        def ended() -> bool:
            return all(phase(name) in ["Succeeded", "Failed"] for name in self.names)

        wait_until("all records are produced", ended)
        for name in self.names:
            if phase(name) != "Succeeded":
                raise SystemExit("producer failed: " + kubectl("logs", name))

        def read() -> list[str]:
            log = kubectl("logs", "consumer", "--timestamps")
            return [line for line in log.splitlines() if line.split()[1:2]]

        wait_until("all records are consumed", lambda: len(read()) >= self.lines, 30)
        seen: dict[int, tuple[float, float]] = {}
        for line in read():
            moment, number, *rest = line.split()
            if not number.isdecimal():
                continue  # A warning, while nodes are away.
            (written,) = rest
            when = datetime.fromisoformat(moment[:26] + "+00:00").timestamp()
            if int(number) in seen:
                raise SystemExit(f"line {number} was consumed twice")
            seen[int(number)] = (float(written), when - float(written))
        if set(seen) != set(range(1, self.lines + 1)):
            raise SystemExit(f"produced {self.lines} lines, but consumed {len(seen)}")
        return seen


class Steps:
    """What was done, and when."""

    def __init__(self) -> None:
        self.done: list[tuple[str, float, float]] = []

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        print(f"{name} ...", flush=True)
        begun = time.time()
        yield
        self.done.append((name, begun, time.time()))
        print(f"{name}: {time.time() - begun:.1f} s", flush=True)

    def table(self, lines: dict[int, tuple[float, float]]) -> None:
        """How long the slowest line of each step took from one end to the other."""
        # The clocks of this machine and of the nodes may differ.
        offset = min(delay for _, delay in lines.values())
        print(f"\n{'step':44} {'took':>8} {'slowest record':>16}")
        for name, begun, ended in self.done:
            delays = [delay for at, delay in lines.values() if begun <= at <= ended]
            slowest = f"{max(delays) - offset:.2f} s" if delays else "-"
            print(f"{name:44} {ended - begun:6.1f} s {slowest:>16}")


def evict(pod: str) -> bool:
    """Asks as `kubectl drain` does; false where the disruption budget refuses."""
    for version in ["policy/v1", "policy/v1beta1"]:
        eviction = {
            "apiVersion": version,
            "kind": "Eviction",
            "metadata": {"name": pod},
        }
        path = f"/api/v1/namespaces/{SPACE}/pods/{pod}/eviction"
        command = ["kubectl", "create", "--raw", path, "-f", "-"]
        done = subprocess.run(command, input=json.dumps(eviction), capture_output=True, text=True)
        if done.returncode == 0:
            return True
        if "disruption budget" in done.stderr:
            return False
    raise SystemExit(done.stderr)


class OwnSecrets:
    """A certificate and an administrator that the chart is given."""

    VALUES = ["tls.secretName=own-tls", "access.secretName=own-access"]

    def __init__(self) -> None:
        self.folder = tempfile.TemporaryDirectory()
        self.authority = Authority(Path(self.folder.name))
        self.issue()
        password = secrets.token_hex()
        access = {"username": "root", "password": password}
        access["administrator"] = f"root:{password}"
        access["peer-secret"] = secrets.token_hex()
        self.apply("own-access", access)

    def apply(self, name: str, data: dict[str, str]) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        kubectl("apply", "-f", "-", stdin=json.dumps(secret | {"stringData": data}))

    def issue(self) -> None:
        """With no more names than docs/reference/kubernetes.md asks for."""
        names = [f"kontiki.{SPACE}.svc", f"*.kontiki-nodes.{SPACE}.svc"]
        files = self.authority.issue(names)
        self.apply("own-tls", {path.name: path.read_text() for path in files})

    def renew(self) -> None:
        """Only a node that goes on running logs a certificate as new."""
        self.issue()
        names = [pod["metadata"]["name"] for pod in pods()]
        # The kubelet looks at the Secrets of a changed pod now, and not in a minute.
        kubectl("annotate", "pods", *names, "renewed=yes")

        def taken() -> bool:
            logs = (kubectl("logs", name) for name in names)
            return all("reloaded TLS certificate" in log for log in logs)

        wait_until("all nodes have the new certificate", taken)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument(
        "--image", required=True, help="Image to test; must be available to the cluster"
    )
    parser.add_argument("--set", action="append", default=[], help="Set a chart value (NAME=VALUE)")
    parser.add_argument("--keep", action="store_true", help="Keep the namespace after the test")
    parser.add_argument(
        "--own-secrets",
        action="store_true",
        help="Use external Secrets and renew the certificate (requires OpenSSL 3)",
    )
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    repository, tag = arguments.image.rsplit(":", 1)
    values = [f"image.repository={repository}", f"image.tag={tag}", *arguments.set]

    def helm(verb: str, *more: str) -> None:
        sets = [word for value in [*values, *more] for word in ["--set", value]]
        run("helm", verb, "kontiki", CHART, "-n", SPACE, "--timeout", "10m", *sets)

    run("kubectl", "create", "namespace", SPACE)
    own = OwnSecrets() if arguments.own_secrets else None
    values += own.VALUES if own else []
    steps = Steps()
    with steps.step("install and wait for three nodes"):
        helm("install")
        wait_until("three nodes are ready", lambda: ready() == 3)
    with steps.step("helm test"):
        run("helm", "test", "kontiki", "-n", SPACE)
    load = Load()
    with steps.step("steady state"):
        time.sleep(10)
    if own:
        with steps.step("renew the certificate"):
            own.renew()
    with steps.step("rolling upgrade"):
        helm("upgrade", "podAnnotations.changed=yes")
        wait_healthy(3)
    with steps.step("evict one node; second eviction is blocked"):
        if not evict("kontiki-1"):
            raise SystemExit("the disruption budget blocked the first eviction")
        if evict("kontiki-2"):
            raise SystemExit("the disruption budget allowed two concurrent evictions")
        wait_until("the evicted node has stopped", lambda: ready() < 3)
        wait_healthy(3)
    with steps.step("delete all pods at once"):
        kubectl("delete", "pods", "-l", "app.kubernetes.io/component=node")
        wait_healthy(3)
    for before, after in [(3, 5), (5, 3), (3, 5)]:
        with steps.step(f"scale from {before} to {after} nodes"):
            helm("upgrade", "podAnnotations.changed=yes", f"replicas={after}")
            wait_healthy(after)
    # The installation had three nodes, and the first scale-out had five.
    for revision, after in [("1", 3), ("3", 5)]:
        with steps.step(f"roll back to {after} nodes"):
            run("helm", "rollback", "kontiki", revision, "-n", SPACE, "--timeout=10m")
            wait_healthy(after)
    steps.table(load.finish())
    if not arguments.keep:
        run("helm", "uninstall", "kontiki", "-n", SPACE)
        run("kubectl", "delete", "namespace", SPACE)
    print(f"\nProduced {load.lines} records and consumed each exactly once")


if __name__ == "__main__":
    main()
