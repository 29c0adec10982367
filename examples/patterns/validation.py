"""All messages share an envelope, and the queue refuses those that do not match its schema.

Output:
    refused, naming the field: True
    received OrderCreated {'order_id': 123}
"""

import json
import uuid
from datetime import datetime, timezone

import kontiki

QUEUE, SUBJECT = "patterns.validated", "patterns.envelope"
ENVELOPE = {
    "type": "object",
    "required": ["message_id", "event_type", "timestamp", "version", "payload"],
    "properties": {"event_type": {"type": "string"}, "payload": {"type": "object"}},
}


def envelope(event_type: str, payload: object) -> str:
    now = datetime.now(timezone.utc).isoformat()
    fields = {"message_id": str(uuid.uuid4()), "timestamp": now, "version": "1.0"}
    return json.dumps({**fields, "event_type": event_type, "payload": payload})


with kontiki.Client() as client:
    client.schemas().register(SUBJECT, kontiki.Schema("json", json.dumps(ENVELOPE)))
    client.create_queue(QUEUE, settings={"schema_subject": SUBJECT}, exist_ok=True)

    try:
        client.send(QUEUE, envelope("OrderCreated", "not an object"))
    except kontiki.SchemaViolationError as error:
        print("refused, naming the field:", "/payload" in str(error))
    client.send(QUEUE, envelope("OrderCreated", {"order_id": 123}))

    [message] = client.receive(QUEUE, wait=30)
    event = json.loads(message.body)
    print("received", event["event_type"], event["payload"])
    client.acknowledge(message)
