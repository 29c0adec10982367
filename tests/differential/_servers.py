"""Starts the servers on loopback ports, with data in a temporary folder."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from harness import HOST, DevCluster, Program, listens, reserve_ports

# Erlang's distribution stays on loopback, and starts no port mapper that outlives it.
ERLANG_FLAGS = "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false +sbwt none"
# Beyond what one node needs, these settings only remove delays and enable APIs.
KAFKA_SETTINGS = """
process.roles=broker,controller
node.id=1
log.dirs={folder}/kafka
listeners=PLAINTEXT://{host}:{plain},SASL://{host}:{sasl},RAFT://{host}:{controller}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,RAFT:PLAINTEXT
controller.listener.names=RAFT
controller.quorum.voters=1@{host}:{controller}
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
controller.quorum.append.linger.ms=0
group.coordinator.append.linger.ms=0
share.coordinator.append.linger.ms=0
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.assignor.offload.enable=false
group.share.assignment.interval.ms=0
group.share.assignor.offload.enable=false
max.incremental.fetch.session.cache.slots=1000000
log.initial.task.delay.ms=86400000
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:ann
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl.plain.sasl.jaas.config=\
org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="password";
listener.name.sasl.scram-sha-256.sasl.jaas.config=\
org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl.scram-sha-512.sasl.jaas.config=\
org.apache.kafka.common.security.scram.ScramLoginModule required;
"""


class Server(NamedTuple):
    """The ports of a server."""

    amqp: int
    management: int
    kafka: int = 0


@contextmanager
def process(command, log: Path, is_ready, environment=None):
    with Program(log, *command, env=environment) as program:
        program.until("its start", is_ready)
        yield


@contextmanager
def rabbitmq(folder: Path, plugins=()) -> Iterator[Server]:
    """Starts one node of the `rabbitmq-server` in the directory $RABBITMQ_BIN."""
    first = reserve_ports()
    amqp, management, distribution, mapper = range(first, first + 4)
    programs = Path(os.environ["RABBITMQ_BIN"]).absolute()
    # A conda environment has its own Erlang in the same directory.
    path = {"PATH": f"{programs}{os.pathsep}{os.environ['PATH']}"}
    (folder / "rabbitmq.conf").write_text(
        f"listeners.tcp.local = {HOST}:{amqp}\n"
        f"management.tcp.ip = {HOST}\n"
        f"management.tcp.port = {management}\n"
        "collect_statistics_interval = 1000\n"
    )
    (folder / "rabbitmq-env.conf").write_text("")
    plugins = ",".join(["rabbitmq_management", *plugins])
    (folder / "enabled_plugins").write_text(f"[{plugins}].\n")
    environment = path | {
        "HOME": str(folder),
        "ERL_EPMD_ADDRESS": HOST,
        "ERL_EPMD_PORT": str(mapper),
        "RABBITMQ_NODENAME": f"differential{os.getpid()}@localhost",
        "RABBITMQ_DIST_PORT": str(distribution),
        "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
        "RABBITMQ_CONF_ENV_FILE": str(folder / "rabbitmq-env.conf"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
        "RABBITMQ_MNESIA_BASE": str(folder / "mnesia"),
        "RABBITMQ_LOG_BASE": str(folder / "log"),
        "RABBITMQ_PID_FILE": str(folder / "pid"),
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": ERLANG_FLAGS,
        # The script then replaces itself with the server, which gets our signal.
        "RUNNING_UNDER_SYSTEMD": "true",
    }
    epmd = ["epmd", "-address", HOST, "-port", str(mapper)]
    with (
        process(epmd, folder / "epmd.log", lambda: listens(mapper), path),
        process(
            [programs / "rabbitmq-server"],
            folder / "rabbitmq.log",
            lambda: listens(amqp) and listens(management),
            environment,
        ),
    ):
        yield Server(amqp, management)


@contextmanager
def kafka(folder: Path) -> Iterator[tuple[int, int]]:
    """Starts one KRaft node from $KAFKA_CLASS_PATH. Yields its plain and SASL ports."""
    plain = reserve_ports()
    settings = folder / "server.properties"
    ports = {"plain": plain, "sasl": plain + 1, "controller": plain + 2}
    settings.write_text(KAFKA_SETTINGS.format(host=HOST, folder=folder, **ports))
    java = [
        Path(os.environ["JAVA_BIN"]) / "java",
        "-cp",
        os.environ["KAFKA_CLASS_PATH"],
    ]
    java += [
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        f"-Djava.io.tmpdir={folder}",
    ]
    storage = ["kafka.tools.StorageTool", "format", "-t", "differential-test-0000"]
    formatted = subprocess.run([*java, *storage, "-c", settings], capture_output=True)
    if formatted.returncode:
        raise SystemExit(f"Kafka's storage tool failed:\n{formatted.stderr.decode()}")
    command = [*java, "kafka.Kafka", settings]
    with process(command, folder / "kafka.log", lambda: listens(plain + 1)):
        yield plain, plain + 1


@contextmanager
def kontiki(folder: Path, nodes=3, arguments=()) -> Iterator[Server]:
    """Starts nodes of the program $KONTIKI_BIN, and yields the first."""
    with DevCluster(folder, *arguments, nodes=nodes) as cluster:
        # Generated requests drop messages at random, and the other broker judges that.
        cluster.checks_losses = False
        yield Server(*map(cluster.port, Server._fields))
