"""An isolated or stopping node sends its clients elsewhere. One without a quorum keeps them."""

import signal
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pika
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from harness import ServerCluster, listens, wait_until
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import ConnectionClosedByBroker

import kontiki

FOR_APPLICATIONS = ("kafka", "amqp", "sqs", "kurrentdb", "registry")
CONNECTION_FORCED = 320
TIMEOUT_S = 90


def channel(*nodes: int) -> BlockingChannel:
    addresses = [pika.URLParameters(f"amqp://{cluster.address('amqp', it)}") for it in nodes]
    return pika.BlockingConnection(addresses).channel()


def open_ports(node: int) -> list[str]:
    return [it for it in FOR_APPLICATIONS if listens(cluster.port(it, node))]


def is_isolated(node: int) -> bool:
    with urllib.request.urlopen(f"http://{cluster.address('http', node)}/metrics") as page:
        return b"\nkontiki_broker_isolated 1\n" in page.read()


def await_close(opened: BlockingChannel, publishes_to: str = "") -> None:
    try:
        if publishes_to:
            opened.basic_publish("", publishes_to, b"confirmed")
        opened.connection.sleep(TIMEOUT_S)
    except ConnectionClosedByBroker as closed:
        assert closed.reply_code == CONNECTION_FORCED, closed
    else:
        raise AssertionError("the connection is still open")


def an_isolated_node_serves_only_operators_until_it_returns() -> None:
    idle, confirmed, unconfirmed = channel(1), channel(1), channel(1)
    for name in "confirmed", "unconfirmed", "empty":
        idle.queue_declare(name, durable=True)
    confirmed.confirm_delivery()
    client = kontiki.Client(cluster.address("client"), timeout=1)
    with client, ThreadPoolExecutor() as threads:
        poll = threads.submit(client.receive, "empty", wait=60)
        # Unlike an exit, silence leaves it open whether the others have a quorum.
        for node in 2, 3:
            cluster.pause(node)
        unconfirmed.basic_publish("", "unconfirmed", b"kept")
        await_close(confirmed, publishes_to="confirmed")
        await_close(idle)
        await_close(unconfirmed)
        error = poll.exception(TIMEOUT_S)
        assert isinstance(error, kontiki.KontikiError) and error.is_retryable, error
    wait_until(lambda: not open_ports(1), "closed ports")
    assert is_isolated(1) and listens(cluster.port("management"))
    assert "no quorum" in cluster.run("cluster", "health", node=1).stdout
    for command in ("cluster", "describe"), ("diagnose",):
        done = cluster.run(*command, node=1)
        assert done.stdout, done.stderr

    cluster.start()
    wait_until(lambda: len(open_ports(1)) == len(FOR_APPLICATIONS), "open ports")
    assert not is_isolated(1)
    cluster.command("cluster", "health", "--wait=90s")
    returned = channel(1)
    assert wait_until(lambda: returned.basic_get("unconfirmed", auto_ack=True)[2]) == b"kept"


def a_stopping_node_cleans_up_and_accepts_nobody() -> None:
    cluster.command("queue", "create", "once", "--set=attempts_max=1")
    owner = channel(3)
    owner.queue_declare("mine", exclusive=True)
    owner.basic_publish("", "once", b"job")
    assert next(owner.consume("once"))[2] == b"job"
    process = cluster.running[3].process
    process.send_signal(signal.SIGTERM)
    await_close(owner)
    moved = channel(3, 1)
    moved.queue_declare("mine", exclusive=True)
    assert wait_until(lambda: moved.basic_get("once", auto_ack=True)[2], "the job") == b"job"
    assert process.wait(TIMEOUT_S) == 0


def a_node_without_a_quorum_names_no_leader() -> None:
    cluster.command("topic", "create", "records", "--partitions=4", node=1)
    admin = AdminClient({"bootstrap.servers": cluster.address("kafka"), "log_level": 0})
    transfers = [("cluster", "transfer-leadership", str(it), "--to=1") for it in range(3)]
    wait_until(lambda: not any(cluster.run(*it, node=1).returncode for it in transfers))
    cluster.kill(2)

    def has_no_leader() -> bool:
        found = admin.list_topics("records", 5)
        leaders = {it.leader for it in found.topics["records"].partitions.values()}
        return leaders == {-1} and found.controller_id == -1 and len(found.brokers) == 3

    # librdkafka keeps a request on the broker that it has chosen, even on the killed one.
    wait_until(has_no_leader, "metadata without leaders", retry_on=(KafkaException,))
    assert not is_isolated(1) and len(open_ports(1)) == len(FOR_APPLICATIONS)


with (
    tempfile.TemporaryDirectory() as folder,
    ServerCluster(Path(folder), "cluster.shards=2") as cluster,
):
    cluster.command("cluster", "health", "--wait=90s")
    an_isolated_node_serves_only_operators_until_it_returns()
    a_stopping_node_cleans_up_and_accepts_nobody()
    a_node_without_a_quorum_names_no_leader()
