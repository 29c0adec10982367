"""Three nodes with access control, and the measurements that all parts share."""

import base64
import json
import re
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import grpc
from _processes import anonymous_mib, cpu_seconds
from harness import Failure, ServerCluster, wait_until

from kontiki.v1 import log_pb2, log_pb2_grpc, topics_pb2, topics_pb2_grpc

USER, PASSWORD = "admin", "limits-benchmark"
AUTHORIZATION = "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
METADATA = (("authorization", AUTHORIZATION),)
# Only ends a step that hangs.
TIMEOUT_S = 1800
RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED)
# Enough for each data shard to have one.
PROBE_PARTITIONS = 8
CGROUPS = Path("/sys/fs/cgroup")

# The results of one size, by description.
Column = dict[str, float]


def seconds(action: Callable[[], object]) -> float:
    started = time.perf_counter()
    action()
    return time.perf_counter() - started


def memory_cgroup(name: str, limit_mib: int) -> Path:
    """Creates a cgroup with a container's memory limit, which includes the page cache."""
    is_unified = (CGROUPS / "cgroup.controllers").exists()
    parent, file = ("", "memory.max") if is_unified else ("memory", "memory.limit_in_bytes")
    group = CGROUPS / parent / name
    try:
        group.mkdir()
        (group / file).write_text(str(limit_mib << 20))
    except OSError as error:
        with suppress(OSError):
            group.rmdir()
        raise SystemExit(f"--limit-mib needs root, and the memory controller: {error}") from None
    return group


def has_killed(group: Path) -> bool:
    files = (group / it for it in ("memory.events", "memory.oom_control"))
    return any(re.search(r"oom_kill [1-9]", it.read_text()) for it in files if it.exists())


class Nodes(ServerCluster):
    """With `limit_mib`, each node runs in its own cgroup with that memory limit."""

    checks_losses = False

    def __init__(self, folder: Path, limit_mib: int) -> None:
        file = folder / "administrator"
        file.touch(0o600)
        file.write_text(f"{USER}:{PASSWORD}")
        settings = ["access.enabled=true", f"access.administrator_file={file}"]
        super().__init__(folder, *settings, off=["registry", "kurrentdb", "sqs"])
        self.login = {"KONTIKI_USER": USER, "KONTIKI_PASSWORD": PASSWORD}
        self.limit_mib = limit_mib
        self.peak_mib = 0.0
        self.exceeded = False
        self.cgroups: dict[int, Path] = {}
        self.channels: dict[int, grpc.Channel] = {}
        self.closed = threading.Event()

    def start(self) -> None:
        super().start()
        threading.Thread(target=self.watch_memory, daemon=True).start()
        self.wait_until_healthy()
        self.create_topic("probe", PROBE_PARTITIONS)

    def server_command(self, node: int) -> list[str]:
        command = super().server_command(node)
        if not self.limit_mib:
            return command
        if node not in self.cgroups:
            self.cgroups[node] = memory_cgroup(f"{self.folder.name}-{node}", self.limit_mib)
        # Memory that a process has before it joins a cgroup would not count.
        members = self.cgroups[node] / "cgroup.procs"
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(members), *command]

    def start_node(self, node: int) -> None:
        super().start_node(node)
        wait_until(lambda: self.is_ready(node), f"node {node}", TIMEOUT_S)
        options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
        self.channels[node] = grpc.insecure_channel(self.address("client", node), options)

    def is_ready(self, node: int) -> bool:
        """The first nodes cannot be ready before the last one has started."""
        self.check_running()
        with suppress(OSError, Failure):
            return len(self.running) < len(self.listeners) or bool(
                self.http("http", "/readyz", node)
            )
        return False

    def kill(self, node: int) -> None:
        super().kill(node)
        if channel := self.channels.pop(node, None):
            channel.close()

    def close(self) -> None:
        self.closed.set()
        try:
            super().close()
        finally:
            while self.cgroups:
                group = self.cgroups.popitem()[1]
                self.exceeded |= has_killed(group)
                group.rmdir()

    def watch_memory(self) -> None:
        while not self.closed.wait(0.05):
            for program in list(self.running.values()):
                # The process may have ended.
                with suppress(OSError, IndexError):
                    self.peak_mib = max(self.peak_mib, anonymous_mib([program.process.pid]))

    def pids(self) -> list[int]:
        return [it.process.pid for it in self.running.values()]

    def json(self, *words: str) -> Any:
        done = self.run("--output=json", *words, timeout_s=TIMEOUT_S)
        if done.returncode != 0:
            raise Failure(f"`kontiki {' '.join(words)}` failed: {done.stderr}")
        return json.loads(done.stdout)

    def http(self, listener: str, path: str, node: int = 1, body: object = None) -> bytes:
        """Sends a GET, or a POST with `body` as JSON."""
        headers = {"authorization": AUTHORIZATION, "content-type": "application/json"}
        connection = HTTPConnection(self.address(listener, node), timeout=TIMEOUT_S)
        try:
            if body is None:
                connection.request("GET", path, headers=headers)
            else:
                connection.request("POST", path, json.dumps(body), headers)
            response = connection.getresponse()
            if response.status >= 300:
                raise Failure(f"{path}: status {response.status}: {response.read(500)!r}")
            return response.read()
        finally:
            connection.close()

    def wait_until_healthy(self, node: int = 1) -> None:
        def is_healthy() -> bool:
            self.check_running()
            return not self.run("cluster", "health", "--wait=5s", "--nodes=3", node=node).returncode

        wait_until(is_healthy, "a healthy cluster", TIMEOUT_S)

    def method(self, stub: Any, name: str, node: int = 0) -> Any:
        """Returns a gRPC method on `node`, or on the first running one."""
        return getattr(stub(self.channels[node or min(self.channels)]), name)

    def call(self, method: Any, request: Any) -> Any:
        """Retries while the cluster is unavailable or throttles the client."""

        def attempt() -> list[Any]:
            self.check_running()
            try:
                return [method(request, metadata=METADATA)]
            except grpc.RpcError as error:
                if error.code() not in RETRYABLE:
                    raise
                return []

        return wait_until(attempt, type(request).__name__, 120, pause_s=0.02)[0]

    def call_all(self, calls: Iterable[tuple[Any, Any]], window: int) -> None:
        """Keeps `window` requests in flight, so that they share log entries and syncs."""
        pending: deque[tuple[Any, Any, Any]] = deque()

        def finish_oldest() -> None:
            method, request, future = pending.popleft()
            if future.exception() is not None:
                try:
                    self.call(method, request)
                except grpc.RpcError as error:
                    # The first attempt may have succeeded.
                    if error.code() != grpc.StatusCode.ALREADY_EXISTS:
                        raise

        for method, request in calls:
            pending.append((method, request, method.future(request, metadata=METADATA)))
            if len(pending) == window:
                finish_oldest()
        while pending:
            finish_oldest()

    def create_topic(self, name: str, partitions: int) -> None:
        request = topics_pb2.CreateTopicRequest(
            topic=name, partitions=partitions, if_not_exists=True
        )
        self.call(self.method(topics_pb2_grpc.TopicsStub, "CreateTopic"), request)

    def write_to_all_shards(self, node: int = 0) -> None:
        records = log_pb2.RecordSet(records=[log_pb2.Record(value=b"x")])
        request = log_pb2.ProduceRequest()
        for partition in range(PROBE_PARTITIONS):
            request.partitions.add(topic="probe", partition=partition, records=records)
        produce = self.method(log_pb2_grpc.LogStub, "Produce", node)
        wait_until(
            lambda: not any(it.HasField("error") for it in self.call(produce, request).results),
            "a write to each shard",
        )

    def leaders(self) -> list[int]:
        """Returns the leader of each shard. The first is that of the catalog."""
        shards = self.json("cluster", "describe")["shards"]
        return [it["leader"] for it in sorted(shards, key=lambda it: it["shard"])]

    def rejoin(self, node: int) -> None:
        self.start_node(node)
        self.wait_until_healthy(node)

    def measure_memory(self, column: Column) -> None:
        before = cpu_seconds(self.pids())
        elapsed = seconds(lambda: time.sleep(3))
        used = cpu_seconds(self.pids()) - before
        column["CPU without clients, % of a core per node"] = 100 * used / elapsed / 3
        column["Memory of the largest node, MiB"] = max(anonymous_mib([it]) for it in self.pids())

    def measure_response(self, column: Column, name: str, path: str) -> None:
        """Reads a large management response, while another client writes through the same node."""
        # The node that started last has the least freed memory, which would hide an increase.
        node, program = list(self.running.items())[-1]
        sizes = [anonymous_mib([program.process.pid])]
        waits: list[float] = []
        with ThreadPoolExecutor(1) as pool:
            response = pool.submit(seconds, lambda: self.http("management", path, node))
            while not waits or not response.done():
                waits.append(seconds(lambda: self.write_to_all_shards(node)))
                sizes.append(anonymous_mib([program.process.pid]))
                time.sleep(0.02)
        column[f"{name}, s"] = response.result()
        column[f"{name}: added memory, MiB"] = max(sizes) - sizes[0]
        column[f"{name}: longest write of another client, ms"] = 1000 * max(waits)

    def measure_faults(self, column: Column) -> None:
        self.wait_until_healthy()
        leaders = self.leaders()[1:]
        node = max(leaders, key=leaders.count)
        elapsed = seconds(lambda: self.kill(node)) + seconds(self.write_to_all_shards)
        column["Failover, until all shards accept writes, s"] = elapsed
        column["Restart after `kill -9`, until healthy, s"] = seconds(lambda: self.rejoin(node))

    def measure_catalog_failover(self, column: Column) -> None:
        node = self.leaders()[0]
        elapsed = seconds(lambda: self.kill(node))
        elapsed += seconds(lambda: self.create_topic(f"probe-{time.monotonic_ns()}", 1))
        column["Failover of the catalog, until a topic is created, s"] = elapsed
        self.rejoin(node)

    def measure_rebuild(self, column: Column) -> None:
        self.kill(3)
        shutil.rmtree(self.data / "3")
        column["Rebuild of a node, until healthy, s"] = seconds(lambda: self.rejoin(3))
