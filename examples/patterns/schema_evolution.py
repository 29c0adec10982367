"""A consumer reads old messages in a newer version, which adds a required field.

Output:
    as 3.0: No converter found from 1.0 to 3.0
    as 2.0: {"payload":{"order_id":123,"source":"unknown"},"version":"2.0"}
"""

import json

import kontiki

QUEUE = SUBJECT = "patterns.versioned"


def schema(*required: str) -> kontiki.Schema:
    types = {"order_id": "integer", "source": "string"}
    fields = {field: {"type": types[field]} for field in required}
    payload = {"type": "object", "required": required, "properties": fields}
    envelope = {"type": "object", "required": ["payload"], "properties": {"payload": payload}}
    return kontiki.Schema("json", json.dumps(envelope))


with kontiki.Client() as client:
    registry = client.schemas()
    registry.register(SUBJECT, schema("order_id"), label="1.0")
    # The default level, BACKWARD, refuses a new required field. The converter supplies it.
    registry.alter_config(SUBJECT, compatibility="NONE")
    registry.register(SUBJECT, schema("order_id", "source"), label="2.0")
    add_source = [{"op": "add", "path": "/payload/source", "value": "unknown"}]
    registry.set_converter(SUBJECT, "1.0", "2.0", add_source)

    client.create_queue(QUEUE, settings={"schema_subject": SUBJECT}, exist_ok=True)
    for version in ("3.0", "2.0"):
        client.send(QUEUE, json.dumps({"version": "1.0", "payload": {"order_id": 123}}))
        [message] = client.receive(QUEUE, wait=30, convert=kontiki.Conversion(SUBJECT, version))
        print(f"as {version}:", message.convert_error or message.body.decode())
        client.acknowledge(message)
