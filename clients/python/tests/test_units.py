import pytest

import kontiki


def bodies(client, queue):
    return [message.body for message in client.receive(queue, max_messages=100)]


@pytest.fixture
def queue(client, name):
    client.create_queue(f"{name}-q")
    return f"{name}-q"


def test_a_unit_reports_its_results_in_the_order_of_the_calls(client, name, queue):
    client.create_topic(name, partitions=2)
    unit = client.unit()
    for partition in (0, 1, 0):
        unit.produce(name, "v", partition=partition).send(queue, f"m{partition}")
    outcome = unit.publish("", queue, "published").commit()
    assert [(r.partition, r.offset) for r in outcome.records] == [(0, 0), (1, 0), (0, 1)]
    received = client.receive(queue, max_messages=10)
    assert [m.body for m in received] == [b"m0", b"m1", b"m0", b"published"]
    assert outcome.message_ids == tuple(m.id for m in received[:3])


def test_a_large_unit_is_split_into_writes_that_the_node_accepts(client, name, queue):
    client.create_topic(name)
    unit = client.unit()
    for _ in range(1500):
        unit.produce(name, b"x" * 1000).send(queue, "m")
    outcome = unit.commit()
    assert [record.offset for record in outcome.records] == list(range(1500))
    assert len(set(outcome.message_ids)) == client.describe_queue(queue).available == 1500


def test_a_key_makes_a_repeat_write_nothing(client, name, queue):
    assert client.describe_key(name) is None
    first = client.unit().send(queue, "a").key(name, result="one").commit()
    second = client.unit().send(queue, "b").key(name, result="two").commit()
    assert (first.duplicate, second.duplicate, second.result) == (False, True, b"one")
    assert client.describe_key(name).transaction_id == first.transaction_id
    with pytest.raises(kontiki.ConflictError):
        client.unit().send(queue, "c").key(name, fingerprint=b"other").commit()
    assert bodies(client, queue) == [b"a"]


def test_an_ended_lease_fails_the_whole_unit(client, queue):
    client.send_batch(queue, ["acknowledged", "released", "rejected"])
    one, two, three = client.receive(queue, max_messages=3)
    client.unit().acknowledge(one).release(two).reject(three, "bad").commit()
    with pytest.raises(kontiki.LeaseEndedError):
        client.unit().send(queue, "output").acknowledge(one).commit()
    assert bodies(client, queue) == [b"released"]


def test_an_offset_is_committed_only_if_it_is_as_expected(client, name):
    client.create_topic(name, partitions=2)
    client.unit().commit_offset(name, name, 0, 0, expected=None).commit()
    for wrong in (None, 3):
        with pytest.raises(kontiki.OffsetChangedError):
            client.unit().commit_offset(name, name, 0, 9, expected=wrong).commit()
    client.unit().commit_offset(name, name, 0, 5, expected=0).commit()
    client.unit().commit_offset(name, name, 0, 7, expected="any").commit()
    assert client.committed_offsets(name, name) == {0: 7, 1: None}


@pytest.mark.parametrize("commit", [True, False])
def test_a_prepared_unit_waits_for_its_decision(client, name, queue, commit):
    with pytest.raises(kontiki.InvalidError, match="idempotency key"):
        client.unit().send(queue, "a").prepare()
    prepared = client.unit().send(queue, "a").key(name).prepare()
    assert [t.state for t in client.list_transactions(name)] == ["prepared"]
    assert bodies(client, queue) == []
    client.decide(prepared.transaction_id, commit=commit)
    assert bodies(client, queue) == [b"a"] * commit
