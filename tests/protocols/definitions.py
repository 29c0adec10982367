"""Exports the objects that each protocol's client created, and applies them elsewhere.

The same clients then use the copies. It starts nodes of its own; KONTIKI_BIN is the
command line.
"""

import json
import re
import subprocess
import tempfile
import urllib.request
from pathlib import Path
from typing import Any

import boto3
import confluent_kafka.admin
import kurrentdbclient
import pika
from harness import DevCluster, wait_until

# The module's type hints do not export its classes.
admin: Any = confluent_kafka.admin

DOCS = Path(__file__).parents[2] / "docs"
PAGES = ["operate/apply.md", "reference/apply.md"]
FLAGS = ["--set=storage.free_bytes_min=0", "--set=segments.preallocate=false"]
TOPIC = "arn:aws:sns:us-east-1:000000000000:news"
OWNER = 'owner = "shop"\n'
POLICY = {"pattern": "^work", "definition": {"max-length": 500}}
ACL = (admin.ResourceType.TOPIC, "cli", admin.ResourcePatternType.PREFIXED, "User:ann")
GRANT = ("*", admin.AclOperation.DESCRIBE_CONFIGS, admin.AclPermissionType.ALLOW)


class Cluster:
    def __init__(self, node: DevCluster) -> None:
        self.node, self.at = node, node.listeners[1]
        self.kafka = admin.AdminClient({"bootstrap.servers": self.at["kafka"]})
        self.sqs, self.sns = self.aws("sqs"), self.aws("sns")
        url = f"kurrentdb://{self.at['kurrentdb']}?Tls=false"
        self.events = kurrentdbclient.KurrentDBClient(url)

    def aws(self, service: str) -> Any:
        return boto3.client(
            service,
            endpoint_url=f"http://{self.at['sqs']}",
            region_name="us-east-1",
            aws_access_key_id="test",
            aws_secret_access_key="test",
        )

    def run(self, line: str, text: str = "", status: int = 0, **env: str) -> str:
        done = self.node.run(*line.split(), data=text, env=env)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + (done.stderr if status else "")

    def http(self, method: str, path: str, body: object = None) -> Any:
        listener = "management" if path.startswith("/api") else "registry"
        request = urllib.request.Request(
            f"http://{self.at[listener]}{path}",
            None if body is None else json.dumps(body).encode(),
            {"content-type": "application/json", "authorization": "Basic YTpi"},
            method=method,
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return json.loads(opener.open(request).read() or "null")

    def queue_url(self, name: str) -> str:
        return str(self.sqs.get_queue_url(QueueName=name)["QueueUrl"])

    def declare(self) -> Any:
        """Declares the AMQP objects, as an application does at each start."""
        url = f"amqp://{self.at['amqp']}/shop?heartbeat=0"
        channel: Any = pika.BlockingConnection(pika.URLParameters(url)).channel()
        channel.exchange_declare("in", "headers", durable=True)
        quorum = {"x-queue-type": "quorum", "x-dead-letter-exchange": "amq.fanout"}
        channel.queue_declare("work", durable=True, arguments=quorum)
        channel.queue_declare("log", durable=True, arguments={"x-queue-type": "stream"})
        channel.queue_bind("work", "in", arguments={"x-match": "any", "size": 3})
        channel.queue_bind("log", "amq.fanout")
        return channel


def create(it: Cluster) -> None:
    configs = {"cleanup.policy": "compact", "min.insync.replicas": "2"}
    topic = admin.NewTopic("clicks", 3, config=configs | {"segment.ms": "60000"})
    it.kafka.create_topics([topic])["clicks"].result()
    for created in it.kafka.create_acls([admin.AclBinding(*ACL, *GRANT)]).values():
        created.result()

    it.http("PUT", "/api/vhosts/shop", {"description": "Käse"})
    it.http("PUT", "/api/policies/shop/short", POLICY)
    it.declare().connection.close()

    arn = "arn:aws:sqs:us-east-1:000000000000:"
    it.sns.create_topic(Name="news", Tags=[{"Key": "team", "Value": "007"}])
    for name in "mail", "dead", "gone":
        it.sqs.create_queue(QueueName=name, tags={"version": "1.10"})
        match = {"FilterPolicy": json.dumps({"to": [name]}, indent=2)}
        it.sns.subscribe(TopicArn=TOPIC, Protocol="sqs", Endpoint=arn + name, Attributes=match)
    it.sqs.delete_queue(QueueUrl=it.queue_url("gone"))
    it.sqs.create_queue(QueueName="jobs.fifo", Attributes={"FifoQueue": "true"})
    redrive = json.dumps({"deadLetterTargetArn": arn + "dead", "maxReceiveCount": 3})
    it.sqs.set_queue_attributes(
        QueueUrl=it.queue_url("mail"), Attributes={"RedrivePolicy": redrive}
    )

    # The subscription starts after an event that the other cluster does not have.
    append(it, b"old")
    it.events.create_subscription_to_stream("billing", "cart-1", from_end=True)
    it.events.create_subscription_to_all("audit", consumer_strategy="Pinned")
    it.run("topic create ledger --set event_store=true")

    def register(subject: str, text: str, *references: object) -> None:
        body = {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; {text}'}
        path = f"/subjects/{subject}/versions"
        it.http("POST", path, {**body, "references": references})

    register("price", "message Price { int32 cents = 1; }")
    register("price", "message Price { int32 cents = 1; string unit = 2; }")
    it.http("DELETE", "/subjects/price/versions/1")
    price = {"name": "price.proto", "subject": "price", "version": 2}
    register("cart", 'import "price.proto"; message Cart { Price sum = 1; }', price)
    it.http("PUT", "/config/cart", {"compatibility": "FULL"})


def append(it: Cluster, data: bytes) -> None:
    event = kurrentdbclient.NewEvent("Added", data)
    state = kurrentdbclient.StreamState.ANY
    it.events.append_to_stream("cart-1", events=event, current_version=state)


def described(it: Cluster) -> list[object]:
    """Returns the objects as their own protocols describe them."""
    topic = admin.ConfigResource("topic", "clicks")
    configs = it.kafka.describe_configs([topic])[topic].result()
    rabbit = it.http("GET", "/api/definitions/shop")
    views: list[object] = [
        # A copy's default is no retention, so the original's default is set on it.
        configs.pop("retention.ms").value,
        {name: (entry.value, entry.source) for name, entry in configs.items()},
        it.kafka.describe_acls(admin.AclBindingFilter(*ACL, *GRANT)).result(),
        it.sns.list_tags_for_resource(ResourceArn=TOPIC)["Tags"],
        it.sqs.list_queue_tags(QueueUrl=it.queue_url("mail"))["Tags"],
        sorted(map(str, it.sns.list_subscriptions()["Subscriptions"])),
        sorted((s.group_name, s.event_source) for s in it.events.list_subscriptions()),
        it.http("GET", "/subjects/cart/versions/1") | {"ts": None},
        it.http("GET", "/config/cart"),
    ]
    for kind in "policies", "queues", "exchanges", "bindings":
        views.append(sorted(map(str, rabbit[kind])))
    for url in map(it.queue_url, ["mail", "jobs.fifo"]):
        got = it.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])
        views.append({k: v for k, v in got["Attributes"].items() if "stamp" not in k})
    return views


def use(it: Cluster, file: str) -> None:
    channel = it.declare()
    channel.queue_declare("private", exclusive=True)
    channel.queue_bind("private", "in")
    channel.basic_publish("in", "", b"a", pika.BasicProperties(headers={"size": 3}))
    assert next(channel.consume("work", inactivity_timeout=60))[2] == b"a"

    to = {"to": {"DataType": "String", "StringValue": "mail"}}
    it.sns.publish(TopicArn=TOPIC, Message="b", MessageAttributes=to)
    got = it.sqs.receive_message(QueueUrl=it.queue_url("mail"), WaitTimeSeconds=20)
    assert json.loads(got["Messages"][0]["Body"])["Message"] == "b"

    append(it, b"c")
    with it.events.read_subscription_to_stream("billing", "cart-1", timeout=60) as read:
        assert next(read).data == b"c"
    assert it.run("apply - --prune", OWNER + file) == "No changes\n"
    channel.connection.close()


def edit(it: Cluster, exported: str) -> None:
    file = OWNER + exported
    shorter = file.replace('"30d"', '"1d"')
    assert it.run("apply - --dry-run", shorter) == blocks("text")[1]
    shorter += '[[queue]]\nname = "shop.refunds"\n'
    assert "nothing was changed" in it.run("apply -", shorter, status=4)
    wrong = blocks("toml")[0].replace('billing"\nkey', 'biling"\nkey')
    errors = it.run("apply -", wrong + '[[topic]]\nname = "new"\n', status=2)
    assert errors.replace("standard input", "definitions.toml") == blocks("text")[2]
    assert it.run("export") == exported
    it.run("apply - --allow-data-loss", shorter)
    assert "deleted 0" in it.run("apply -", file)
    it.run("apply - --prune --allow-data-loss", "# nothing", status=2)
    it.run("apply - --allow-data-loss", 'owner = "shop"', status=2)
    it.run("apply - --prune", file, status=4)
    assert "deleted 1" in it.run("apply - --prune --allow-data-loss", file)
    assert it.run("export") == exported

    # The gateway applies a new policy to the queue, and the file does not revert that.
    longer = file.replace('"definition":{"max-length":5', '"definition":{"max-length":9')
    it.run("apply - --allow-data-loss", longer)
    wait_until(lambda: "length_max = 900" in it.run("export --kind queue"), "the policy", 120, 0.5)
    assert json.loads(it.run("apply - --output json", longer)) == {"changes": []}


def leave_behind(it: Cluster) -> None:
    kept = 'owner = "bank"\n[[queue]]\nname = "bank.jobs"\n'
    omitted = """
        topic = [{ name = "cards" }]
        rule = [{ who = "eve", deny = ["read"], kind = "topic", name = "cards" }]
    """
    it.run("apply -", omitted + kept)
    assert "Owner: bank" in it.run("topic describe cards")
    assert json.loads(it.run("queue describe bank.jobs --output json"))["owner"] == "bank"
    plan = json.loads(it.run("apply - --dry-run --output json", kept))
    text = it.run("apply -", kept)
    for key, prefix in ("left_behind", "left behind:"), ("opened", "warning: opens"):
        [note] = plan[key]
        assert f"{prefix} topic cards: {note['detail']}\n" in text, text
    assert "user:eve" in text and "regardless of --prune" in text, text
    assert it.run("apply -", kept).startswith("left behind: topic cards")


def declare_a_filled_topic(it: Cluster) -> None:
    """A policy lowers the retention only when the earlier records are gone."""

    def settings() -> Any:
        return json.loads(it.run("topic describe old --output json"))["settings"]

    policy = {"pattern": "^old$", "definition": {"max-age": "30D", "max-length-bytes": 1}}
    it.http("PUT", "/api/policies/%2F/old", policy)
    # A Kafka client's topic starts with a retention of seven days.
    it.kafka.create_topics([admin.NewTopic("old", 1)])["old"].result()
    it.run("produce old", "record\n")
    stream = {"durable": True, "arguments": {"x-queue-type": "stream"}}
    it.http("PUT", "/api/queues/%2F/old", stream)
    wait_until(lambda: settings()["retention_ms"] == "2592000000", "the longer age", 120, 0.5)
    assert settings()["retention_bytes"] == "-1" and "spared" not in it.run("export")
    end = confluent_kafka.TopicPartition("old", 0, 1)
    for deleted in it.kafka.delete_records([end]).values():
        deleted.result()
    wait_until(lambda: settings()["retention_bytes"] == "1", "the lower size", 120, 0.5)


def confirm(it: Cluster, profiles: Path) -> None:
    """A profile demands confirmation for the same changes as in other commands."""
    profiles.write_text(f'[profiles.prod]\nbootstrap = ["{it.at["client"]}"]\nconfirm = true\n')
    env = {"KONTIKI_PROFILES_FILE": str(profiles)}
    topic = '[[topic]]\nname = "keys"\npartitions = '
    rule = 'owner = "keys"\n[[rule]]\nwho = "eve"\ndeny = ["read"]\nkind = "topic"\nname = "keys"'
    it.run("apply - --profile prod", topic + "1", 0, **env)
    for text, effect in (topic + "2", "partitions of keys"), (rule, "revokes access"):
        assert effect in it.run("apply - --profile prod", text, 4, **env)
        it.run("apply - --profile prod --yes", text, 0, **env)


def plan_in_bounded_memory(it: Cluster) -> None:
    """Plans a file at the limits, and refuses a larger one, within 512 MiB."""
    binding = '[[binding]]\nexchange = "amq.direct"\nqueue = "none"\nkey = "{:0>250}"\n'
    script = 'ulimit -d 524288; exec "$0" apply - --dry-run --default-owner=large'
    for count, expected in (100_000, "does not exist"), (110_000, "split it"):
        done = subprocess.run(
            ["sh", "-c", script, it.node.binary],
            env=it.node.client_environment(None),
            input="".join(map(binding.format, range(count))),
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 2 and expected in done.stderr, done.stderr[-1000:]


def plan_a_large_file(it: Cluster) -> None:
    """Only a process with little memory refuses a file below 64 MiB."""
    text = f"# {'x' * 1000}\n" * 60_000 + '[[role]]\nname = "large"\n'
    assert "role large" in it.run("apply - --dry-run", text)


def blocks(language: str) -> list[str]:
    text = "".join((DOCS / it).read_text() for it in PAGES)
    return re.findall(f"```{language}\n(.*?)```", text, re.DOTALL)


with tempfile.TemporaryDirectory() as one, DevCluster(Path(one), *FLAGS, nodes=1) as node:
    cluster = Cluster(node)
    create(cluster)
    cluster.run("apply -", blocks("toml")[0])
    assert cluster.run("apply -", blocks("toml")[0]) == "No changes\n"
    exported, originals = cluster.run("export"), described(cluster)
    assert 'add the line owner = "shop"' in cluster.run("apply -", exported, status=2)
    assert "Created 0, " in cluster.run("apply - --prune --default-owner=shop", exported)
    assert cluster.run("export") == exported
    leave_behind(cluster)
    declare_a_filled_topic(cluster)
    del cluster
with tempfile.TemporaryDirectory() as two, DevCluster(Path(two), *FLAGS, nodes=1) as node:
    cluster = Cluster(node)
    print(cluster.run("apply -", OWNER + exported).splitlines()[-1])
    assert cluster.run("export") == exported
    assert cluster.run("apply -", OWNER + exported) == "No changes\n"
    for original, copy in zip(originals, described(cluster), strict=True):
        assert original and original == copy, (original, copy)
    use(cluster, exported)
    edit(cluster, exported)
    confirm(cluster, Path(two) / "profiles.toml")
    plan_in_bounded_memory(cluster)
    plan_a_large_file(cluster)
    del cluster
