"""ACLs, SCRAM credentials and topic configs through confluent-kafka's AdminClient,
on a node of its own."""

import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import confluent_kafka
from confluent_kafka import admin as kafka_admin

# The package does not export all of these names to type checkers.
api: Any = kafka_admin
KONTIKI = os.environ["KONTIKI_BIN"]
PASSWORD = "correct horse"


def start(stack: ExitStack) -> int:
    """Returns the port for Kafka."""
    (folder / "admin").write_text(f"admin:{PASSWORD}")
    for _ in range(20):
        with socket.create_server(("127.0.0.1", 0)) as free:
            port: int = free.getsockname()[1]
        command = [KONTIKI, "dev", "--nodes=1", f"--base-port={port}"]
        command += [f"--kafka-port={port + 3}", f"--data-dir={folder}/{port}"]
        command += ["--set=access.enabled=true"]
        command += [f"--set=access.administrator_file={folder}/admin"]
        node = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        stack.callback(node.terminate)
        assert node.stdout
        if any(line.startswith(b"ready") for line in node.stdout):
            return port + 3
    raise AssertionError("the node doesn't start")


def properties(user: str, mechanism: str = "SCRAM-SHA-512") -> dict[str, Any]:
    return {
        "bootstrap.servers": f"127.0.0.1:{port}",
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": user,
        "sasl.password": PASSWORD,
    }


def result(futures: dict[Any, Any]) -> Any:
    """Returns the result of a request with one item, or the name of its error."""
    (future,) = futures.values()
    try:
        return future.result(60)
    except confluent_kafka.KafkaException as error:
        return error.args[0].name()


def send(topic: str, mechanism: str = "SCRAM-SHA-512") -> str | None:
    """Produces as ann. Returns the name of the first error, or None."""
    told: list[confluent_kafka.KafkaError | None] = []
    producer = confluent_kafka.Producer(properties("ann", mechanism), error_cb=told.append)
    # The topics are compacted, so a record needs a key.
    producer.produce(topic, b"a", b"k", on_delivery=lambda error, _: told.append(error))
    while not told:
        producer.poll(0.1)
    return told[0].name() if told[0] else None


def eventually(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "the condition does not hold"
        time.sleep(0.1)


def acl(words: str, host: str = "*") -> Any:
    permission, operation, kind, pattern, name = words.split()
    return api.AclBinding(kind, name, pattern, "User:ann", host, operation, permission)


def check_configs() -> None:
    wish = {
        "cleanup.policy": "delete,compact",
        "min.insync.replicas": "1",
        "retention.ms": "604800000",
        "segment.bytes": "104857600",
    }
    for name in ["orders", "orders-private", "wages"]:
        topic = api.NewTopic(name, 1, config=wish)
        assert result(admin.create_topics([topic])) is None
    found = result(admin.describe_configs([api.ConfigResource("topic", "orders")]))
    assert {name: one.value for name, one in found.items() if one.source == 1} == wish
    again = api.NewTopic("orders", 1, config={"no.such.setting": "1"})
    assert result(admin.create_topics([again])) == "TOPIC_ALREADY_EXISTS"


def check_credential() -> None:
    info = api.ScramCredentialInfo(api.ScramMechanism.SCRAM_SHA_512, 8192)
    change = api.UserScramCredentialUpsertion("ann", info, PASSWORD.encode())
    assert result(admin.alter_user_scram_credentials([change])) is None
    found = result(admin.describe_user_scram_credentials(["ann"]))
    stored = [(one.mechanism, one.iterations) for one in found.scram_credential_infos]
    assert stored == [(info.mechanism, 8192)], stored
    assert send("orders") == "TOPIC_AUTHORIZATION_FAILED"
    assert send("orders", "SCRAM-SHA-256") == "_AUTHENTICATION"


def check_acls() -> None:
    everything = api.AclBindingFilter("any", None, "any", None, None, "any", "any")
    wish = [
        acl("deny write topic literal orders-private"),
        acl("allow write topic prefixed orders"),
        acl("allow describe_configs topic literal *"),
        acl("allow read group literal *"),
    ]
    ann = api.AdminClient(properties("ann"))
    assert result(ann.create_acls(wish[1:2])) == "CLUSTER_AUTHORIZATION_FAILED"
    for future in admin.create_acls(wish).values():
        future.result(60)
    for_host = acl("allow write topic literal wages", "127.0.0.1")
    assert result(admin.create_acls([for_host])) == "INVALID_REQUEST"
    assert sorted(admin.describe_acls(everything).result(60)) == sorted(wish)
    eventually(lambda: send("orders") is None)
    assert send("orders", "PLAIN") is None
    assert send("orders-private") == "TOPIC_AUTHORIZATION_FAILED"
    assert send("wages") == "TOPIC_AUTHORIZATION_FAILED"
    assert sorted(result(admin.delete_acls([everything]))) == sorted(wish)
    eventually(lambda: send("orders") == "TOPIC_AUTHORIZATION_FAILED")


def check_deletion() -> None:
    change = api.UserScramCredentialDeletion("ann", api.ScramMechanism.SCRAM_SHA_512)
    assert result(admin.alter_user_scram_credentials([change])) is None
    found = result(admin.describe_user_scram_credentials(["ann"]))
    assert found == "RESOURCE_NOT_FOUND", found
    assert send("orders") == "_AUTHENTICATION"


with ExitStack() as stack:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    port = start(stack)
    admin = api.AdminClient(properties("admin"))
    check_configs()
    check_credential()
    check_acls()
    check_deletion()
