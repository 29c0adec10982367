"""The guides for RabbitMQ, SQS and KurrentDB, which need no link."""

import json
import os
import sys
import urllib.request

import boto3
import pika
from _links import Cluster, Guide, same_items, until
from _programs import equal, run, tool
from _servers import rabbitmq
from harness import HOST
from kurrentdbclient import KurrentDBClient, NewEvent, StreamState

MESSAGES = 30_000


def put(port, path, body):
    headers = {
        "content-type": "application/json",
        "authorization": "Basic Z3Vlc3Q6Z3Vlc3Q=",
    }
    url, data = f"http://{HOST}:{port}/api/{path}", json.dumps(body).encode()
    urllib.request.urlopen(urllib.request.Request(url, data, headers, method="PUT")).close()


def connect(port):
    return pika.BlockingConnection(pika.ConnectionParameters(HOST, port))


def fill_rabbitmq(server):
    with connect(server.amqp) as connection:
        channel = connection.channel()
        for queue in "orders", "other":
            channel.queue_declare(queue, durable=True)
        for n in range(MESSAGES):
            properties = pika.BasicProperties(
                delivery_mode=2,
                message_id=str(n),
                headers={"n": n},
                content_type="text/plain",
            )
            channel.basic_publish("", "orders", f"order {n}", properties)
        until(
            "the messages",
            lambda: channel.queue_declare("orders", True).method.message_count == MESSAGES,
        )
    shovel = {
        "src-uri": "amqp://",
        "src-queue": "other",
        "dest-uri": "amqp://",
        "dest-queue": "x",
    }
    put(server.management, "parameters/shovel/%2F/internal", {"value": shovel})
    definition = {"federation-upstream-set": "all", "max-length": 1_000_000}
    put(
        server.management,
        "policies/%2F/both",
        {"pattern": "^orders$", "definition": definition},
    )


def check_rabbitmq(folder):
    os.environ.setdefault("RABBITMQ_BIN", str(tool("rabbitmq-server")))
    plugins = "rabbitmq_shovel", "rabbitmq_federation"
    with rabbitmq(folder, plugins) as server, Cluster(folder / "cluster") as cluster:
        fill_rabbitmq(server)
        env = {"RABBITMQ": f"http://guest:guest@{HOST}:{server.management}"}
        env["KONTIKI"] = f"http://guest:guest@{cluster.address('management')}"
        with Guide("migrate/rabbitmq.md", folder, env) as guide:
            skipped = json.loads(guide.run("api/definitions"))["skipped"]
            equal(
                [(it["name"], it["skipped"]) for it in skipped if it["name"] != "guest"],
                [("internal", "shovel"), ("both", "federation-upstream-set")],
            )
            leader = cluster.leader_of("orders")
            survivor = leader % 3 + 1
            guide.env["KONTIKI_AMQP"] = f"amqp://{cluster.address('amqp', survivor)}"
            guide.run("ack-mode")
            with connect(cluster.port("amqp", survivor)) as connection:
                channel = connection.channel()
                while not (count := channel.queue_declare("orders", True).method.message_count):
                    pass
            cluster.kill(leader)
            assert count < MESSAGES, "the shovel ended before the kill"
            url = f"{env['RABBITMQ']}/api/queues/%2F/orders?columns=messages"
            until("an empty queue", lambda: run("curl", "-fsS", url) == '{"messages":0}')
            equal(json.loads(guide.run("columns=messages")), {"messages": 0})

        found = []
        with connect(cluster.port("amqp", survivor)) as connection:
            channel = connection.channel()
            for method, it, body in channel.consume("orders", True, inactivity_timeout=5):
                if not method:
                    break
                found.append((it.message_id, it.headers["n"], it.content_type, body.decode()))
        expected = [(str(n), n, "text/plain", f"order {n}") for n in range(MESSAGES)]
        same_items("messages", sorted(set(found), key=lambda it: it[1]), expected)
        print(f"  {MESSAGES} messages; {len(found) - MESSAGES} arrived twice")


def check_sqs_and_kurrentdb(folder):
    """A second cluster replaces the old systems, which cannot be installed."""
    env = {
        "AWS_ACCESS_KEY_ID": "a",
        "AWS_SECRET_ACCESS_KEY": "b",
        "AWS_DEFAULT_REGION": "us-east-1",
    }
    env["AWS_EC2_METADATA_DISABLED"] = "true"
    with (
        Cluster(folder / "old", 1) as old,
        Cluster(folder / "new", 1) as new,
        Guide("migrate/sqs-kurrentdb.md", folder, env) as guide,
    ):
        urls = [f"http://{it.address('sqs')}" for it in (old, new)]
        session = boto3.Session("a", "b", region_name="us-east-1")
        clients = [session.client("sqs", endpoint_url=it) for it in urls]
        attributes = {"kind": {"DataType": "String", "StringValue": "test"}}
        for name in "plain", "ordered.fifo":
            settings = {"FifoQueue": "true"} if name.endswith(".fifo") else {}
            source, target = (
                it.create_queue(QueueName=name, Attributes=settings)["QueueUrl"] for it in clients
            )
            for n in map(str, range(5)):
                fifo = {"MessageGroupId": "g", "MessageDeduplicationId": n} if settings else {}
                clients[0].send_message(
                    QueueUrl=source, MessageBody=n, MessageAttributes=attributes, **fifo
                )
            run(sys.executable, "-c", guide.block("boto3"), *urls, name, env=env)
            moved = clients[1].receive_message(
                QueueUrl=target, MaxNumberOfMessages=10, MessageAttributeNames=["All"]
            )
            found = [(it["Body"], it["MessageAttributes"]) for it in moved["Messages"]]
            equal(found, [(str(n), attributes) for n in range(5)])
            assert "Messages" not in clients[0].receive_message(QueueUrl=source)

        urls = [f"kurrentdb://{it.address('kurrentdb')}?Tls=false" for it in (old, new)]
        with KurrentDBClient(urls[0]) as source, KurrentDBClient(urls[1]) as target:
            for _ in range(2):
                for n in range(6):
                    event = NewEvent("Placed", b'{"n":%d}' % n, b'{"by":"test"}')
                    source.append_to_stream(
                        f"order-{n % 2}",
                        current_version=StreamState.ANY,
                        events=[event],
                    )
                run(sys.executable, "-c", guide.block("KurrentDBClient"), *urls)
            expected, found = (
                [
                    (e.stream_name, e.stream_position, e.id, e.type, e.data, e.metadata)
                    for e in it.read_all()
                ]
                for it in (source, target)
            )
            equal((len(found), found), (12, expected))
