"""ACLs, SCRAM credentials and topic configs through confluent-kafka's AdminClient,
on a node of its own."""

import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import confluent_kafka
from confluent_kafka import admin as kafka_admin
from harness import DevCluster, wait_until

# The package does not export all of these names to type checkers.
api: Any = kafka_admin
PASSWORD = "correct horse"


def properties(user: str, mechanism: str = "SCRAM-SHA-512") -> dict[str, Any]:
    return {
        "bootstrap.servers": node.address("kafka"),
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
    wait_until(lambda: send("orders") is None, timeout_s=60)
    assert send("orders", "PLAIN") is None
    assert send("orders-private") == "TOPIC_AUTHORIZATION_FAILED"
    assert send("wages") == "TOPIC_AUTHORIZATION_FAILED"
    assert sorted(result(admin.delete_acls([everything]))) == sorted(wish)
    wait_until(lambda: send("orders") == "TOPIC_AUTHORIZATION_FAILED", timeout_s=60)


def check_deletion() -> None:
    change = api.UserScramCredentialDeletion("ann", api.ScramMechanism.SCRAM_SHA_512)
    assert result(admin.alter_user_scram_credentials([change])) is None
    found = result(admin.describe_user_scram_credentials(["ann"]))
    assert found == "RESOURCE_NOT_FOUND", found
    assert send("orders") == "_AUTHENTICATION"


with ExitStack() as stack:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    node = stack.enter_context(DevCluster(folder, nodes=1, administrator=f"admin:{PASSWORD}"))
    admin = api.AdminClient(properties("admin"))
    check_configs()
    check_credential()
    check_acls()
    check_deletion()
