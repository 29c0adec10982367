"""What administrators do with kafka-python 3."""

import sys
import time
from typing import Any

import kafka.errors as errors
from kafka import KafkaAdminClient, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource
from kafka.protocol.consumer import OffsetSpec
from kafka.structs import OffsetAndMetadata

admin = KafkaAdminClient(bootstrap_servers=sys.argv[1])


def refused(error: type[Exception], call: Any, *arguments: Any, **named: Any) -> str:
    try:
        call(*arguments, **named)
    except error as why:
        return str(why)
    raise AssertionError(f"{call.__name__} is not refused with {error.__name__}")


def settings(topic: str) -> dict[str, str]:
    found = admin.describe_configs([ConfigResource("TOPIC", topic)], config_filter="all")
    return {name: setting["value"] for name, setting in found["topic"][topic].items()}


# Topics, and their settings.
topics = {
    "orders": {"num_partitions": 3, "configs": {"retention.ms": "86400000"}},
    "letters": {"num_partitions": 1, "replication_factor": 1},
}
admin.create_topics(topics)
assert {"orders", "letters"} <= set(admin.list_topics())
refused(errors.TopicAlreadyExistsError, admin.create_topics, ["orders"])
wrong = {"other": {"configs": {"cleanup.policy": "archive"}}}
why = refused(errors.BrokerResponseError, admin.create_topics, wrong)
assert "cleanup.policy=archive is not supported" in why, why
assert settings("orders")["retention.ms"] == "86400000"
assert settings("letters")["min.insync.replicas"] == "2"
for name, value, outcome in [
    ("retention.ms", "3600000", "OK"),
    ("segment.bytes", "104857600", "OK"),
    ("remote.storage.enable", "true", "tiered storage"),
]:
    changed = ConfigResource("TOPIC", "orders", {name: value})
    told = admin.alter_configs([changed])["topic"]["orders"]
    assert outcome in told, told
assert settings("orders")["retention.ms"] == "3600000"
admin.reset_configs([ConfigResource("TOPIC", "orders", ["retention.ms"])])
assert settings("orders")["retention.ms"] == "604800000"
admin.create_partitions({"orders": 4})
described = admin.describe_topics(["orders"])[0]
assert len(described["partitions"]) == 4, described
assert len(admin.describe_topic_partitions(["orders"])["topics"][0]["partitions"]) == 4

# The cluster.
brokers = admin.describe_cluster()["brokers"]
assert len(brokers) == 3, brokers
number = str(brokers[0]["broker_id"])
found = admin.describe_configs([ConfigResource("BROKER", number)], config_filter="all")
assert found["broker"][number]["default.replication.factor"]["value"] == "3"
for partition in admin.elect_leaders(0, {"orders": [0, 1]}).replica_election_results:
    assert partition.topic == "orders"
assert admin.list_partition_reassignments() == {}

# Records.
producer = KafkaProducer(bootstrap_servers=sys.argv[1])
for count in range(10):
    producer.send("letters", b"letter %d" % count, partition=0)
producer.flush()
letters = TopicPartition("letters", 0)


def offset(spec: OffsetSpec) -> object:
    return admin.list_partition_offsets({letters: spec})[letters].offset


assert (offset(OffsetSpec.EARLIEST), offset(OffsetSpec.LATEST)) == (0, 10)


def sizes() -> list[int]:
    return [
        partition["partition_size"]
        for broker in admin.describe_log_dirs()
        for folder in broker["log_dirs"]
        for topic in folder["topics"]
        for partition in topic["partitions"]
        if topic["name"] == "letters"
    ]


# The other nodes hear a moment later that the records are stored.
patience = time.monotonic() + 60
while min(sizes()) <= 100 and time.monotonic() < patience:
    time.sleep(0.1)
assert len(sizes()) == 3 and min(sizes()) > 100, sizes()
producers = admin.describe_producers([letters])[letters]
assert len(producers.active_producers) == 1, producers
assert admin.delete_records({letters: 4})[letters]["low_watermark"] == 4
assert offset(OffsetSpec.EARLIEST) == 4

# Groups: where they are, and where they are to go on.
admin.alter_group_offsets("readers", {letters: OffsetAndMetadata(7, "", -1)})
assert "readers" in {group["group_id"] for group in admin.list_groups()}
described = admin.describe_groups(["readers"])["readers"]
assert described["group_state"] == "Empty", described
assert admin.list_group_offsets(["readers"])["readers"][letters].offset == 7
admin.reset_group_offsets("readers", {letters: OffsetSpec.EARLIEST})
assert admin.list_group_offsets(["readers"])["readers"][letters].offset == 4
admin.delete_group_offsets("readers", [letters])
admin.alter_group_offsets("readers", {letters: OffsetAndMetadata(5, "", -1)})
admin.delete_groups(["readers"])
assert "readers" not in {group["group_id"] for group in admin.list_groups()}

admin.delete_topics(["orders", "letters"])
assert not {"orders", "letters"} & set(admin.list_topics())
admin.close()
