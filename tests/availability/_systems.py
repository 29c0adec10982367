"""Kontiki, Kafka and RabbitMQ: nodes that require a login, each in a network namespace."""

import base64
import json
import re
import socket
import urllib.request
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import _clusters as compared
import confluent_kafka as kafka
import pika
from _cluster import LimitedCluster
from _processes import java, run, script
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from harness import Program, Word, wait_until
from network import Network
from programs import PASSWORD, USER, kafka_login, pika_targets, tls_context

ZONES = (1, 2), (3,), (4, 5)
JAAS = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def host(node: int) -> str:
    return f"10.0.0.{node}"


def tls_variables(authority: str) -> dict[str, str]:
    """Returns the environment of Kontiki's own clients."""
    return {"KONTIKI_TLS_CA": authority} if authority else {"KONTIKI_TLS": "false"}


@dataclass(frozen=True)
class Layout:
    """The form of a cluster. Kafka and RabbitMQ have only the default one."""

    nodes: int = 3
    settings: tuple[str, ...] = ()
    has_tls: bool = False
    # Whether the nodes know their `ZONES`, and so keep one replica of a shard in each.
    has_racks: bool = False
    # Whether the last node has no replicas, and is the only one that Kafka clients learn of.
    has_gateway: bool = False


def create_certificates(folder: Path, nodes: Sequence[int]) -> list[str]:
    """Creates authority.crt and one certificate for all nodes, and returns their settings."""

    def create(name: str, *words: Word) -> None:
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc".split()
        files = "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.crt"
        run("openssl", "req", "-x509", "-subj", f"/CN={name}", *key, *files, *words)

    # The balancer of the SQS client listens on loopback.
    names = ",".join(f"IP:{it}" for it in ["127.0.0.1", *map(host, nodes)])
    create("authority", "-addext", "keyUsage=critical,keyCertSign")
    create(
        "node",
        *("-CA", folder / "authority.crt", "-CAkey", folder / "authority.key"),
        *("-addext", "basicConstraints=critical,CA:FALSE", "-addext", f"subjectAltName={names}"),
    )
    return [
        f"tls.certificate_file={folder}/node.crt",
        f"tls.key_file={folder}/node.key",
        f"tls.authority_file={folder}/authority.crt",
    ]


class System:
    """Its processes end with the PID namespace of the row."""

    protocols: Mapping[str, int]
    queue_arguments: Mapping[str, str] = {}
    # Settings that a client needs for this system, by the name of its program.
    settings: Mapping[str, Mapping[str, Any]] = {}
    running: dict[int, Program]
    # The file of the CA that signed the nodes' certificate. Empty if they have no TLS.
    authority = ""

    def __init__(self, folder: Path, layout: Layout) -> None:
        self.folder, self.running, self.network = folder, {}, Network()
        self.nodes = range(1, layout.nodes + 1)
        for node in self.nodes:
            self.network.add_host(node)

    @staticmethod
    def install() -> None:
        """Downloads the system, which a row cannot do from its namespace."""

    def start(self) -> None:
        for node in self.nodes:
            self.start_node(node)
        self.wait_until_ready()

    def start_node(self, node: int) -> None:
        raise NotImplementedError

    def spawn(self, node: int, *command: Word, env: Mapping[str, str] | None = None) -> Program:
        log, inside = self.folder / f"node-{node}.log", self.network.namespaces[node]
        return Program(log, *inside, *command, env=env, append=True)

    def address(self, protocol: str, node: int) -> str:
        return f"{host(node)}:{self.protocols[protocol]}"

    def wait_until_ready(self) -> None:
        def listens(node: int) -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((host(node), *self.protocols.values())) == 0

        for node, program in self.running.items():
            program.until("its port", partial(listens, node))

    def metadata_leader(self) -> int:
        raise NotImplementedError

    def create(self, protocols: Mapping[str, str], leader: int) -> None:
        """Creates a topic or queue for each name and its protocol, with this node as the leader."""
        targets = pika_targets([self.address("amqp", leader)], self.authority)
        with pika.BlockingConnection(targets) as connection:
            for name in protocols:
                arguments = dict(self.queue_arguments)
                connection.channel().queue_declare(name, durable=True, arguments=arguments)

    def leaders(self, node: int) -> dict[int, tuple[int, int]]:
        """Returns the term and leader of each shard that has one, as far as `node` tells."""
        return {}

    @cached_property
    def admin(self) -> AdminClient:
        servers = ",".join(self.address("kafka", it) for it in self.nodes)
        login = kafka_login(self.authority)
        return AdminClient({"bootstrap.servers": servers, "log_level": 0, **login})

    def group(self, prefix: str, coordinator: int) -> str:
        """Returns the name of a consumer group that has this coordinator."""
        return prefix


class Nodes(LimitedCluster):
    """Kontiki's processes, with the flags of a layout."""

    def __init__(self, folder: Path, layout: Layout, *settings: str) -> None:
        super().__init__(folder, *layout.settings, *settings)
        self.layout = layout
        del self.off["kurrentdb"]

    def start_node(self, node: int) -> None:
        if self.layout.has_gateway:
            # A node that joins later gets no replicas.
            founders = range(1, self.layout.nodes)
            self.members = ",".join(f"{it}={self.address('peer', it)}" for it in founders)
        super().start_node(node)

    def server_command(self, node: int) -> list[str]:
        command = super().server_command(node)
        if self.layout.has_racks:
            command += [f"--rack=zone-{it[0]}" for it in ZONES if node in it]
        if self.layout.has_gateway:
            command += [f"--set=node.kafka_advertise={self.address('kafka', self.layout.nodes)}"]
        return command


class Kontiki(System):
    protocols = dict.fromkeys(("kafka", "amqp", "sqs", "topic", "queue"), 0)

    def __init__(self, folder: Path, layout: Layout) -> None:
        self.layout, self.nodes = layout, range(1, layout.nodes + 1)
        file = folder / "administrator"
        file.touch(0o600)
        file.write_text(f"admin:{PASSWORD}")
        settings = ["access.enabled=true", f"access.administrator_file={file}"]
        if layout.has_tls:
            settings += create_certificates(folder, self.nodes)
            self.authority = str(folder / "authority.crt")
        cluster = Nodes(folder, layout, *settings)
        cluster.login = {"KONTIKI_USER": "admin", "KONTIKI_PASSWORD": PASSWORD}
        cluster.login |= tls_variables(self.authority)
        self.folder, self.cluster = folder, cluster
        self.running, self.network = cluster.running, cluster.network

    def start(self) -> None:
        cluster = self.cluster
        cluster.add_nodes(len(self.nodes))
        if self.layout.has_gateway:
            cluster.json("cluster autopilot off")
        else:
            # Otherwise leaderships would move to their preferred nodes during the fault.
            cluster.rebalance()
        cluster.command("user", "create", USER, "--new-password-file=-", data=PASSWORD)
        for kind in "topic", "queue", "exchange", "group", "subscription":
            cluster.json(f"rule allow {USER} all {kind}")
        cluster.json(f"rule allow {USER} describe cluster")
        http = {self.address("sqs", it): self.address("http", it) for it in self.nodes}
        key = cluster.json(f"user create-key {USER}")
        self.settings = {
            "boto3": {"key": key, "http": http},
            "readers": {"key": key, "bootstrap": cluster.addresses("client")},
            "rust": {"binary": cluster.binary},
        }

    def start_node(self, node: int) -> None:
        self.cluster.start_node(node)

    def address(self, protocol: str, node: int) -> str:
        return self.cluster.address("client" if protocol in ("topic", "queue") else protocol, node)

    def wait_until_ready(self) -> None:
        self.cluster.wait_until_healthy()

    def metadata_leader(self) -> int:
        return self.cluster.leader(0)

    def create(self, protocols: Mapping[str, str], leader: int) -> None:
        # The cluster would undo a transfer of leadership after a minute, so the data moves instead.
        def led() -> Sequence[int]:
            shards = self.cluster.shards()
            return [it for it in shards if it and shards[it]["leader"] == leader]

        def place(name: str) -> None:
            kind = "topic" if protocols[name] in ("kafka", "topic") else "queue"
            if protocols[name] != "amqp":
                self.cluster.json(f"{kind} create {name}")
            if self.cluster.shard_of(name) != shard:
                words = (
                    f"queue move {name}" if kind == "queue" else f"topic move {name} --partition=0"
                )
                self.cluster.json(f"{words} --to-shard={shard}")

        shard = wait_until(led, f"a shard that node {leader} leads", pause_s=1)[0]
        super().create({name: it for name, it in protocols.items() if it == "amqp"}, leader)
        with ThreadPoolExecutor(len(protocols)) as pool:
            list(pool.map(place, protocols))
        print(f"  the clients use shard {shard}; shard 0 is the catalog")

    def group(self, prefix: str, coordinator: int) -> str:
        names = [f"{prefix}-{it}" for it in range(100)]
        groups = (self.admin.describe_consumer_groups([it])[it] for it in names)
        return next(
            name
            for name, it in zip(names, groups, strict=True)
            if it.result().coordinator.host == host(coordinator)
        )

    def leaders(self, node: int) -> dict[int, tuple[int, int]]:
        tls = urllib.request.HTTPSHandler(context=tls_context(self.authority))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        url = f"{'https' if self.authority else 'http'}://{self.address('http', node)}/metrics"
        login = base64.b64encode(f"admin:{PASSWORD}".encode()).decode()
        opener.addheaders.append(("Authorization", f"Basic {login}"))
        with suppress(OSError):
            with opener.open(url, timeout=2) as response:
                text = response.read().decode()
            terms, leaders = (
                dict(re.findall(rf'^kontiki_shard_{name}{{shard="(\d+)"}} ([1-9]\d*)', text, re.M))
                for name in ("term", "leader_node")
            )
            return {int(it): (int(terms[it]), int(leaders[it])) for it in leaders}
        return {}


class Kafka(System):
    protocols = {"kafka": 9092}

    @staticmethod
    def install() -> None:
        java(compared.Kafka.ARTIFACTS)

    def start_node(self, node: int) -> None:
        file, at = self.folder / f"{node}.properties", host(node)
        command = java(compared.Kafka.ARTIFACTS)
        security = "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,PEER:PLAINTEXT"
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "log.dirs": self.folder / "data" / str(node),
            "listeners": f"CLIENT://{at}:9092,CONTROLLER://{at}:9093,PEER://{at}:9094",
            "listener.security.protocol.map": security,
            "inter.broker.listener.name": "PEER",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{it}@{host(it)}:9093" for it in self.nodes),
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.client.plain.sasl.jaas.config": f'{JAAS} user_{USER}="{PASSWORD}";',
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 1,
        }
        if not file.exists():
            file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            storage = "kafka.tools.StorageTool format -t kontiki-comparison-00A -c".split()
            run(*command, "-XX:TieredStopAtLevel=1", *storage, file)
        # The second compiler would take the CPU time that the clients need.
        command += [*compared.Kafka.JVM.split(), "-XX:TieredStopAtLevel=1"]
        self.running[node] = self.spawn(node, *command, "kafka.Kafka", file)

    def wait_until_ready(self) -> None:
        def is_in_sync() -> bool:
            metadata = self.admin.list_topics(timeout=5)
            partitions = (
                it for topic in metadata.topics.values() for it in topic.partitions.values()
            )
            return all(
                len(it) == len(self.nodes)
                for it in [metadata.brokers, *(it.isrs for it in partitions)]
            )

        super().wait_until_ready()
        wait_until(is_in_sync, "all replicas", 180, 1, (kafka.KafkaException,))

    def metadata_leader(self) -> int:
        state = self.folder / "data/1/__cluster_metadata-0/quorum-state"
        return int(json.loads(state.read_text())["leaderId"])

    def create(self, protocols: Mapping[str, str], leader: int) -> None:
        replicas = [sorted(self.nodes, key=lambda it: it != leader)]
        topics = [NewTopic(name, 1, replica_assignment=replicas) for name in protocols]
        # With one partition, the same node coordinates every group.
        topics.append(NewTopic("__consumer_offsets", 1, replica_assignment=replicas))
        for created in self.admin.create_topics(topics).values():
            created.result()


class RabbitMq(System):
    protocols = {"amqp": 5672}
    queue_arguments = {"x-queue-type": "quorum"}
    settings = {"celery": {"task_default_queue_type": "quorum"}}

    @staticmethod
    def install() -> None:
        script("tool", "rabbitmq-server")

    def start(self) -> None:
        self.programs = Path(script("tool", "rabbitmq-server"))
        shared = compared.RabbitMq(self.folder, 4367).prepare(self.programs)
        # The comparison binds Erlang to loopback, and disables the detection of failed nodes.
        self.environment = {name: it for name, it in shared.items() if "ERL_" not in name} | {
            "RABBITMQ_USE_LONGNAME": "true",
            "RABBITMQ_CONFIG_FILE": str(self.folder / "rabbitmq.conf"),
        }
        (self.folder / "rabbitmq.conf").write_text(
            f"default_user = {USER}\ndefault_pass = {PASSWORD}\n"
            "cluster_formation.peer_discovery_backend = classic_config\n"
            + "".join(
                f"cluster_formation.classic_config.nodes.{it} = rabbit@{host(it)}\n"
                for it in self.nodes
            )
        )
        super().start()
        self.control("await_online_nodes", "3")

    def variables(self, node: int) -> dict[str, str]:
        return self.environment | {"RABBITMQ_NODENAME": f"rabbit@{host(node)}"}

    def control(self, *words: str) -> str:
        inside = self.network.namespaces[1]
        return run(*inside, self.programs / "rabbitmqctl", *words, env=self.variables(1))

    def start_node(self, node: int) -> None:
        server = self.programs / "rabbitmq-server"
        self.running[node] = self.spawn(node, server, env=self.variables(node))

    def metadata_leader(self) -> int:
        leader = self.control("eval", "ra_leaderboard:lookup_leader(rabbitmq_metadata).")
        return next(it for it in self.nodes if host(it) in leader)


SYSTEMS: dict[str, type[System]] = {"kontiki": Kontiki, "kafka": Kafka, "rabbitmq": RabbitMq}
