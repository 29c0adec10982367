"""Measures links as README.md describes. A missed target is no failure."""

import asyncio
import os
import shutil
import threading
import time
from pathlib import Path

import standby
from _endpoint import Endpoint
from _kafka import Clients, Kafka
from _links import Cluster, Link, until
from _programs import equal, script
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec
from harness import HOST, Program
from java import LOGGER, tool
from kafka import file_for
from push import create_queue, send

MIRROR_MAKER = (
    "org.apache.kafka:connect-mirror:4.3.2",
    "org.apache.kafka:connect-runtime:4.3.2",
)
PARTITIONS, RECORD_BYTES = 6, 1000
BACKLOG_MB = int(os.environ.get("LINKS_BACKLOG_MB", 1000))
STANDBY_MB = int(os.environ.get("LINKS_STANDBY_MB", 2000))


def report(name, value, target, is_met):
    print(f"  {name}: {value}; target {target}: {'met' if is_met else 'MISSED'}")


def peak_mib(program):
    lines = Path(f"/proc/{program.process.pid}/status").read_text().splitlines()
    return next(int(it.split()[1]) for it in lines if it.startswith("VmHWM")) / 1024


def fill(clients, topic, megabytes, size=RECORD_BYTES):
    clients.create(topic, PARTITIONS)
    producer, count = clients.producer(linger_ms=50), megabytes * 10**6 // size
    for n in range(count):
        while len(producer) * size > 50e6:
            producer.poll(0.01)
        producer.produce(topic, os.urandom(size), partition=n % PARTITIONS)
    assert not producer.flush(600)
    return count


def copy_rate(clients, topic, count):
    """Returns MB/s from the first copied record to the last."""

    def copied():
        ends = {TopicPartition(topic, it): OffsetSpec.latest() for it in range(PARTITIONS)}
        return sum(it.offset for it in clients.wait(clients.admin.list_offsets(ends)))

    until("the topic", lambda: topic in clients.admin.list_topics().topics)
    first, started = until("the first record", copied), time.monotonic()
    while copied() < count:
        assert time.monotonic() < started + 1800, "the copy does not end"
        time.sleep(0.1)
    return (count - first) * RECORD_BYTES / 1e6 / (time.monotonic() - started)


def check_kafka(folder):
    with Kafka(folder / "kafka") as source, Cluster(folder / "cluster") as cluster:
        old, new = Clients(source.servers), Clients(cluster.addresses("kafka"))
        results = {}
        for topic, megabytes in ("small", BACKLOG_MB // 10), ("large", BACKLOG_MB):
            count = fill(old, topic, megabytes)
            with Link(folder, file_for(source, f'topics = ["{topic}"]'), cluster).run() as link:
                results[topic] = copy_rate(new, topic, count), peak_mib(link.program)
            cluster.command("topic", "delete", topic)
        settings = folder / "mirror.properties"
        settings.write_text(
            f"clusters=old,new\nold.bootstrap.servers={source.servers}\n"
            f"new.bootstrap.servers={cluster.addresses('kafka')}\n"
            "old->new.enabled=true\nold->new.topics=large\ntasks.max=2\n"
            "new->old.emit.heartbeats.enabled=false\nreplication.factor=3\n"
            "offset-syncs.topic.location=target\nsync.topic.acls.enabled=false\n"
        )
        # The JVM has the options of Kafka's own start script.
        command = [tool("java") / "java", "-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-cp"]
        command += [script("jars", *MIRROR_MAKER, LOGGER)]
        command += ["org.apache.kafka.connect.mirror.MirrorMaker", settings]
        with Program(folder / "mirror.log", *command) as peer:
            results["peer"] = copy_rate(new, "old.large", count), peak_mib(peer)
            peer.process.kill()
    for name, (rate, memory) in results.items():
        print(f"  {name}: {rate:.1f} MB/s, {memory:.0f} MiB")
    rate, memory = (a / b for a, b in zip(results["large"], results["peer"], strict=True))
    report("rate against MirrorMaker 2", f"{rate:.2f}x", "at least 2x", rate >= 2)
    report("memory against MirrorMaker 2", f"{memory:.2f}x", "at most 0.2x", memory <= 0.2)
    growth = results["large"][1] / results["small"][1]
    report("memory with a tenfold backlog", f"{growth:.2f}x", "at most 1.2x", growth <= 1.2)


class SlowResponder(asyncio.Protocol):
    """Responds after 50 ms. It parses nothing, to leave the cores to the link."""

    times = []

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        for _ in range(data.count(b"POST /")):
            asyncio.get_running_loop().call_later(0.05, self.respond)

    def respond(self):
        self.times.append(time.monotonic())
        self.transport.write(b"HTTP/1.1 204 No Content\r\n\r\n")


def check_push(folder):
    endpoint, loop = Endpoint(folder, None), asyncio.new_event_loop()
    loop.run_until_complete(loop.create_server(SlowResponder, HOST, endpoint.port, backlog=512))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    times, memory = SlowResponder.times, []
    with Cluster(folder / "cluster") as cluster:
        create_queue(cluster, "in")
        for count in 8_000, 80_000:
            times.clear()
            send(cluster, "in", ["x" * RECORD_BYTES] * count)
            with Link(
                folder, endpoint.table("a", queue='"in"', concurrency=256), cluster
            ).run() as link:
                until("the requests", lambda count=count: len(times) >= count)
                memory.append(peak_mib(link.program))
            equal(len(times), count)
    loop.call_soon_threadsafe(loop.stop)
    share = count / (times[-1] - times[0] + 0.05) / 5120
    report("push", f"{share:.2f} of 5,120 per second", "at least 0.8", share >= 0.8)
    growth = memory[1] / memory[0]
    report(
        "memory with a tenfold backlog",
        f"{growth:.2f}x of {memory[0]:.0f} MiB",
        "at most 1.2x",
        growth <= 1.2,
    )


def check_standby(folder):
    def timed(action):
        started = time.monotonic()
        action()
        return time.monotonic() - started

    def has_all(cluster):
        clients = Clients(cluster.addresses("kafka"))
        equal(sum(clients.bounds("data", it)[1] for it in range(PARTITIONS)), count)

    with Cluster(folder / "north", 1) as north:
        with Cluster(folder / "south", 1) as south:
            count = fill(Clients(south.addresses("kafka")), "data", STANDBY_MB, 100_000)
            with Link(
                folder, standby.file_for(folder, south, north, 'interval = "1h"')
            ).run() as link:
                while link.status()["behind_seconds"] is None:
                    equal(link.status()["problems"], [])
                    time.sleep(1)
                print(f"  the link used {peak_mib(link.program):.0f} MiB")
        shutil.rmtree(south.data)
        promotion = timed(lambda: link.command("promote", "--primary-stopped"))
        has_all(north)
    shutil.rmtree(north.data)
    with Cluster(folder / "restored", 1) as cluster:
        restore = timed(
            lambda: cluster.command(
                "backup", "restore", folder / "store", f"--key-file={folder}/key"
            )
        )
        has_all(cluster)
    share = promotion / restore
    report(
        "promotion",
        f"{promotion:.1f} s, {share:.0%} of a restore's {restore:.0f} s",
        "at most 10%",
        share <= 0.1,
    )
