"""The gRPC API as generated clients use it, with stock channels."""

import importlib
import json
import pkgutil
import queue
from pathlib import Path

import grpc
import pytest
from harness import HOST, reserve_ports

from kontiki import v1
from kontiki.v1 import (
    groups_pb2,
    groups_pb2_grpc,
    log_pb2,
    log_pb2_grpc,
    queue_pb2,
    queue_pb2_grpc,
    transactions_pb2,
    transactions_pb2_grpc,
)

PROTO = Path(__file__).parents[3] / "proto/kontiki/v1"
MODULES = [it.name for it in pkgutil.iter_modules(v1.__path__) if it.name.endswith("_pb2")]
FILES = [importlib.import_module(f"kontiki.v1.{it}").DESCRIPTOR for it in MODULES]
SERVICES = [service for file in FILES for service in file.services_by_name.values()]

WRITES_WITH_IDS = {
    "Events": "Append AppendBatch",
    "Log": "Produce",
    "Queue": "Send ReceiveAttempt",
    "Transactions": "Commit",
}
# Streams, and methods whose retry could take effect again, undo a later change, or fail because of
# the first attempt.
NEVER_RETRIED = {
    "Access": """CreateUser AlterUser AlterUserLimits SetUserOrigin DeleteUser CreateAccessKey
        DeleteAccessKey CreateRole DeleteRole AddRule DeleteRule""",
    "Backup": """BeginBackup KeepBackup ReadBackup EndBackup RecordBackup BeginRestore RestorePart
        FinishRestore ChangeGrace FollowBackup ReplaceRange CompleteBackup SwitchPrimary""",
    "Cluster": """AddNode RemoveNode KeepNode MoveShard TransferLeadership AddShards Rebalance
        MovePartition CancelPartitionMoves RebalancePartitions SetAutopilot RaiseFeatureLevel""",
    "Definitions": "ApplyDefinition",
    "Events": "CreateStore Subscribe AlterStream DeleteStream",
    "Exchanges": "CreateExchange DeleteExchange Bind Unbind Publish PublishStream",
    "Feeds": "CreateFeed SetFeedOwner SkipFeedRecord",
    "Groups": "Join ResetOffsets DeleteGroup",
    "Inspection": "DeleteMessages",
    "Log": "ProduceStream FetchStream InitProducer DeleteRecords SkipDamaged",
    "Mirrors": "SyncMirror AppendMirror CopyOffsets PromoteMirror",
    "PubSub": "Subscribe CreateSubscription DeleteSubscription",
    "Queue": """CreateQueue AlterQueue DeleteQueue PurgeQueue Redrive StartRedrive CancelRedrive
        SendStream Receive StreamingReceive""",
    "Requests": "Request Reply",
    "Schemas": "RegisterSchema DeleteSchemas AlterSchemaConfig SetConverter DeleteConverter",
    "Topics": "CreateTopic AlterTopic DeleteTopic AddPartitions",
    "Transactions": "Prepare",
}


def listed(table):
    return [f"kontiki.v1.{service}/{it}" for service in table for it in table[service].split()]


def retried(file):
    entries = json.loads((PROTO / file).read_text())["methodConfig"]
    assert all(entry["retryPolicy"]["maxAttempts"] == 5 for entry in entries)
    return [f"{it['service']}/{it['method']}" for entry in entries for it in entry["name"]]


def test_every_method_is_classified():
    safe, with_ids = retried("service_config.json"), retried("service_config_with_ids.json")
    assert sorted(with_ids) == sorted(safe + listed(WRITES_WITH_IDS))
    methods = [f"{service.full_name}/{it.name}" for service in SERVICES for it in service.methods]
    assert sorted(with_ids + listed(NEVER_RETRIED)) == sorted(methods)


@pytest.fixture
def channel(cluster):
    with grpc.insecure_channel(cluster.addresses[0]) as channel:
        yield channel


def commit(channel, *writes, **unit):
    request = transactions_pb2.CommitUnitRequest(unit={"writes": writes, **unit})
    return transactions_pb2_grpc.TransactionsStub(channel).Commit(request)


def produce(channel, *partitions, **options):
    request = log_pb2.ProduceRequest(partitions=partitions)
    return log_pb2_grpc.LogStub(channel).Produce(request, **options).results


def fetch(channel, topic, partition=0, offset=0):
    partitions = [{"topic": topic, "partition": partition, "offset": offset}]
    request = log_pb2.FetchRequest(partitions=partitions)
    return log_pb2_grpc.LogStub(channel).Fetch(request).partitions[0]


@pytest.mark.parametrize("file", ["service_config.json", "service_config_with_ids.json"])
def test_the_manuals_settings_reach_a_list_of_nodes(cluster, client, name, file):
    client.create_topic(name, partitions=1)
    options = {
        "grpc.service_config": (PROTO / file).read_text(),
        "grpc.default_authority": cluster.addresses[0],
        "grpc.keepalive_time_ms": 10_000,
        "grpc.keepalive_timeout_ms": 5_000,
        "grpc.http2.max_pings_without_data": 0,
    }
    # The first address has no node.
    target = "ipv4:" + ",".join([f"{HOST}:{reserve_ports()}", *cluster.addresses])
    with grpc.insecure_channel(target, list(options.items())) as channel:
        for _ in range(8):
            assert not fetch(channel, name).HasField("error")


def test_every_service_has_a_health_check(channel):
    check = channel.unary_unary("/grpc.health.v1.Health/Check")
    for name in (service.full_name.encode() for service in SERVICES):
        serving = check(bytes([10, len(name)]) + name, compression=grpc.Compression.Gzip)
        assert serving == bytes([8, 1]), name


def test_requests_may_use_gzip(channel, client, name):
    client.create_topic(name, partitions=1)
    entry = {"topic": name, "records": {"records": [{"value": b"x" * 100_000}]}}
    produce(channel, entry, compression=grpc.Compression.Gzip)
    requests = iter([log_pb2.ProduceRequest(partitions=[entry])] * 2)
    stream = log_pb2_grpc.LogStub(channel).ProduceStream(
        requests, compression=grpc.Compression.Gzip
    )
    assert len(list(stream)) == 2
    assert [it.value for it in fetch(channel, name).records] == [b"x" * 100_000] * 3


def test_a_node_partitions_by_key_as_kafka_does(channel, client, name):
    client.create_topic(name, partitions=12)
    records = [{"key": key} for key in (b"foobar", b"21", b"foobar")]
    by_key = {"topic": name, "records_by_key": {"records": records}}
    plain = {"topic": name, "partition": 5, "records": {"records": records}}

    def places(results):
        assert all(it.topic == name and it.offset_known for it in results)
        return [(it.partition, it.base_offset, list(it.record_indexes)) for it in results]

    assert places(produce(channel, by_key, plain)) == [(0, 0, [1]), (6, 0, [0, 2]), (5, 0, [])]
    requests = iter([log_pb2.ProduceRequest(partitions=[by_key])])
    [streamed] = log_pb2_grpc.LogStub(channel).ProduceStream(requests)
    assert places(streamed.results) == [(0, 1, [1]), (6, 2, [0, 2])]
    unit = {"produce": by_key}, {"produce": plain}
    first, second = commit(channel, *unit, key={"name": name}).results
    assert places(first.partitions) == [(0, 2, [1]), (6, 4, [0, 2])]
    assert second.base_offset == 3
    assert not commit(channel, *unit, key={"name": name}).results
    assert [it.key for it in fetch(channel, name, 6).records] == [b"foobar"] * 6
    [keyless] = produce(channel, {"topic": name, "records_by_key": {"records": [{}, {}]}})
    assert list(keyless.record_indexes) == [0, 1]
    for change, code in [
        ({"topic": "missing"}, grpc.StatusCode.NOT_FOUND),
        ({"partition": 1}, grpc.StatusCode.INVALID_ARGUMENT),
        ({"records_by_key": {}}, grpc.StatusCode.INVALID_ARGUMENT),
        ({"records_by_key": {"records": [{}], "producer": {}}}, grpc.StatusCode.INVALID_ARGUMENT),
    ]:
        with pytest.raises(grpc.RpcError) as raised:
            produce(channel, by_key | change)
        assert raised.value.code() == code


def test_too_many_batches_by_key_advise_fewer_records(channel, client, name):
    client.create_topic(name, partitions=12)
    # These keys have different partitions, so each entry becomes two batches.
    entry = {"topic": name, "records_by_key": {"records": [{"key": b"foobar"}, {"key": b"21"}]}}
    with pytest.raises(grpc.RpcError, match=r"is 1026, .* send at most 1,024 records"):
        produce(channel, *[entry] * 513)
    with pytest.raises(grpc.RpcError, match=r"is 4098, .* send at most 1,024 records"):
        commit(channel, *[{"produce": entry}] * 2049)


def test_an_old_sequence_differs_from_a_gap(channel, client, name):
    client.create_topic(name, partitions=1)
    producer = log_pb2_grpc.LogStub(channel).InitProducer(log_pb2.InitProducerRequest())

    def send(sequence):
        stamp = {"producer_id": producer.producer_id, "base_sequence": sequence}
        return produce(channel, {"topic": name, "records": {"records": [{}], "producer": stamp}})[0]

    assert not any(send(sequence).HasField("expected_sequence") for sequence in range(6))
    assert send(1).duplicate
    old, gap = send(0), send(7)
    assert [(it.error.code, it.expected_sequence) for it in (old, gap)] == [(106, 6)] * 2
    assert "its records are stored" in old.error.message
    assert "missing batches" in gap.error.message


def test_a_fetch_out_of_range_has_the_log_start(cluster, channel, client, name):
    client.create_topic(name, partitions=1)
    produce(channel, {"topic": name, "records": {"records": [{}] * 3}})
    request = log_pb2.DeleteRecordsRequest(targets=[{"topic": name, "before_offset": 2}])
    log_pb2_grpc.LogStub(channel).DeleteRecords(request)
    for address in cluster.addresses:
        with grpc.insecure_channel(address) as other:
            fetched = fetch(other, name)
            assert (fetched.error.code, fetched.log_start_offset) == (1012, 2)


def test_a_receive_ends_empty_before_its_deadline(cluster, client, name):
    client.create_queue(name)
    request = queue_pb2.ReceiveRequest(queue=name, wait_ms=60_000)
    channels = [grpc.insecure_channel(address) for address in cluster.addresses]
    polls = [queue_pb2_grpc.QueueStub(it).Receive.future(request, timeout=2) for it in channels]
    assert [len(poll.result().messages) for poll in polls] == [0, 0, 0]
    for channel in channels:
        channel.close()


def test_long_polls_do_not_block_their_channel(channel, client, name):
    client.create_queue(name)
    queues = queue_pb2_grpc.QueueStub(channel)
    request = queue_pb2.ReceiveRequest(queue=name, wait_ms=60_000)
    polls = [queues.Receive.future(request) for _ in range(300)]
    queues.Send(queue_pb2.SendRequest(queue=name, messages=[{}] * 300), timeout=30)
    assert sum(len(poll.result().messages) for poll in polls) == 300


def test_a_stream_continues_after_units_have_settled_its_messages(channel, client, name):
    queues, requests = queue_pb2_grpc.QueueStub(channel), queue.Queue()
    queues.CreateQueue(queue_pb2.CreateQueueRequest(queue=name, settings={"lease_ms": "3600000"}))
    for _ in range(11):
        queues.Send(queue_pb2.SendRequest(queue=name, messages=[{}] * 1_000))
    requests.put(queue_pb2.StreamingReceiveRequest(queue=name, credit=1_000))
    settled, stream = 0, queues.StreamingReceive(iter(requests.get, None), timeout=60)
    while settled < 11_000:
        messages = next(stream).messages
        settlements = [{"receipt": it.receipt, "acknowledge": {}} for it in messages]
        commit(channel, {"settle": {"queue": name, "settlements": settlements}})
        settled += len(messages)
        requests.put(queue_pb2.StreamingReceiveRequest(credit=len(messages)))
    requests.put(None)


def test_a_stream_that_withdraws_its_credit_leaves_the_messages_to_others(channel, name):
    queues, requests = queue_pb2_grpc.QueueStub(channel), queue.Queue()
    queues.CreateQueue(queue_pb2.CreateQueueRequest(queue=name, settings={"lease_ms": "3600000"}))
    bodies = [str(number).encode() for number in range(500)]
    queues.Send(queue_pb2.SendRequest(queue=name, messages=[{"body": it} for it in bodies]))
    requests.put(queue_pb2.StreamingReceiveRequest(queue=name, credit=400))
    requests.put(queue_pb2.StreamingReceiveRequest(withdraw_credit=1_000))
    got, stream = [], queues.StreamingReceive(iter(requests.get, None), timeout=60)
    while not (response := next(stream)).HasField("withdrawn_credit"):
        got += response.messages
    assert len(got) + response.withdrawn_credit == 400
    receive = queue_pb2.ReceiveRequest(queue=name, max_messages=500, wait_ms=20_000)
    while len(got) < len(bodies):
        messages = queues.Receive(receive).messages
        assert messages
        got += messages
    assert sorted((it.body, it.deliveries) for it in got) == [(it, 1) for it in sorted(bodies)]
    requests.put(None)
    assert not list(stream)


def test_the_first_message_of_a_join_can_commit_and_leave(channel, client, name):
    client.create_topic(name, partitions=1)
    produce(channel, {"topic": name, "records": {"records": [{}]}})
    groups, member = groups_pb2_grpc.GroupsStub(channel), {"group": name, "topics": [name]}
    requests = [queue.Queue(), queue.Queue()]
    requests[0].put(groups_pb2.JoinGroupRequest(member=member))
    first = groups.Join(iter(requests[0].get, None), timeout=30)
    mine = next(it.assignment for it in first if it.assignment.partitions)
    member |= {"member_id": mine.member_id, "epoch": mine.epoch, "owned": [{"topic": name}]}
    offsets = [{"topic": name, "offset": 1}]
    resume = groups_pb2.JoinGroupRequest(member=member, commit=offsets, commit_id=7, leave=True)
    requests[1].put(resume)
    *_, last = groups.Join(iter(requests[1].get, None), timeout=30)
    for pending in requests:
        pending.put(None)
    assert last.committed.commit_id == 7 and not last.committed.failures
    group = groups.DescribeGroup(groups_pb2.DescribeGroupRequest(group=name))
    assert not group.members and [it.offset for it in group.offsets] == [1]
