import logging
import threading

import pytest
from cluster import wait_until
from harness import reserve_ports

import kontiki


@pytest.mark.parametrize("address", ["", [], "host", ":1", "h:0", "h:65536", "http://h:1", "a:1,"])
def test_a_malformed_address_is_refused(address):
    with pytest.raises(kontiki.InvalidError):
        kontiki.Client(address)


def test_topics_and_queues_are_created_described_and_deleted(client, name):
    for _ in range(2):
        client.create_topic(name, partitions=2, settings={"retention_ms": -1}, exist_ok=True)
        client.create_queue(f"{name}-q", settings={"fifo": True}, exist_ok=True)
    topic = client.describe_topic(name)
    assert (topic.settings["retention_ms"], len(topic.partitions)) == ("-1", 2)
    assert client.describe_queue(f"{name}-q").settings["fifo"] == "true"
    with pytest.raises(kontiki.ExistsError) as raised:
        client.create_topic(name)
    assert (raised.value.code, raised.value.is_retryable) == (220, False)
    client.delete_topic(name)
    client.delete_topic(name, missing_ok=True)
    client.delete_queue(f"{name}-q")
    with pytest.raises(kontiki.NotFoundError, match=name):
        client.describe_queue(f"{name}-q")


def test_an_invalid_request_is_not_retried(client, monkeypatch):
    attempts, attempt = [], client.connection.attempt
    monkeypatch.setattr(client.connection, "attempt", lambda *a: attempts.append(a) or attempt(*a))
    with pytest.raises(kontiki.InvalidError):
        client.create_topic("not a name", exist_ok=True)
    assert len(attempts) == 1


def test_an_unreachable_cluster_is_reported_as_without_effect():
    address = f"127.0.0.1:{reserve_ports()}"
    with kontiki.Client(address, security=kontiki.Security(), timeout=0.2) as client:
        with pytest.raises(kontiki.UnavailableError, match=address) as raised:
            client.send("jobs", "a")
    assert raised.value.is_retryable and not raised.value.outcome_unknown


def test_a_lost_response_is_retried_only_if_that_is_safe(client, name, lose_response):
    client.create_queue(name)
    lose_response("Queue/Send")
    with pytest.raises(kontiki.UnknownOutcomeError):
        client.send(name, "a")
    lose_response("Queue/Send")
    client.send(name, kontiki.OutgoingMessage("b", deduplication_id="b"))
    lose_response("Transactions/Commit")
    assert client.unit().send(name, "c").key(name).commit().duplicate
    lose_response("Queue/ReceiveAttempt")
    assert [m.body for m in client.receive(name, max_messages=9)] == [b"a", b"b", b"c"]


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_calls_continue_on_a_discovered_node(cluster, name, fault, caplog):
    caplog.set_level(logging.INFO, "kontiki")
    # Without the pings, the attempt on a paused node would outlast the test.
    with cluster.client(
        cluster.addresses[0], timeout=600, attempt_timeout=600, connect_timeout=1
    ) as client:
        client.create_queue(name)
        getattr(cluster, fault)(0)
        client.send(name, kontiki.OutgoingMessage("a", deduplication_id="a"))
        assert client.describe_queue(name).available == 1
    assert cluster.addresses[0] in caplog.text


def test_closing_the_client_ends_open_calls(client, name):
    client.create_queue(name)

    def close():
        wait_until(lambda: client.describe_queue(name).consumers)
        client.close()

    thread = threading.Thread(target=close)
    thread.start()
    for _ in range(2):
        with pytest.raises(kontiki.ClosedError):
            client.receive(name, wait=60)
    thread.join()
