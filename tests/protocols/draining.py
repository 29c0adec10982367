"""An isolated or stopping node sends its clients elsewhere. One without a quorum keeps them."""

import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pika
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from confluent_kafka.admin._config import AlterConfigOpType, ConfigEntry, ConfigResource
from harness import ServerCluster, listens, wait_until
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import ConnectionClosedByBroker

import kontiki

FOR_APPLICATIONS = ("kafka", "amqp", "sqs", "kurrentdb", "registry")
CONNECTION_FORCED = 320
TIMEOUT_S = 90
# Longer than a commit, within which a poll's own request counts as a response of its node.
SILENCE_S = 0.5
CRASHING_MEMBER = """
import os, sys, confluent_kafka
member = confluent_kafka.ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": "crashing"})
member.subscribe(["poison"])
while not member.poll(1):
    pass
os._exit(0)
"""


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


def lead_from_node_1() -> None:
    transfers = [("cluster", "transfer-leadership", str(it), "--to=1") for it in range(3)]
    wait_until(lambda: not any(cluster.run(*it, node=1).returncode for it in transfers))


def hold_jobs(holder: BlockingChannel, queue: str) -> None:
    """Holds a message of `basic.get` and one of a canceled consumer, each on its only attempt."""
    cluster.command("queue", "create", queue, "--set=attempts_max=1")
    holder.confirm_delivery()
    for body in b"got", b"canceled":
        holder.basic_publish("", queue, body)
    assert holder.basic_get(queue)[2] == b"got"
    assert next(holder.consume(queue))[2] == b"canceled"
    holder.cancel()


def await_jobs(queue: str, *bodies: bytes) -> None:
    with kontiki.Client(cluster.address("client")) as client:
        wait_until(lambda: not client.describe_queue(queue).leased, "the end of the leases")
        found = client.receive(queue, max_messages=10, wait=20 if bodies else 0, lease=3600)
    assert sorted(it.body for it in found) == sorted(bodies), (queue, found)


def a_client_that_crashes_uses_up_attempts() -> None:
    holder = channel(1)
    hold_jobs(holder, "crashes")
    holder.connection.close()
    await_jobs("crashes")

    cluster.command("topic", "create", "poison", "--partitions=1")
    settings = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "1"}
    entries = [
        ConfigEntry(*it, incremental_operation=AlterConfigOpType.SET) for it in settings.items()
    ]
    group = ConfigResource("group", "crashing", incremental_configs=entries)
    admin = AdminClient({"bootstrap.servers": cluster.address("kafka"), "log_level": 0})
    admin.incremental_alter_configs([group])[group].result(TIMEOUT_S)
    cluster.command("produce", "poison", data="record\n")
    member = [sys.executable, "-c", CRASHING_MEMBER, cluster.address("kafka")]
    subprocess.run(member, check=True, timeout=TIMEOUT_S)
    with kontiki.Client(cluster.address("client")) as client:
        failed = f"kontiki.share.crashing.poison.{client.describe_topic('poison').id}.failed"
        wait_until(lambda: client.describe_queue(failed).available, "the failed record")


def a_silent_node_uses_up_no_attempts() -> None:
    lead_from_node_1()
    cluster.command("queue", "create", "polled", "--set=attempts_max=1", "--set=lease_ms=1000")
    hold_jobs(channel(3), "held")
    poller, other = (kontiki.Client(cluster.address("client", it)) for it in (3, 1))
    with poller, other, ThreadPoolExecutor() as threads:
        threads.submit(poller.receive, "polled", wait=10, consumer="poller")
        wait_until(lambda: other.describe_queue("polled").consumers, "the long poll")
        cluster.pause(3)
        try:
            time.sleep(SILENCE_S)
            other.send("polled", b"job")
            await_jobs("held", b"got", b"canceled")
            await_jobs("polled", b"job")
        finally:
            cluster.start()
    cluster.command("cluster", "health", "--wait=90s")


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
    owner = channel(3)
    hold_jobs(owner, "once")
    owner.queue_declare("mine", exclusive=True)
    owner.basic_publish("", "once", b"job")
    assert next(owner.consume("once"))[2] == b"job"
    process = cluster.running[3].process
    process.send_signal(signal.SIGTERM)
    await_close(owner)
    moved = channel(3, 1)
    moved.queue_declare("mine", exclusive=True)
    await_jobs("once", b"got", b"canceled", b"job")
    assert process.wait(TIMEOUT_S) == 0


def a_node_without_a_quorum_names_no_leader() -> None:
    cluster.command("topic", "create", "records", "--partitions=4", node=1)
    admin = AdminClient({"bootstrap.servers": cluster.address("kafka"), "log_level": 0})
    lead_from_node_1()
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
    ServerCluster(Path(folder), "cluster.shards=2", "amqp.lease_ms=3000") as cluster,
):
    cluster.command("cluster", "health", "--wait=90s")
    a_client_that_crashes_uses_up_attempts()
    a_silent_node_uses_up_no_attempts()
    an_isolated_node_serves_only_operators_until_it_returns()
    a_stopping_node_cleans_up_and_accepts_nobody()
    a_node_without_a_quorum_names_no_leader()
