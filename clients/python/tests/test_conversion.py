import json
from dataclasses import dataclass
from itertools import islice
from queue import SimpleQueue

import pytest

import kontiki
from kontiki import Conversion, Schema, cqrs

# The spaces show that stored bytes are never rewritten.
OLD = b'{ "version": "1.0", "payload": {"order_id": 9007199254740993} }'
CONVERTED = {"version": "2.0", "payload": {"order_id": 9007199254740993, "source": "unknown"}}
NEW = b'{ "version": "2.0", "payload": {"order_id": 2, "source": "web"} }'
MISSING = "No converter found from 1.0 to 3.0"


def schema(*required):
    types = {"order_id": "integer", "source": "string"}
    fields = {field: {"type": types[field]} for field in required}
    payload = {"type": "object", "required": required, "properties": fields}
    return Schema("json", json.dumps({"type": "object", "properties": {"payload": payload}}))


@pytest.fixture
def subject(client, name):
    """Version 2.0 adds a required field. The name must be percent-encoded in metadata."""
    registry, subject = client.schemas(), f"{name} é%41"
    registry.register(subject, schema("order_id"), label="1.0")
    with pytest.raises(kontiki.IncompatibleSchemaError, match="source"):
        registry.register(subject, schema("order_id", "source"), label="2.0")
    registry.alter_config(subject, compatibility="NONE")
    registry.register(subject, schema("order_id", "source"), label="2.0")
    add_source = [{"op": "add", "path": "/payload/source", "value": "unknown"}]
    registry.set_converter(subject, "1.0", "2.0", add_source)
    return subject


# Each of these stores a value, and returns a function that reads it with its conversion error.


def consumer(client, name, value):
    client.create_topic(name)
    client.unit().produce(name, value).commit()

    def read(convert):
        with client.consumer(name, name, auto_commit=False, convert=convert) as member:
            [record] = member.poll()
        return record.value, record.convert_error

    return read


def receive(client, name, value):
    client.create_queue(name)
    client.send(name, value)

    def read(convert):
        [message] = client.receive(name, wait=30, convert=convert)
        client.release(message)
        return message.body, message.convert_error

    return read


def worker(client, name, value):
    client.create_queue(name)

    def read(convert):
        client.send(name, value)
        handled = SimpleQueue()
        with client.worker(name, handled.put, convert=convert):
            message = handled.get(timeout=60)
        return message.body, message.convert_error

    return read


def serve(client, name, value):
    client.create_queue(name)

    def read(convert):
        handled = []
        with client.serve(name, lambda m: handled.append(m) or m.body, convert=convert):
            return client.request(name, value).body, handled[0].convert_error

    return read


def lookups(client, name, value):
    client.create_topic(name, settings={"cleanup_policy": "compact", "lookups": True})
    client.unit().produce(name, value, key="k").commit()

    def read(convert):
        table = client.lookups(name, convert=convert)
        [record] = table.list()
        assert table.get("k") == record
        return record.value, record.convert_error

    return read


def events(client, name, value):
    store = client.events(name)
    store.create()
    store.append(kontiki.NewEvent("order-1", "Placed", value))

    def read(convert):
        [event] = store.read("order-1", convert=convert)
        with store.subscribe(convert=convert) as subscription:
            assert list(islice(subscription, 1)) == [event]
        return event.data, event.convert_error

    return read


HANDLERS = [worker, serve]
READERS = [consumer, receive, *HANDLERS, lookups, events]


@pytest.mark.parametrize("reader", READERS)
def test_a_reader_gets_its_version_or_the_stored_bytes(client, name, subject, reader):
    read = reader(client, name, OLD)
    value, error = read(Conversion(subject, "2.0"))
    assert (json.loads(value), error) == (CONVERTED, None)
    if reader not in HANDLERS:
        value, error = read(Conversion(subject, "3.0"))
        assert value == OLD and error.startswith(MISSING)
    assert read(None) == (OLD, None)


@pytest.mark.parametrize("kind", ["worker", "serve"])
def test_a_worker_fails_a_message_that_was_not_converted(client, name, subject, kind):
    client.create_queue(f"{name}-dead")
    client.create_queue(name, settings={"attempts_max": 1, "dead_letter": f"{name}-dead"})
    client.send(name, OLD)
    handled = []
    with getattr(client, kind)(name, handled.append, convert=Conversion(subject, "3.0")):
        [dead] = client.receive(f"{name}-dead", wait=30)
    assert not handled and dead.body == OLD
    assert MISSING in dead.header("kontiki.dlq.error").decode()


def test_a_worker_without_a_conversion_ignores_a_forwarded_error(client, name):
    client.create_queue(name)
    client.send(name, kontiki.OutgoingMessage(OLD, headers={"kontiki-convert-error": MISSING}))
    handled = SimpleQueue()
    with client.worker(name, handled.put):
        assert handled.get(timeout=60).body == OLD


@pytest.mark.parametrize("reader", READERS)
def test_a_reader_decodes_a_registered_format(client, name, reader):
    text = '{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}'
    id = client.schemas().register(name, Schema("avro", text)).id
    read = reader(client, name, b"\0" + id.to_bytes(4, "big") + b"\x0e")
    assert read(Conversion(decode=True)) == (b'{"n":7}', None)


def test_each_version_is_validated_by_its_label_and_read_as_the_newest(client, name, subject):
    client.create_queue(name, settings={"schema_subject": subject})
    client.send_batch(name, [OLD, NEW])
    with pytest.raises(kontiki.SchemaViolationError, match="/payload/source"):
        client.send(name, OLD.replace(b"1.0", b"2.0"))
    old, new = client.receive(name, max_messages=2, wait=30, convert=Conversion(subject, "2.0"))
    assert (json.loads(old.body), new.body) == (CONVERTED, NEW)
    with pytest.raises(kontiki.NotFoundError):
        client.receive(name, convert=Conversion(name, "2.0"))


def test_a_subscription_still_converts_after_a_failover(cluster, client, store, subject):
    with store.subscribe(convert=Conversion(subject, "2.0")) as subscription:
        cluster.kill(cluster.addresses.index(client.connection.node().address))
        store.append(kontiki.NewEvent("order-1", "Placed", OLD))
        assert json.loads(next(iter(subscription)).data) == CONVERTED


@dataclass
class Placed:
    payload: dict


@dataclass
class Order(cqrs.Aggregate):
    category = "order"
    events = (Placed,)
    source: str = ""

    def apply(self, event):
        self.source = event.payload["source"]


class Sources(cqrs.Projector):
    events = (Placed,)

    def project(self, event, stored, view):
        view.put(stored.stream, event.payload["source"])


def test_aggregates_and_projectors_use_only_converted_events(client, name, store, subject):
    store.append(kontiki.NewEvent("order-1", "Placed", OLD))
    known, unknown = Conversion(subject, "2.0"), Conversion(subject, "3.0")
    with pytest.raises(cqrs.UndecodableEventError, match=MISSING):
        cqrs.Repository(client, Order, store=store.name, convert=unknown).load("1")
    order = cqrs.Repository(client, Order, store=store.name, convert=known).load("1")
    assert order.source == "unknown"
    model = cqrs.ReadModel(client, name, store=store.name)
    with pytest.raises(cqrs.EventFailedError, match=MISSING):
        Sources(model, convert=unknown).catch_up()
    Sources(model, convert=known).catch_up()
    assert model.get("order-1", str) == "unknown"


@pytest.mark.parametrize("arguments", [(), ("orders",), ("", "2.0"), ("orders", 2)])
def test_an_incomplete_conversion_is_refused(arguments):
    with pytest.raises(kontiki.InvalidError):
        Conversion(*arguments)


@pytest.mark.parametrize("label", ["", "2.0"])
def test_a_value_that_was_validated_as_a_later_version_is_not_read_as_the_first(
    client, name, label
):
    registry, new = client.schemas(), b'{"payload":{"order_id":2,"source":"web"}}'
    registry.register(name, schema("order_id"))
    registry.alter_config(name, compatibility="NONE")
    client.create_queue(name, settings={"schema_subject": name})
    client.send(name, '{"payload":{"order_id":1}}')
    id = registry.register(name, schema("order_id", "source"), label=label).id
    client.send_batch(name, [new, b"\0" + id.to_bytes(4, "big") + new])
    add_source = [{"op": "add", "path": "/payload/source", "value": "unknown"}]
    registry.set_converter(name, "1.0", "2.0", add_source)
    convert = Conversion(name, "2.0")
    old, plain, framed = client.receive(name, max_messages=3, wait=30, convert=convert)
    assert b"unknown" in old.body and old.convert_error is None
    assert plain.body == new and "may have version 2" in plain.convert_error
    assert framed.body.endswith(new) and (framed.convert_error is None) == bool(label)
