"""Checks the schema registry with confluent-kafka's serializers.

The arguments list the registry addresses and the Kafka addresses of a cluster.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from _formats import CODECS, Topic, connect, unique
from confluent_kafka.schema_registry import Schema, header_schema_id_serializer
from confluent_kafka.schema_registry.error import SchemaRegistryError

NODES, BROKERS = sys.argv[1].split(","), sys.argv[2]
FIRST, LAST = NODES[:1], NODES[-1:]


@contextmanager
def refused(code: int, words: str = "") -> Iterator[None]:
    try:
        yield
    except SchemaRegistryError as error:
        assert error.error_code == code and words in error.error_message, error
    else:
        raise AssertionError(f"not refused with {code}")


def check_two_versions_are_read_through_another_node() -> None:
    for kind, codec in CODECS.items():
        topic, registry = Topic(BROKERS, codec), connect(LAST)
        topic.write(connect(FIRST), 1, range(10))
        topic.write(connect(FIRST), 2, range(10, 20))
        assert topic.read(registry, 20) == list(range(20)), kind
        assert registry.get_versions(topic.subject) == [1, 2], kind
        latest = registry.get_latest_version(topic.subject)
        assert latest.schema.schema_type == kind
        [money] = latest.schema.references
        assert latest.schema_id in registry.get_referenced_by(money.subject, 1)
        with refused(42206):
            registry.delete_subject(money.subject)


def check_serializers_that_do_not_register() -> None:
    for kind, codec in CODECS.items():
        topic = Topic(BROKERS, codec)
        topic.write(connect(FIRST), 1, range(1))
        manual = {"auto_register_schemas": False}
        topic.write(connect(LAST), 1, range(1, 2), **manual)
        topic.write(connect(LAST), 1, range(2, 3), use_latest_version=True, **manual)
        with refused(40403):
            topic.write(connect(LAST), 2, range(1), **manual)
        assert topic.read(connect(LAST), 3) == [0, 1, 2], kind


def check_guids_in_headers() -> None:
    for kind, codec in CODECS.items():
        topic = Topic(BROKERS, codec)
        in_header = {"schema_id_serializer": header_schema_id_serializer}
        # The deserializers refuse values below 6 bytes, even those without a frame.
        cents = range(1 << 40, (1 << 40) + 3)
        topic.write(connect(FIRST), 1, cents, **in_header)
        assert topic.read(connect(LAST), 3) == list(cents), kind


def check_records_outlive_a_soft_deletion() -> None:
    for kind, codec in CODECS.items():
        topic = Topic(BROKERS, codec)
        topic.write(connect(FIRST), 3, range(3))
        assert connect(FIRST).delete_subject(topic.subject) == [1]
        assert topic.read(connect(LAST), 3) == [0, 1, 2], kind


def check_a_context_in_the_url() -> None:
    staging = [f"{FIRST[0]}/contexts/.staging"]
    for kind, codec in CODECS.items():
        topic = Topic(BROKERS, codec)
        topic.write(connect(staging), 1, range(2))
        subjects = connect(LAST).get_subjects()
        assert f":.staging:{topic.subject}" in subjects, kind
        assert topic.subject not in subjects, kind
        for addresses in staging, LAST:
            assert topic.read(connect(addresses), 2) == [0, 1], kind


def check_an_incompatible_schema_is_refused() -> None:
    registry, subject = connect(FIRST), unique()
    old, new = Schema('"string"', "AVRO"), Schema('"int"', "AVRO")
    registry.register_schema(subject, old)
    assert not registry.test_compatibility(subject, new)
    with refused(409, "incompatible with an earlier schema"):
        registry.register_schema(subject, new)
    connect(LAST).set_compatibility(subject, "NONE")
    registry.register_schema(subject, new)


for name, check in list(globals().items()):
    if name.startswith("check_"):
        print(name, flush=True)
        check()
