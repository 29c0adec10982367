import time

import pytest
from cluster import wait_until

import kontiki

TRACKED = {"track_ms": 3_600_000}


def test_a_message_is_followed_through_dead_lettering_and_redrive(cluster, client, name):
    dead = f"{name}-dead"
    client.create_queue(dead, settings=TRACKED)
    client.create_queue(name, settings={**TRACKED, "attempts_max": 2, "dead_letter": dead})
    sent = client.send(name, kontiki.OutgoingMessage("a", headers={"message-id": f"{name}-7"}))
    for consumer in ("ann", "bob"):
        [message] = client.receive(name, wait=30, consumer=consumer)
        client.release(message, error=f"{consumer} timed out", error_class="Timeout")
    wait_until(lambda: client.describe_queue(dead).available == 1)
    cluster.cli("queue", "redrive", dead)
    [message] = client.receive(name, wait=30)
    client.acknowledge(message)

    # A message stays in its queue until that has learned that the next one stored it.
    wait_until(lambda: [m.state for m in client.where(sent).messages] == ["removed"] * 3)
    report = client.where(f"{name}-7")
    assert report.records == () and report.warnings == ()
    assert [(m.queue, [step.kind for step in m.steps]) for m in report.messages] == [
        (name, ["stored", "delivered", "failed", "delivered", "failed", "dead_lettered"]),
        (dead, ["stored", "redriven"]),
        (name, ["stored", "delivered", "acknowledged"]),
    ]
    first, second, third = report.messages
    assert (first.id, third.id, first.tracked, first.steps_omitted) == (sent, message.id, True, 0)
    consumers = [step.consumer for step in first.steps if step.kind == "delivered"]
    assert consumers == ["ann (grpc)", "bob (grpc)"]
    assert (first.steps[2].reason, first.steps[2].error) == ("Timeout", "ann timed out")
    assert (first.steps[-1].reason, first.steps[-1].other_queue) == ("delivery_limit", dead)
    assert [step.other_queue for step in second.steps] == [name, name]
    assert first.steps[0].time.tzinfo and first.steps[0].time < first.steps[-1].time
    for id in (sent, message.id):
        assert [m.id for m in client.where(id).messages] == [m.id for m in report.messages]


def test_an_untracked_message_has_a_state_and_a_warning(client, name):
    client.create_queue(name)
    report = client.where(client.send(name, kontiki.OutgoingMessage("a", delay=3600)))
    assert [(m.queue, m.state, m.tracked) for m in report.messages] == [(name, "scheduled", False)]
    assert "track_ms" in " ".join(report.warnings)
    assert client.where(f"{name}-unknown").messages == ()


def test_records_and_events_are_found_with_their_readers(client, name, store):
    client.create_topic(name)
    [position] = client.unit().produce(name, "a", headers={"message-id": name}).commit().records
    client.unit().commit_offset(name, name, 0, 1, expected=None).commit()
    for report in (client.where(position), client.where(name, topic=name)):
        [record] = report.records
        assert (record.topic, record.partition, record.offset, record.stored) == (name, 0, 0, True)
        assert record.readers == (kontiki.RecordReader("group", name, 1),)
    event = kontiki.NewEvent("order-1", "Placed")
    store.append(event)
    [record] = client.where(event.id, topic=store.name, stream="order-1").records
    assert (record.topic, record.stream) == (store.name, "order-1")


def test_a_queue_reports_its_processing(client, name):
    client.create_queue(name)
    assert client.describe_processing(name) == kontiki.ProcessingInfo(0, 0, 0, 0, 0)
    client.send_batch(name, ["a", "b", "c", "d"])
    started = time.monotonic()
    *good, bad = client.receive(name, max_messages=4, wait=30)
    time.sleep(0.1)
    for message in good:
        client.acknowledge(message)
    client.reject(bad)
    info = client.describe_processing(name)
    assert (info.sent, info.processed, info.failed, info.success_rate) == (4, 3, 1, 0.75)
    assert 0.05 < info.average_processing_time < time.monotonic() - started + 1
    with pytest.raises(kontiki.NotFoundError):
        client.describe_processing(f"{name}-unknown")


def test_workers_with_one_name_have_different_consumer_ids(client, name):
    client.create_queue(name, settings=TRACKED)
    longest, consumers = "é" * 32, set()
    for _ in range(2):
        sent = client.send(name, "a")
        with client.worker(name, lambda _: None, name=longest):
            wait_until(lambda it=sent: client.where(it).messages[0].state == "removed")
        steps = client.where(sent).messages[0].steps
        consumers |= {step.consumer for step in steps if step.kind == "delivered"}
    assert [it.partition("-")[0] for it in consumers] == [longest] * 2
    for create in (client.worker, client.serve):
        with pytest.raises(kontiki.InvalidError, match="name has 65 bytes, expected 1 to 64"):
            create(name, lambda _: "", name=longest + "x")
