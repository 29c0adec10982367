"""Programs that exit or fork with open producers, consumers and subscriptions."""

import subprocess
import sys
import textwrap
from concurrent.futures import wait

import pytest

import kontiki
from kontiki.v1 import log_pb2

PRELUDE = """
import atexit, multiprocessing, sys
last = []
atexit.register(lambda: [function() for function in last])
import kontiki
client, name = kontiki.Client(sys.argv[1], security=kontiki.Security()), sys.argv[2]

def send(producer):
    for _ in range(100):
        producer.send(name, "x")

def in_child(function):
    child = multiprocessing.get_context("fork").Process(target=function, daemon=True)
    child.start()
    child.join(90)
    assert child.exitcode == 0, child.exitcode

def refused(*functions):
    for function in functions:
        try:
            function()
        except kontiki.ClosedError as error:
            assert "fork" in str(error)
        else:
            raise AssertionError(function)
"""


@pytest.fixture
def run(cluster, client, name):
    """Runs a program, and returns the number of stored records and its standard error."""
    client.create_topic(name, partitions=1)

    def run(code):
        program = PRELUDE + textwrap.dedent(code)
        command = [sys.executable, "-c", program, ",".join(cluster.addresses), name]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        request = log_pb2.ListOffsetsRequest(queries=[{"topic": name, "latest": True}])
        response = client.connection.call(
            "Log/ListOffsets", request, log_pb2.ListOffsetsResponse, idempotent=True
        )
        return response.results[0].offset, done.stderr

    return run


@pytest.mark.parametrize(
    "code",
    [
        "with client: send(client.producer())",
        "send(client.producer())",
        "producer = client.producer(); last.append(lambda: send(producer))",
        "in_child(lambda: send(client.producer()))",
    ],
)
def test_an_unclosed_producer_stores_its_records(run, code):
    assert run(code)[0] == 100


def test_a_record_that_fails_at_exit_is_reported(run):
    stored, errors = run("client.producer().send(name, bytes(3 << 20))")
    assert stored == 0 and "records" in errors


def test_closing_a_client_raises_a_failure_that_nobody_has_seen(client, name):
    client.create_topic(name)
    producer = client.producer()
    assert producer.send(name, bytes(3 << 20)).exception()
    wait([unseen := producer.send(name, bytes(3 << 20))])
    with pytest.raises(kontiki.KontikiError) as caught:
        client.close()
    assert caught.value is unseen.exception()


def test_closing_a_client_raises_for_buffered_records(cluster, client, name, monkeypatch):
    def unavailable(*_):
        raise kontiki.UnavailableError("no node responds")

    client.create_topic(name)
    assert client.producer().send(name, bytes(3 << 20)).exception()
    client.close()
    other = cluster.client()
    other.connection.partition_count(name)
    monkeypatch.setattr(other.connection, "attempt", unavailable)
    future = other.producer().send(name, "x")
    other.connection.timeout = 0.1
    with pytest.raises(kontiki.UnknownOutcomeError, match="1 records"):
        other.close()
    monkeypatch.undo()
    assert isinstance(future.exception(), kontiki.ClosedError)


def test_a_child_cannot_use_or_close_the_objects_of_its_parent(run):
    code = """
    producer, consumer = client.producer(), client.consumer(name, name, explicit_commit=True)
    subscription = client.events().subscribe(name)
    send(producer)

    def child():
        with client, producer, consumer, subscription:
            refused(lambda: send(producer), producer.flush)
            refused(consumer.poll, consumer.commit, subscription.poll)

    in_child(child)
    with client, producer, consumer, subscription:
        send(producer)
        assert consumer.poll()
        consumer.commit()
        client.events().append(kontiki.NewEvent(name, "Forked"))
        assert next(iter(subscription)).type == "Forked"
    """
    assert run(code)[0] == 200


def test_an_idle_client_connects_again_in_a_child(run):
    code = """
    client.describe_topic(name)
    in_child(lambda: send(client.producer()))
    send(client.producer())
    """
    assert run(code)[0] == 200


def test_sigterm_lets_the_work_in_progress_finish(run, client, name):
    client.create_queue(f"{name}-q")
    client.send(f"{name}-q", "job")
    code = """
    import os, signal
    send(client.producer())
    terminate = lambda *_: os.kill(os.getpid(), signal.SIGTERM)
    worker, events = client.worker(f"{name}-q", terminate), client.events().subscribe(name)
    with kontiki.stop_on_signal(worker), kontiki.stop_on_signal(events):
        in_child(lambda: sys.exit(signal.getsignal(signal.SIGTERM) != signal.SIG_DFL))
        worker.run()
        assert list(events) == [] and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    consumer = client.consumer(name, name, explicit_commit=True)
    with consumer, kontiki.stop_on_signal(consumer):
        for record in consumer:
            if record.offset == 99:
                terminate()
        consumer.commit()
    """
    run(code)
    assert client.describe_processing(f"{name}-q").processed == 1
    assert client.committed_offsets(name, name) == {0: 100}


def test_a_background_worker_leaves_no_lease_at_exit(run, client, name):
    queue = f"{name}-q"
    client.create_queue(queue, settings={"lease_ms": 600_000})
    client.send_batch(queue, ["job"] * 1000)
    code = """
    import threading
    started = threading.Event()
    worker = client.worker(f"{name}-q", lambda _: started.set(), concurrency=8)
    threading.Thread(target=worker.run, daemon=True).start()
    started.wait()
    """
    run(code)
    assert client.describe_queue(queue).leased == 0
