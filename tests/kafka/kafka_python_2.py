"""What administrators do with kafka-python 2.0.2, which speaks versions of its time."""

import sys

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType, NewPartitions, NewTopic
from kafka.errors import TopicAlreadyExistsError

admin = KafkaAdminClient(bootstrap_servers=sys.argv[1])


def retention() -> object:
    resource = ConfigResource(ConfigResourceType.TOPIC, "bills")
    answers = admin.describe_configs([resource], include_synonyms=True)
    (found,) = [resource for answer in answers for resource in answer.resources]
    settings = {setting[0]: setting[1] for setting in found[4]}
    assert settings["cleanup.policy"] == "delete", settings
    return settings["retention.ms"]


topic = NewTopic("bills", 3, 3, topic_configs={"retention.ms": "86400000"})
admin.create_topics([topic])
try:
    admin.create_topics([topic])
    raise AssertionError("it exists")
except TopicAlreadyExistsError:
    pass
assert "bills" in admin.list_topics()
assert retention() == "86400000"
changed = ConfigResource(ConfigResourceType.TOPIC, "bills", {"retention.ms": "3600000"})
admin.alter_configs([changed])
assert retention() == "3600000"
admin.create_partitions({"bills": NewPartitions(4)})
assert len(admin.describe_topics(["bills"])[0]["partitions"]) == 4
assert len(admin.describe_cluster()["brokers"]) == 3

producer = KafkaProducer(bootstrap_servers=sys.argv[1])
for number in range(10):
    producer.send("bills", b"bill %d" % number, partition=1)
producer.flush()
bills = TopicPartition("bills", 1)
consumer = KafkaConsumer(
    bootstrap_servers=sys.argv[1], group_id="payers", auto_offset_reset="earliest"
)
consumer.subscribe(["bills"])
read = 0
while read < 10:
    read += sum(len(records) for records in consumer.poll(1000).values())
consumer.commit()
(described,) = admin.describe_consumer_groups(["payers"])
assert described.state == "Stable" and len(described.members) == 1, described
consumer.close()
assert ("payers", "consumer") in admin.list_consumer_groups()
assert admin.list_consumer_group_offsets("payers")[bills].offset == 10
((name, error),) = admin.delete_consumer_groups(["payers"])
assert error.errno == 0, (name, error)
admin.delete_topics(["bills"])
assert "bills" not in admin.list_topics()
admin.close()
