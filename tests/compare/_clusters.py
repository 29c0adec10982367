"""Clusters of three nodes on loopback. Settings are the defaults unless a comment says why."""

import os
import secrets
import shutil
import signal
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from _processes import (
    KAFKA_VERSION,
    cpu_seconds,
    java,
    nats_server,
    run,
    script,
    send_signal,
)
from harness import HOST, DevCluster, Failure, Program, Word, is_free, listens, wait_until

NODES = range(3)
# Each cluster has this many ports. Node n uses those from 10 n.
PORTS = 30
# Longer than any pause, so that the nodes do not consider each other failed afterwards.
PAUSE_MAX_S = 7200
IDLE_WINDOW_S, IDLE_CPU_SHARE, IDLE_WAIT_MAX_S = 0.1, 0.2, 3


class Cluster:
    """A cluster that is running only during its samples."""

    # The offset of each protocol's port among a node's ports.
    protocols: Mapping[str, int]
    # The offsets of the ports on which nodes connect to each other.
    peer_offsets: tuple[int, ...] = (1,)
    # Whether it is paused between its samples, instead of being replaced by a new one.
    is_kept = False

    def __init__(self, folder: Path, base_port: int) -> None:
        self.folder = folder
        self.base_port = base_port
        self.children: list[Program] = []
        self.node_pids: list[int] = []

    def port(self, node: int, offset: int) -> int:
        return self.base_port + 10 * node + offset

    def address(self, node: int, offset: int) -> str:
        return f"{HOST}:{self.port(node, offset)}"

    def addresses(self, protocol: str) -> str:
        return ",".join(self.address(n, self.protocols[protocol]) for n in NODES)

    def peer_ports(self) -> list[int]:
        return [self.port(node, offset) for node in NODES for offset in self.peer_offsets]

    def install(self) -> None:
        """Downloads or compiles the system, unless that has been done."""

    def launch(self) -> list[int]:
        """Starts the nodes, and returns their process ids."""
        raise NotImplementedError

    def resume(self) -> None:
        if self.children:
            self.send_signal(signal.SIGCONT)
            return
        for port in range(self.base_port, self.base_port + PORTS):
            if not is_free(port):
                raise Failure(f"port {port} is in use: set --base-port")
        self.folder.mkdir()
        self.node_pids = self.launch()

    def pause(self) -> None:
        if self.is_kept:
            self.send_signal(signal.SIGSTOP)
        else:
            self.stop()

    def stop(self) -> None:
        self.send_signal(signal.SIGKILL)
        for child in self.children:
            child.kill()
        self.children.clear()
        # The processes that a child has started end a little later.
        wait_until(lambda: not any(map(is_running, self.node_pids)), "the exit of the nodes")
        self.node_pids = []
        shutil.rmtree(self.folder, ignore_errors=True)

    def send_signal(self, number: signal.Signals) -> None:
        processes = [it.process for it in self.children]
        send_signal([it.pid for it in processes if it.returncode is None], number)

    def wait_until_idle(self) -> None:
        """Lets the background work of the previous workload end."""
        os.sync()
        deadline = time.monotonic() + IDLE_WAIT_MAX_S
        while time.monotonic() < deadline:
            before = cpu_seconds(self.node_pids)
            time.sleep(IDLE_WINDOW_S)
            if cpu_seconds(self.node_pids) - before < IDLE_CPU_SHARE * IDLE_WINDOW_S:
                return

    def spawn(self, *command: Word, env: Mapping[str, str] | None = None) -> int:
        log = self.folder / f"server-{len(self.children)}.log"
        self.children.append(Program(log, *command, env=env))
        return self.children[-1].process.pid

    def wait_until_listening(self) -> None:
        for node, child in enumerate(self.children[-len(NODES) :]):
            child.until("its port", partial(listens, self.port(node, 0)))


def is_running(pid: int) -> bool:
    try:
        is_zombie = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "Z"
        return not is_zombie or len(os.listdir(f"/proc/{pid}/task")) > 1
    except OSError:
        return False


class Kontiki(Cluster):
    protocols = {"kafka": 3, "amqp": 5}

    def __init__(self, folder: Path, base_port: int, binary: Path) -> None:
        super().__init__(folder, base_port)
        self.binary = binary

    def launch(self) -> list[int]:
        dev = DevCluster(self.folder, base_port=self.base_port)
        # The caller's variables can change the settings to measure.
        dev.binary, dev.environment = str(self.binary), dict(os.environ)
        try:
            dev.start()
        finally:
            self.children += filter(None, [dev.program])
        return list(dev.pids().values())


class Nats(Cluster):
    protocols = {"nats": 0}

    def __init__(self, folder: Path, base_port: int, is_synced: bool) -> None:
        super().__init__(folder, base_port)
        self.is_synced = is_synced

    def install(self) -> None:
        nats_server()

    def launch(self) -> list[int]:
        routes = ", ".join(f'"nats://{self.address(node, 1)}"' for node in NODES)
        sync = ", sync_interval: always" if self.is_synced else ""
        pids = []
        for node in NODES:
            settings = self.folder / f"{node}.conf"
            # The client finds a stream's leader by the server's name, which cannot have dots.
            settings.write_text(
                f'server_name: "{self.port(node, 0)}"\n'
                f'listen: "{self.address(node, 0)}"\n'
                f'jetstream {{ store_dir: "{self.folder}/{node}"{sync} }}\n'
                f'cluster {{ name: compare, listen: "{self.address(node, 1)}"\n'
                f"routes: [{routes}] }}\n"
            )
            pids.append(self.spawn(nats_server(), "--config", settings))
        self.wait_until_listening()
        return pids


class Kafka(Cluster):
    protocols = {"kafka": 0}
    peer_offsets = (1, 2)
    is_kept = True
    ARTIFACTS = (f"org.apache.kafka:kafka_2.13:{KAFKA_VERSION}",)
    # The options of kafka-server-start.sh.
    JVM = (
        "-Xms1G -Xmx1G -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:MaxInlineLevel=15 "
        "-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent"
    )

    def install(self) -> None:
        java(self.ARTIFACTS)

    def settings(self, node: int) -> dict[str, object]:
        plain, controller, peer = (self.address(node, offset) for offset in range(3))
        voters = ",".join(f"{n}@{self.address(n, 1)}" for n in NODES)
        return {
            "process.roles": "broker,controller",
            "node.id": node,
            "log.dirs": self.folder / str(node),
            "listeners": f"PLAINTEXT://{plain},CONTROLLER://{controller},PEER://{peer}",
            # Replication has its own port, so that it can be delayed without the clients.
            "inter.broker.listener.name": "PEER",
            "listener.security.protocol.map": ",".join(
                f"{name}:PLAINTEXT" for name in ("PLAINTEXT", "CONTROLLER", "PEER")
            ),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": voters,
            "min.insync.replicas": 2,
            "group.initial.rebalance.delay.ms": 0,
            # A deleted topic's disk space is released at once.
            "log.segment.delete.delay.ms": 100,
            "log.initial.task.delay.ms": 0,
            "broker.session.timeout.ms": PAUSE_MAX_S * 1000,
            "controller.quorum.fetch.timeout.ms": PAUSE_MAX_S * 1000,
        }

    def launch(self) -> list[int]:
        command = java(self.ARTIFACTS)
        files = [self.folder / f"{node}.properties" for node in NODES]
        for node, file in enumerate(files):
            settings = self.settings(node).items()
            file.write_text("".join(f"{key}={value}\n" for key, value in settings))
            storage = [
                "kafka.tools.StorageTool",
                "format",
                "-t",
                "kontiki-comparison-00A",
            ]
            run(*command, "-XX:TieredStopAtLevel=1", *storage, "-c", file)
        command += self.JVM.split()
        pids = [self.spawn(*command, "kafka.Kafka", file) for file in files]
        self.wait_until_listening()
        return pids


class RabbitMq(Cluster):
    protocols = {"amqp": 0}
    is_kept = True
    # Erlang's distribution stays on loopback, and starts no port mapper that outlives it.
    ERLANG = (
        "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false "
        f"-kernel net_ticktime {PAUSE_MAX_S}"
    )

    def install(self) -> None:
        script("tool", "rabbitmq-server")

    def prepare(self, programs: Path) -> dict[str, str]:
        """Writes the files that all nodes share, and returns their common variables."""
        cookie = self.folder / ".erlang.cookie"
        cookie.touch(0o600)
        cookie.write_text(secrets.token_hex())
        (self.folder / "empty").touch()
        (self.folder / "plugins").write_text("[].\n")
        return {
            # The installation has its own Erlang.
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(self.folder),
            "ERL_EPMD_ADDRESS": HOST,
            "ERL_EPMD_PORT": str(self.port(0, 2)),
            "RABBITMQ_CONF_ENV_FILE": str(self.folder / "empty"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.folder / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(self.folder / "data"),
            "RABBITMQ_LOG_BASE": str(self.folder / "log"),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": self.ERLANG,
            "RABBITMQ_CTL_ERL_ARGS": self.ERLANG,
            "RABBITMQ_CTL_DIST_PORT_MIN": str(self.port(0, 3)),
            "RABBITMQ_CTL_DIST_PORT_MAX": str(self.port(0, 9)),
            # The script then replaces itself with the server.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    def launch(self) -> list[int]:
        programs = Path(script("tool", "rabbitmq-server"))
        mapper, shared = self.port(0, 2), self.prepare(programs)
        self.spawn(programs / "epmd", "-address", HOST, "-port", str(mapper))
        self.children[-1].until("its port", lambda: listens(mapper))
        names = [f"compare{node}@localhost" for node in NODES]
        pids = []
        for node in NODES:
            settings = self.folder / f"{node}.conf"
            settings.write_text(
                f"listeners.tcp.local = {self.address(node, 0)}\n"
                "cluster_formation.peer_discovery_backend = classic_config\n"
                + "".join(
                    f"cluster_formation.classic_config.nodes.{number} = {name}\n"
                    for number, name in enumerate(names, 1)
                )
            )
            own = {
                "RABBITMQ_NODENAME": names[node],
                "RABBITMQ_DIST_PORT": str(self.port(node, 1)),
                "RABBITMQ_CONFIG_FILE": str(settings),
            }
            pids.append(self.spawn(programs / "rabbitmq-server", env=shared | own))
        self.wait_until_listening()
        # With fewer members, a queue would have fewer replicas.
        wait = ["--node", names[0], "--timeout", "60", "await_online_nodes", "3"]
        run(programs / "rabbitmqctl", *wait, env=shared)
        return pids
