"""What administrators do with confluent-kafka, and so with librdkafka."""

import sys
from concurrent.futures import Future
from typing import Any

from confluent_kafka import (
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicCollection,
)
from confluent_kafka import TopicPartition as At
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)

servers: dict[str, Any] = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(servers)


def done(futures: dict[Any, Future[Any]]) -> dict[Any, Any]:
    return {thing: future.result(30) for thing, future in futures.items()}


def refused(code: int, futures: dict[Any, Future[Any]]) -> Any:
    for future in futures.values():
        try:
            future.result(30)
        except KafkaException as error:
            assert error.args[0].code() == code, error
            return error.args[0].str()
    raise AssertionError(f"it is not refused with {code}")


def settings(kind: str, name: str) -> dict[str, str]:
    (found,) = done(admin.describe_configs([ConfigResource(kind, name)])).values()
    return {name: setting.value for name, setting in found.items()}


def alter(
    name: str, value: str | None, operation: AlterConfigOpType = AlterConfigOpType.SET
) -> dict[ConfigResource, Future[Any]]:
    entry = ConfigEntry(name, value, incremental_operation=operation)
    resource = ConfigResource("topic", "parcels", incremental_configs=[entry])
    return admin.incremental_alter_configs([resource])


# Topics, and their settings.
done(admin.create_topics([NewTopic("parcels", 3, config={"retention.ms": "86400000"})]))
refused(KafkaError.TOPIC_ALREADY_EXISTS, admin.create_topics([NewTopic("parcels", 3)]))
archived = NewTopic("others", config={"cleanup.policy": "archive"})
why = refused(KafkaError.INVALID_CONFIG, admin.create_topics([archived]))
assert "cleanup.policy=archive is not supported" in why, why
assert settings("topic", "parcels")["retention.ms"] == "86400000"
done(alter("retention.ms", "3600000"))
assert settings("topic", "parcels")["retention.ms"] == "3600000"
done(alter("retention.ms", None, AlterConfigOpType.DELETE))
assert settings("topic", "parcels")["retention.ms"] == "604800000"
refused(KafkaError.INVALID_CONFIG, alter("min.insync.replicas", "4"))
done(alter("min.insync.replicas", "3"))
assert settings("topic", "parcels")["min.insync.replicas"] == "3"
done(admin.create_partitions([NewPartitions("parcels", 4)]))
described = done(admin.describe_topics(TopicCollection(["parcels"])))["parcels"]
assert len(described.partitions) == 4
assert "parcels" in admin.list_topics(timeout=30).topics

# The cluster.
nodes = admin.describe_cluster().result(30).nodes
assert len(nodes) == 3, nodes
assert settings("broker", str(nodes[0].id))["default.replication.factor"] == "3"

# Records.
producer = Producer(servers)
for number in range(10):
    producer.produce("parcels", b"parcel %d" % number, partition=2)
assert producer.flush(30) == 0
parcels = At("parcels", 2)


def offset(spec: str) -> object:
    return done(admin.list_offsets({parcels: getattr(OffsetSpec, spec)()}))[parcels].offset


assert (offset("earliest"), offset("latest")) == (0, 10)
(deleted,) = done(admin.delete_records([At("parcels", 2, 4)])).values()
assert deleted.low_watermark == 4, deleted
assert offset("earliest") == 4

# An idempotent producer continues after its topic is recreated, with a record that
# fits only when it is compressed.
errors: list[object] = []
idempotent = Producer(
    {
        **servers,
        "enable.idempotence": True,
        "compression.type": "zstd",
        "message.max.bytes": 100_000_000,
    }
)
for value in (b"small", b"large " * 2_000_000):
    done(admin.create_topics([NewTopic("drafts", 1)]))
    idempotent.produce("drafts", value, on_delivery=lambda error, _: errors.append(error))
    assert idempotent.flush(60) == 0
    done(admin.delete_topics(["drafts"]))
assert errors == [None, None], errors

# Groups.
at = ConsumerGroupTopicPartitions("porters", [At("parcels", 2, 7)])
done(admin.alter_consumer_group_offsets([at]))
listed = admin.list_consumer_groups().result(30)
assert not listed.errors and "porters" in {group.group_id for group in listed.valid}
assert done(admin.describe_consumer_groups(["porters"]))["porters"].state.name == "EMPTY"
wanted = ConsumerGroupTopicPartitions("porters")
found = done(admin.list_consumer_group_offsets([wanted]))["porters"].topic_partitions
assert [(one.partition, one.offset) for one in found] == [(2, 7)], found
done(admin.delete_consumer_groups(["porters"]))

# A transaction timeout above the limit is refused at once. A client that retried
# would wait for the whole timeout, and then report an error that is not fatal.
try:
    too_long = {"transactional.id": "t", "transaction.timeout.ms": 900_001}
    Producer({**servers, **too_long}).init_transactions(600)
    raise AssertionError("the timeout is accepted")
except KafkaException as error:
    why = error.args[0]
    assert why.fatal() and why.code() == KafkaError.INVALID_TRANSACTION_TIMEOUT, why

done(admin.delete_topics(["parcels"]))
assert "parcels" not in admin.list_topics(timeout=30).topics
