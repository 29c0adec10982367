"""Standby links, between two clusters."""

import itertools
import json
import random
import shutil
import ssl
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka as kafka
import pika
from _kafka import Clients
from _links import Cluster, Guide, Link, basic, repeating, same_items, until
from _programs import PASSWORD, equal, run
from harness import ENVIRONMENT, KONTIKI, ServerCluster


def file_for(folder, primary, standby, *lines):
    run(KONTIKI, "key", "generate", folder / "key")
    own = ["[standby.north]", 'store = "store"', 'key_file = "key"', *lines]
    return "\n".join([*own, f"primary = {primary.table()}", f"cluster = {standby.table()}", ""])


def await_backup(link):
    """Waits until the standby has everything that the primary has now."""
    started = time.monotonic()

    def is_applied():
        # The status rounds down.
        behind = link.status()["behind_seconds"]
        return behind is not None and behind + 1 < time.monotonic() - started

    try:
        until("a new backup on the standby", is_applied)
    except AssertionError as error:
        raise AssertionError(f"{error}: {link.status()}") from None


def create_link_user(cluster, *rules):
    cluster.command("role", "create", "standby")
    for rule in rules:
        cluster.command("rule", "allow", "role:standby", *rule.split())
    cluster.create_user("standby-link")
    cluster.command("user", "alter", "standby-link", "--role=standby")


def check_guide(folder):
    """Traps 17 and 18, with the fewest permissions that a failover needs."""
    with Cluster(folder / "north", 1, secure=True) as north:
        create_link_user(north, "alter cluster", "alter access")
        with Cluster(folder / "south", 1, secure=True) as south:
            create_link_user(south, "read cluster", "alter access")
            south.create_user("ann", "read,write any orders*")
            key = south.json("user create-key ann")
            south.command("topic", "create", "orders")
            south.command("produce", "orders", data="first\n")
            south.command("queue", "create", "jobs")
            south.command("queue", "send", "jobs", "job")
            south.command("event", "append", "order-1", "--type=Placed", data="{}")
            replacements = {'interval = "5m"': 'interval = "2s"\nbehind_max = "1m"'}
            for name, it in ("north", north), ("south", south):
                replacements[f"{name}.example.com:9640"] = it.address("client")
                shutil.copy(it.authority, folder / f"{name}-ca.pem")
                (folder / f"{name}.password").write_text(PASSWORD)
            guide = Guide("operate/standby.md", folder, {}, replacements)
            guide.run("key generate")
            link = Link(folder, guide.block("[standby.north]"))
            assert "included" in link.command("run", "--dry-run")
            with guide, guide.start("link run", "link") as program:
                until(
                    "a backup",
                    lambda: "would lose" in (guide.succeeds("link status") or ""),
                )
                tls = ssl.create_default_context(cafile=north.authority)
                url = f"https://{north.address('http')}/metrics"
                request = urllib.request.Request(url, headers=basic("admin"))
                with urllib.request.urlopen(request, context=tls) as response:
                    assert "\nkontiki_standby_behind_seconds " in response.read().decode()
                north.command("cluster", "health")
                assert "is a standby" in north.run("topic", "list", "--timeout=1s").stderr
                link.refuses("the primary responds", "promote", "--primary-stopped")
                assert "alter cluster" in guide.run("link status")
                assert guide.succeeds("--planned") is None
                assert "fenced" not in south.command("cluster", "health")
                south.close()
                link.refuses("pass --primary-stopped", "promote")
                assert "Promoted the standby" in guide.run("--primary-stopped")
                until(
                    "the status",
                    lambda: "promoted" in (guide.succeeds("link status") or ""),
                )
        print("".join(f"  link: {it[:250]}\n" for it in program.lines()[1:]), end="")

        secrets = [value for name, value in key.items() if "secret" in name]
        for user, password in ("ann", PASSWORD), (key["id"], secrets[0]):
            env = {"KONTIKI_USER": user, "KONTIKI_PASSWORD": password}
            env |= north.variables() | {"KONTIKI_TLS_CA": str(north.authority)}
            equal(run(KONTIKI, "consume", "orders", "--until-end", env=env), "first\n")
        assert "job" in north.command("queue", "receive", "jobs")
        assert "Placed" in north.command("event", "read", "order-1")
        north.command("produce", "orders", data="second\n")
        for file in (folder / "standby-backups").rglob("*"):
            assert file.is_dir() or secrets[0].encode() not in file.read_bytes(), file
        assert "read_backup_secrets" in "".join(it.read_text() for it in south.data.glob("*.log"))
        for log in north.data.glob("*.log"):
            noise = [it for it in log.read_text().splitlines() if '"INFO"' not in it]
            print("".join(f"  standby: {it[:250]}\n" for it in noise[:5]), end="")


def check_kills(folder):
    """Trap 14. Each transaction spans two topics and a group, to show a mixed state."""
    chance = random.Random(1)
    with Cluster(folder / "north") as north, Cluster(folder / "south") as south:
        old, new = Clients(south.addresses("kafka")), Clients(north.addresses("kafka"))
        for topic in "left", "right", "deleted":
            old.create(topic, 3)
        old.write("deleted", ["x" * 100_000] * 30)
        producer, numbers, committed = (
            old.producer(transactional_id="a"),
            itertools.count(),
            [],
        )

        def write():
            number = next(numbers)
            producer.begin_transaction()
            for topic in "left", "right":
                producer.produce(topic, b"x" * 20_000, str(number))
            producer.send_offsets_to_transaction([kafka.TopicPartition("left", 0, number)], group)
            producer.commit_transaction()
            committed.append(number)

        with old.consumer("count") as consumer:
            group = consumer.consumer_group_metadata()
        text = file_for(folder, south, north, 'interval = "1s"', 'full_every = "15s"')
        with Link(folder, text).run() as link:
            with repeating(write, 0.05):
                await_backup(link)
                south.command("topic", "delete", "deleted")
                south.command("cluster", "add-shards", "--per-node=2")
                old.create("added", 6)
                old.write("added", [str(n) for n in range(20)])
                south.command(
                    "topic",
                    "move",
                    "left",
                    "--partition=0",
                    f"--to-shard={len(south.json('cluster describe')['shards']) - 1}",
                )
                link.run_second_copy()
                for _ in range(10):
                    time.sleep(chance.uniform(0.1, 1.5))
                    link.restart()
                south.kill(south.leader_of("left"))
                await_backup(link)
                north.kill(north.json("cluster describe")["shards"][1]["leader"])
                safe = len(committed)
                await_backup(link)
                added = old.read("added")
            south.close()
            # Both links are still running.
            link.command("promote", "--primary-stopped")
        left, right = (sorted(int(it[2]) for it in new.read(topic)) for topic in ("left", "right"))
        same_items("left", left, committed[: max(safe, len(left))])
        same_items("right", right, left)
        equal(new.committed("count", "left"), left[-1])
        same_items("added", new.read("added"), added)
        equal(sorted(new.admin.list_topics().topics), ["added", "left", "right"])
        new.write("left", ["new"], "0")
        print(f"  {len(left)} of {len(committed)} transactions, all complete")


def check_store(folder):
    """Trap 15: pruning keeps what the standby needs, and a lost store is survived."""
    with Cluster(folder / "north", 1) as north, Cluster(folder / "south", 1) as south:
        south.command("topic", "create", "orders", "--partitions=1")
        text = file_for(folder, south, north, 'interval = "1s"', 'full_every = "1s"')
        with Link(folder, text).run() as link:
            for n in range(3):
                south.command("produce", "orders", data=f"{n}\n")
                await_backup(link)
            until("six backups", lambda: link.metric("delivered_total") >= 6)
            link.stop()
            assert len(list((folder / "store").iterdir())) <= 4
            shutil.rmtree(folder / "store")
            south.command("produce", "orders", data="3\n")
            await_backup(link.run())

            # An empty cluster at the primary's address must not replace the data.
            south.close()
            shutil.rmtree(south.data)
            with south:
                link.await_problem("the standby follows cluster")
            link.stop()
            shutil.rmtree(folder / "store")
            link.command("promote", "--primary-stopped")
        equal(north.command("consume", "orders", "--until-end").split(), list("0123"))
        with south, Link(folder, text).run() as link:
            until("the status", lambda: link.status()["state"] == "promoted")
        equal(json.dumps(north.json("topic list")).count("orders"), 1)


def check_unusable_backups(folder):
    """A new key does not stop the link, and a damaged backup spoils no promotion."""
    with Cluster(folder / "north", 1) as north:
        with Cluster(folder / "south", 1) as south:
            south.command("topic", "create", "orders", "--partitions=1")
            for n in range(2):
                (folder / "key").unlink(missing_ok=True)
                south.command("produce", "orders", data=f"{n}\n")
                text = file_for(folder, south, north, 'interval = "1s"')
                with Link(folder, text).run() as link:
                    await_backup(link)
                    link.stop()
            south.command("produce", "orders", data="2\n")
            flags = "--incremental", f"--key-file={folder}/key"
            newest = south.json(f"backup create {folder}/store {' '.join(flags)}")["backup"]
        damaged = list((folder / "store" / newest).glob("shard-*/*"))
        assert damaged
        for file in damaged:
            file.write_bytes(file.read_bytes()[:-1])
        assert "is unusable" in link.command("promote", "--primary-stopped")
        equal(north.command("consume", "orders", "--until-end").split(), ["0", "1"])


def interrupt_switch(link: Link, notice: str) -> None:
    """Starts a planned switch, and kills the command when it prints `notice`."""
    command = [KONTIKI, "link", "promote", link.file, "--planned"]
    with subprocess.Popen(command, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr
        is_reached = any(notice in line for line in process.stderr)
        process.kill()
    assert is_reached, notice


def is_fenced(cluster: Cluster) -> bool:
    return any(it["kind"] == "fenced" for it in cluster.json("cluster health")["problems"])


def check_planned(folder: Path) -> None:
    """Clients keep writing through kills of the command, an undo, and a lost leader."""
    with Cluster(folder / "north") as north, Cluster(folder / "south") as south:
        south.command("topic", "create", "orders", "--partitions=6", "--set=durability=leader")
        south.command("queue", "create", "jobs")
        producer = Clients(south.addresses("kafka")).producer(enable_idempotence=False, acks=1)
        numbers, results = itertools.count(), []

        def write() -> None:
            producer.produce(
                "orders", str(next(numbers)), on_delivery=lambda *it: results.append(it)
            )
            producer.poll(0)

        def publish() -> None:
            url = pika.URLParameters(f"amqp://{south.address('amqp')}")
            with pika.BlockingConnection(url) as connection:
                channel = connection.channel()
                channel.confirm_delivery()
                channel.basic_publish("", "jobs", b"waited")

        link = Link(folder, file_for(folder, south, north, 'interval = "1s"'))
        with link, repeating(write, 0.005), ThreadPoolExecutor() as pool:
            interrupt_switch(link, "the primary is fenced")
            assert is_fenced(south)
            published = pool.submit(publish)
            link.refuses("the primary responds", "promote", "--primary-stopped")
            assert "unfinished" in link.attempt("status")[1]
            time.sleep(1)
            assert not published.done()
            before = len(results)
            for _ in range(2):
                link.command("promote", "--undo")
            published.result()
            until("more writes", lambda: len(results) > before + 500)

            link.run()
            for notice in "copying", "fencing the primary", "the primary is fenced":
                interrupt_switch(link, notice)
            south.kill(south.leader_of("orders"))
            for it in [pool.submit(link.command, "promote", "--planned") for _ in range(2)]:
                assert "all writes" in it.result()
            link.refuses("taken over", "promote", "--undo")
            south.close()
            south.start()
            assert is_fenced(south) and not is_fenced(north)
            assert producer.flush(3), "the producer must still be trying"
        equal([error for error, _ in results if error], [])
        stored = {it[3] for it in Clients(north.addresses("kafka")).read("orders")}
        equal({it.value() for _, it in results} - stored, set())
        assert "waited" in north.command("queue", "receive", "jobs")
        producer.purge()
        south.back_up()
    with Cluster(folder / "east") as east:
        east.command("backup", "restore", south.folder / "backup")
        east.command("produce", "orders", data="restored\n")


def check_failback(folder: Path) -> None:
    """Switches there and back, with the permissions that the guide names."""
    run(KONTIKI, "key", "generate", folder / "key")
    rules = "read,alter cluster", "alter access"

    def link_of(primary: Cluster, standby: Cluster) -> Link:
        text = f'[standby.a]\nstore = "{standby.folder}/store"\nkey_file = "key"\n'
        text += f"primary = {primary.table('link')}\ncluster = {standby.table('link')}\n"
        return Link(folder, text)

    with (
        Cluster(folder / "north", 1, secure=True) as north,
        Cluster(folder / "south", 1, secure=True) as south,
    ):
        for cluster in north, south:
            cluster.create_user("link", *rules)
        south.command("topic", "create", "orders", "--partitions=1")
        south.command("produce", "orders", data="1\n")
        link_of(north, south).refuses("blocked", "run", "--dry-run")
        link_of(south, north).command("promote", "--planned")
        north.command("produce", "orders", data="2\n")
        for cluster in north, south:
            assert "switch_primary" in "".join(it.read_text() for it in cluster.data.glob("*.log"))

        link_of(north, south).refuses("use a new cluster", "promote", "--planned")
        north.command("produce", "orders", data="3\n")
        south.destroy()
        south.start()
        south.create_user("link", *rules)
        link_of(south, north).refuses("the standby follows cluster", "promote", "--planned")
        link_of(north, south).command("promote", "--planned")
        south.command("produce", "orders", data="4\n")
        equal(south.command("consume", "orders", "--until-end").split(), list("1234"))


def check_findings(folder: Path) -> None:
    """The dry run, the status and the promotion each print all findings."""
    run(KONTIKI, "key", "generate", folder / "key")
    settings = f"storage.key_file={folder}/key", "cluster.shards=1"
    with (
        ServerCluster(folder / "south", *settings, nodes=1) as south,
        Cluster(folder / "north", 1) as north,
    ):
        south.command("topic", "create", "orders")
        north.command("queue", "create", "used")
        north.command("queue", "send", "used", "job")
        text = f'[standby.a]\nstore = "store"\nkey_file = "key"\ncluster = {north.table()}\n'
        link = Link(folder, f'{text}primary.bootstrap = ["{south.address("client")}"]\n')
        key = (folder / "key").read_text().rstrip()
        (folder / "key").write_text(key[:-1] + ("1" if key[-1] == "0" else "0"))
        for command in ("run", "--dry-run"), ("status",), ("promote", "--planned"):
            for finding in "not encrypted", "cluster.shards = 1", "new cluster", "mistyped":
                link.refuses(finding, *command)
        south.command("produce", "orders", data="not fenced\n")


def check_unencrypted(folder: Path) -> None:
    """An encrypted primary gets no new unencrypted standby, but keeps one, and can switch to it."""
    encrypted = "storage.volume_encrypted=true", "cluster.shards=1"
    with (
        ServerCluster(folder / "south", *encrypted, nodes=1) as south,
        ServerCluster(folder / "north", "cluster.shards=1", nodes=1) as north,
    ):
        south.command("topic", "create", "orders")
        run(KONTIKI, "key", "generate", folder / "key")
        text = '[standby.a]\nstore = "store"\nkey_file = "key"\ninterval = "1s"\n'
        for role, cluster in ("primary", south), ("cluster", north):
            text += f'{role}.bootstrap = ["{cluster.address("client")}"]\n'
        with Link(folder, text).run() as link:
            link.refuses("allow_unencrypted", "run", "--dry-run")
            until("the refusal", lambda: "not encrypted" in "".join(link.program.lines()))
            equal(south.command("backup", "list", folder / "store").count("complete"), 0)
        for consent in "allow_unencrypted = true\n", "":
            with Link(folder, text + consent).run() as link:
                await_backup(link)
        assert "not encrypted" in link.command("promote", "--planned")
        assert "orders" in north.command("topic", "list")


def check_amqp_refused(folder: Path) -> None:
    """A standby closes AMQP publishers, so that they try the next address."""
    with Cluster(folder / "north", 1) as north, Cluster(folder / "south", 1) as south:
        url = pika.URLParameters(f"amqp://{north.address('amqp')}?blocked_connection_timeout=30")
        confirming, transactional = (pika.BlockingConnection(url).channel() for _ in range(2))
        confirming.confirm_delivery()
        transactional.tx_select()
        south.command("queue", "create", "jobs")
        with Link(folder, file_for(folder, south, north, 'interval = "1s"')).run() as link:
            await_backup(link)
            for channel in confirming, transactional:
                try:
                    channel.basic_publish("", "jobs", b"refused")
                    if channel is transactional:
                        channel.tx_commit()
                except pika.exceptions.ConnectionClosedByBroker as error:
                    assert "standby" in error.reply_text, error
                else:
                    raise AssertionError("the standby accepted a message")


def check_amqp_order(folder: Path) -> None:
    """Across a fence that outlasts the leases, only redelivered messages are out of order."""
    with Cluster(folder / "north", 1) as north, Cluster(folder / "south", 1) as south:
        url = pika.URLParameters(f"amqp://{south.address('amqp')}")
        channel = pika.BlockingConnection(url).channel()
        channel.queue_declare("jobs", durable=True)
        channel.confirm_delivery()
        for number in range(1_000):
            channel.basic_publish("", "jobs", str(number).encode())
        channel.basic_qos(prefetch_count=10)
        deliveries, received = channel.consume("jobs", inactivity_timeout=0.5), []

        def receive_until(is_done) -> None:
            deadline = time.monotonic() + 120
            while not is_done():
                assert time.monotonic() < deadline, f"received only {len(received)} messages"
                method, _, body = next(deliveries)
                if method:
                    received.append((int(body), method.redelivered))
                    channel.basic_ack(method.delivery_tag)

        receive_until(lambda: len(received) >= 300)
        link = Link(folder, file_for(folder, south, north, 'interval = "1s"'))
        interrupt_switch(link, "the primary is fenced")
        lifted = time.monotonic() + 50
        receive_until(lambda: time.monotonic() > lifted)
        link.command("promote", "--undo")
        receive_until(lambda: len({number for number, _ in received}) == 1_000)
        first = [number for number, is_redelivered in received if not is_redelivered]
        equal(first, sorted(set(first)))
        print(f"  {len(received) - len(first)} messages were marked as redelivered")
