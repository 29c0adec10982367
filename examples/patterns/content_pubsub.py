"""Each subscriber gets only the records that match its filter. The nodes evaluate the filters.

Output:
    large got order 123
    urgent got order 124
"""

import json

import kontiki

TOPIC = "patterns.sales.eu"
FILTERS = {"large": "body.amount > 100", "urgent": 'body.priority == "urgent"'}

with kontiki.Client() as client:
    client.create_topic(TOPIC, exist_ok=True)
    for subscriber, condition in FILTERS.items():
        queue = f"patterns.{subscriber}"
        client.create_queue(queue, exist_ok=True)
        client.create_feed(queue, "patterns.sales.*", queue, cel=condition, exist_ok=True)

    with client.producer() as producer:
        producer.send(TOPIC, json.dumps({"id": 123, "amount": 150, "priority": "normal"}))
        producer.send(TOPIC, json.dumps({"id": 124, "amount": 50, "priority": "urgent"}))

    for subscriber in FILTERS:
        for message in client.receive(f"patterns.{subscriber}", max_messages=10, wait=30):
            print(subscriber, "got order", json.loads(message.body)["id"])
            client.acknowledge(message)
