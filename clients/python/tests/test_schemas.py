import json

import pytest

import kontiki
from kontiki import Schema

NUMBERED = Schema("json", '{"type":"object","properties":{"n":{"type":"integer"}}}')
PROTO = 'syntax = "proto3";\n\nmessage Order {\n  string id = 1;\n}\n'


def avro(*fields, name="Order", references=()):
    text = json.dumps({"type": "record", "name": name, "fields": fields}, indent=2)
    return Schema("avro", text, references)


ID = {"name": "id", "type": "long"}
NOTE = {"name": "note", "type": "string", "default": ""}


@pytest.fixture
def registry(client):
    return client.schemas()


def test_versions_are_registered_and_found(registry, name, lose_response):
    lose_response("Schemas/RegisterSchema")
    first = registry.register(name, avro(ID), label="1.0")
    second = registry.register(name, avro(ID, NOTE))
    assert (first.subject, first.version, first.label) == (name, 1, "1.0")
    assert second.version == 2 and second.id != first.id
    assert registry.lookup(name, avro(ID)) == first
    assert registry.describe(name) == kontiki.SubjectInfo((first, second), ())
    assert registry.get(name).id == second.id
    stored = registry.get(name, 1).schema
    assert (stored.format, json.loads(stored.text)) == ("avro", json.loads(avro(ID).text))
    by_id = registry.get_by_id(first.id)
    assert by_id.schema == stored and first in by_id.versions
    with pytest.raises(kontiki.NotFoundError):
        registry.lookup(name, avro(NOTE))


def test_subjects_are_listed_across_pages(client, registry, name, monkeypatch):
    subjects = [f"{name}-{letter}" for letter in "abc"]
    for subject in subjects:
        registry.register(subject, NUMBERED)
    attempt = client.connection.attempt

    def in_small_pages(method, request, *arguments):
        request.limit = 2
        return attempt(method, request, *arguments)

    monkeypatch.setattr(client.connection, "attempt", in_small_pages)
    assert registry.list_subjects(name) == subjects


def test_an_incompatible_schema_is_refused_until_the_level_allows_it(registry, name):
    registry.register(name, avro(ID))
    stricter = avro(ID, {"name": "source", "type": "string"})
    assert registry.check(name, avro(ID, NOTE)) == []
    assert "source" in " ".join(registry.check(name, stricter, version=1))
    with pytest.raises(kontiki.IncompatibleSchemaError, match="source"):
        registry.register(name, stricter)
    with pytest.raises(kontiki.InvalidSchemaError):
        registry.register(name, Schema("avro", "{"))
    assert registry.alter_config(name, compatibility="NONE").compatibility == "NONE"
    assert registry.config(name) == kontiki.SchemaConfig("NONE", "READWRITE")
    assert registry.config().compatibility == "BACKWARD"
    assert registry.register(name, stricter).version == 2
    assert registry.alter_config(name, compatibility="").compatibility == "BACKWARD"


def test_an_import_keeps_the_id_and_the_version(registry, name):
    registry.alter_config(name, mode="IMPORT")
    imported = registry.register(name, avro(ID, name=name), id=700_000, version=7)
    assert (imported.id, imported.version) == (700_000, 7)


def test_references_are_resolved_and_reported(registry, name):
    registry.register(f"{name}-item", avro(ID, name="Item"))
    reference = kontiki.SchemaReference("Item", f"{name}-item")
    order = registry.register(name, avro({"name": "item", "type": "Item"}, references=[reference]))
    pinned = kontiki.SchemaReference("Item", f"{name}-item", 1)
    assert registry.get(name).schema.references == (pinned,)
    assert registry.get(f"{name}-item").referenced_by == (order.id,)


def test_versions_are_deleted_softly_and_then_permanently(registry, name):
    first = registry.register(name, avro(ID))
    registry.register(name, avro(ID, NOTE))
    for mistake in (0, -1, "1.0"):  # The API would read 0 as the latest version.
        with pytest.raises(kontiki.InvalidError, match="version"):
            registry.delete(name, mistake)
    assert registry.delete(name, "latest") == [2]
    assert registry.describe(name).versions == (first,)
    assert registry.get(name, 2, deleted=True).deleted
    assert registry.delete(name) == [1]
    assert registry.list_subjects(name) == []
    assert registry.list_subjects(name, deleted=True) == [name]
    assert registry.delete(name, permanent=True) == [1, 2]
    assert registry.list_subjects(name, deleted=True) == []


def test_converters_are_replaced_and_deleted(registry, name):
    registry.register(name, NUMBERED)
    patch = [{"op": "remove", "path": "/n"}]
    registry.set_converter(name, "1.0", "2.0", "\ufeff[\r\n]\r\n")
    registry.set_converter(name, "1.0", "2.0", patch)
    [found] = registry.describe(name).converters
    assert (found.from_version, found.to_version, json.loads(found.patch)) == ("1.0", "2.0", patch)
    with pytest.raises(kontiki.InvalidSchemaError):
        registry.set_converter(name, "1.0", "2.0", [{"op": "unknown"}])
    registry.delete_converter(name, "1.0", "2.0")
    registry.delete_converter(name, "1.0", "2.0", missing_ok=True)
    with pytest.raises(kontiki.NotFoundError):
        registry.delete_converter(name, "1.0", "2.0")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_may_have_a_byte_order_mark_and_crlf(tmp_path, encoding):
    path = tmp_path / "order.PROTO"
    path.write_text(PROTO, encoding=encoding, newline="\r\n")
    assert Schema.from_file(path) == Schema("protobuf", PROTO)
    assert Schema.from_file(path, format="avro").format == "avro"


def test_a_text_may_have_a_byte_order_mark_and_crlf(registry, name):
    for schema in (Schema("protobuf", PROTO), avro(ID), Schema("json", "{\n}\n")):
        subject = f"{name}-{schema.format}"
        windows = Schema(schema.format, "\ufeff" + schema.text.replace("\n", "\r\n"))
        assert registry.register(subject, windows) == registry.register(subject, schema)


def test_unusable_files_are_refused_by_name(tmp_path):
    files = {"a.txt": b"{}", "latin.json": b'"\xe9"', "large.json": b" " * (3 << 20)}
    for file, data in files.items():
        (tmp_path / file).write_bytes(data)
    for file in (*files, "missing.json"):
        with pytest.raises(kontiki.InvalidError, match=file):
            Schema.from_file(tmp_path / file)


def test_an_invalid_record_fails_alone(client, registry, name):
    registry.register(name, NUMBERED)
    client.create_topic(name, settings={"schema_subject": name})
    invalid = {0, 7, 8, 39}
    values = [json.dumps({"n": str(n) if n in invalid else n}) for n in range(40)]
    producer = client.producer()
    with producer._changed:  # Keeps the producer's thread waiting, so the records form one batch.
        futures = [producer.send(name, value) for value in values]
    with pytest.raises(kontiki.SchemaViolationError, match="/n"):
        producer.close()
    failed = {n: future.exception() for n, future in enumerate(futures) if future.exception()}
    assert failed.keys() == invalid
    assert all(isinstance(error, kontiki.SchemaViolationError) for error in failed.values())
    offsets = [future.result().offset for n, future in enumerate(futures) if n not in invalid]
    assert offsets == list(range(36))


def test_an_atomic_write_with_an_invalid_value_stores_nothing(client, registry, name):
    registry.register(name, NUMBERED)
    client.create_queue(name, settings={"schema_subject": name})
    client.create_topic(f"{name}-events", settings={"event_store": True, "schema_subject": name})
    store, bodies = client.events(f"{name}-events"), ['{"n":1}', '{"n":"x"}']
    for write in (
        lambda: client.send_batch(name, bodies),
        lambda: client.unit().send(name, bodies[0]).send(name, bodies[1]).commit(),
        lambda: store.append([kontiki.NewEvent("s", "Counted", body) for body in bodies]),
    ):
        with pytest.raises(kontiki.SchemaViolationError, match="/n") as raised:
            write()
        assert not raised.value.outcome_unknown
    assert client.describe_queue(name).available == 0 and list(store.read()) == []
