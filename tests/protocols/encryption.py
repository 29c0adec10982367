"""Writes marked data through every protocol, and searches all files and backups for it.

Without a key it must find every mark, and with a key none. It starts nodes of its own;
KONTIKI_BIN is the command line.
"""

import json
import os
import secrets
import subprocess
import sys
import tempfile
import urllib.request
import uuid
from pathlib import Path

import confluent_kafka
import zstandard
from harness import KONTIKI, DevCluster

ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
# Backups omit these.
SECRET = "access key secret"


def write_marks(is_encrypted: bool) -> dict[str, str]:
    """Returns the marks by their descriptions. The arguments are those of pairs.py."""
    import _clients as clients

    marks: dict[str, str] = {}
    native, command = clients.native, clients.command
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def mark(description: str) -> str:
        return marks.setdefault(description, "m" + secrets.token_hex(10))

    def send(listener: str, method: str, path: str, body: object) -> None:
        request = urllib.request.Request(
            f"http://{clients.address(listener)}{path}",
            json.dumps(body).encode(),
            {"content-type": "application/json", "authorization": "Basic YTpi"},
            method=method,
        )
        opener.open(request)

    writers: list[clients.Client] = [
        clients.GrpcQueue(),
        clients.GrpcExchangeInUnit(),
        clients.GrpcTopic(),
        clients.Sqs(),
        clients.AmqpQueue(),
        clients.AmqpStream(),
        clients.Kurrent(),
    ]
    producer = confluent_kafka.Producer({"bootstrap.servers": clients.address("kafka")})
    # Small batches are stored in RocksDB, and large ones in segments.
    for size in 0, 8_000:
        for writer in writers:
            of = f"{type(writer).__name__} {size}"
            name = mark(f"{of} name")
            if writer.place == "queue":
                command("queue", "create", name)
            elif writer.place == "topic":
                native.create_topic(name, partitions=1)
            properties = {
                "content-type": "application/octet-stream",
                "correlation-id": mark(f"{of} header"),
                "message-id": str(uuid.uuid4()),
            }
            body = mark(f"{of} body").ljust(size).encode()
            writer.write(name, clients.Message(body, properties))
        producer.produce(
            mark(f"Kafka {size} name"),
            mark(f"Kafka {size} body").ljust(size),
            mark(f"Kafka {size} key"),
            headers={mark(f"Kafka {size} header name"): mark(f"Kafka {size} header")},
        )
        assert producer.flush(clients.TIMEOUT_S) == 0

    sns = clients.aws("sns", clients.address("sqs"))
    topic = sns.create_topic(Name=mark("SNS topic"))["TopicArn"]
    sqs = clients.aws("sqs", clients.address("sqs"))
    url = sqs.create_queue(QueueName="subscriber")["QueueUrl"]
    queue = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])
    assert json.loads(queue["Attributes"]["SqsManagedSseEnabled"]) == is_encrypted
    port = int(os.environ["KONTIKI_BOOTSTRAP"].split(":")[1]) + 2
    overview = json.load(opener.open(f"http://127.0.0.1:{port}/api/overview"))
    notes = [note["text"] for note in overview["cluster"]["nodes"][0]["notes"]]
    assert ("encrypted" in notes) == is_encrypted, notes
    sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue["Attributes"]["QueueArn"])
    sns.publish(TopicArn=topic, Message=mark("SNS body"))
    schema = {"type": "record", "name": mark("schema"), "fields": []}
    path = f"/subjects/{mark('subject')}/versions"
    send("registry", "POST", path, {"schema": json.dumps(schema)})
    send("management", "PUT", f"/api/vhosts/{mark('virtual host')}", {})
    flags = ["--type", mark("event type"), "--tag", mark("event tag")]
    append = [KONTIKI, "event", "append", "tagged", *flags]
    subprocess.check_output(append, input=b"{}")
    command("user", "create", mark("user"))
    key = json.loads(command("user", "create-key", mark("user"), "--output=json"))
    return marks | {SECRET: key["secret"]}


def found_in(directory: Path, marks: dict[str, str]) -> set[str]:
    found: set[str] = set()
    for path in directory.rglob("*"):
        try:
            data = path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            data = b""
        if data.startswith(ZSTD_MAGIC):
            data = zstandard.decompress(data)
        data = str(path).encode() + data.rstrip(b"\0")
        for description, mark in marks.items():
            text, digits = mark.encode(), mark.encode().hex().encode()
            if text in data or digits in data or digits.upper() in data:
                found.add(description)
    return found


def check(folder: Path, is_encrypted: bool) -> None:
    data, backups = folder / "data/node-1", folder / "backups"
    flags = ["--set=storage.free_bytes_min=0", "--set=segments.preallocate=false"]
    # On a slow machine, an erasure pass would move the first marks into compressed files.
    flags.append("--set=raft.erasure_deadline_ms=0")
    key = [f"--key-file={folder}/data/master.key"] if is_encrypted else []
    with DevCluster(folder, *flags, *["--encrypt"] * is_encrypted, nodes=1) as node:
        environment = node.client_environment() | {"KONTIKI_BIN": KONTIKI}
        backup = [KONTIKI, "backup", "create", str(backups), "--incremental", *key]
        subprocess.run(backup, env=environment, check=True)
        write = [sys.executable, __file__, str(node.log), str(is_encrypted)]
        marks = json.loads(subprocess.check_output(write, env=environment))
        subprocess.run(backup, env=environment, check=True)
        expected = set() if is_encrypted else set(marks)
        found = found_in(data, marks)
        assert found == expected, found ^ expected
    # A start moves the rows to SST files. It needs no flag to find the key again.
    node.flags = flags
    with node:
        pass
    recover = [KONTIKI, "recover", str(data), "--to", str(folder / "recovered"), *key]
    subprocess.run(recover, check=True)
    found = found_in(data, marks)
    assert bool(found) != is_encrypted, found
    for directory in backups, folder / "recovered":
        found = found_in(directory, marks)
        assert found == expected - {SECRET}, found ^ expected
    print(f"encrypted: {is_encrypted}; found {len(expected)} of {len(marks)} marks")


if sys.argv[2:] in (["True"], ["False"]):
    print(json.dumps(write_marks(sys.argv[2] == "True")))
else:
    for is_encrypted in False, True:
        with tempfile.TemporaryDirectory() as directory:
            check(Path(directory), is_encrypted)
