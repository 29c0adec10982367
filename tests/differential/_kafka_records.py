"""Scenarios that write and read records, with and without transactions."""

from _kafka_conditions import DAY_MS, NOW_MS
from _kafka_run import scenario, side, slow_scenario, until
from _kafka_wire import CONTROL, TRANSACTIONAL

CONFIGS = [
    ("cleanup.policy", "compact"),
    ("cleanup.policy", "compact,delete"),
    ("message.timestamp.type", "LogAppendTime"),
    ("message.timestamp.before.max.ms", str(DAY_MS)),
    ("max.message.bytes", "2000"),
    ("compression.type", "gzip"),
]


def batch(run, is_plain=False, **header):
    def record():
        timestamp = NOW_MS + run.random.randrange(5)
        if is_plain:
            return timestamp, b"key", b"value", ()
        if run.random.random() < 0.1:
            timestamp = run.pick(-1, 0, NOW_MS - 2 * DAY_MS, NOW_MS + DAY_MS)
        value = run.usually(b"value", None, b"", bytes(3_000))
        headers = run.usually((), (("a", b"1"), ("a", None)), (("", b""),))
        return timestamp, run.usually(b"key", None, b""), value, headers

    records = [record() for _ in range(run.pick(1, 2, 3))]
    header = {"LeaderEpoch": run.pick(-1, 0), "Gzip": run.pick(0, 0, 1)} | header
    return header | {"Records": records}


def produce(run, name, batches, version=None, **request):
    """Returns the error code for each partition of `batches`."""
    data = [{"Index": index, "Records": it} for index, it in batches.items()]
    topics = [run.topic(name) | {"PartitionData": data}]
    request = {"Acks": -1, "TimeoutMs": 30_000} | request
    response = run.call("Produce", version, TopicData=topics, **request)
    topics = side(response, 0).get("Responses", [])
    results = [it for topic in topics if batches for it in topic["PartitionResponses"]]
    return {it["Index"]: it["ErrorCode"] for it in results}


def produce_plain(run, _producer):
    def batches():
        if run.usually(True, False):
            return [batch(run)]
        unset = {"ProducerEpoch": 0, "BaseSequence": 0}
        header = run.pick(
            *(unset, {"MaxTimestamp": -1}, {"MaxTimestamp": 0}, {"BaseOffset": 5}),
            *({"Crc": 0}, {"Flags": CONTROL}, {"LastOffsetDelta": 7}, {"Count": 0}),
        )
        # Kafka never responds to null records.
        sent = batch(run, is_plain=True, **header)
        return run.pick([sent], [sent], [sent], [], [sent, sent])

    data = {index: batches() for index in run.partitions()}
    acks = run.usually(run.pick(1, -1), 0, 0, 2)
    # With acks=-1, Kafka can report a timeout of 0 as expired after it has appended.
    timeout = run.pick(30_000, 0, -1) if acks != -1 else 30_000
    name = run.usually(None, "")
    produce(run, run.topic_name(), data, Acks=acks, TimeoutMs=timeout, TransactionalId=name)


def produce_idempotent(run, producer):
    name, index = run.pick(*run.topics), run.pick(0, 1)
    expected, previous = producer.get((name, index), (0, None))
    sent = batch(run, ProducerId=producer["ProducerId"])
    sent["ProducerEpoch"] = run.usually(0, 1)
    sent["BaseSequence"] = run.usually(expected, 0, -1, expected + 1)
    sent = run.usually(sent, previous or sent)
    if produce(run, name, {index: [sent]}) == {index: 0}:
        producer[name, index] = sent["BaseSequence"] + len(sent["Records"]), sent


def leader_epoch(run):
    return run.usually(run.pick(-1, 0, run.servers.leader_epoch), 1_000)


def topics_with(run, partition):
    names = run.usually([run.topic_name()], [])
    return [
        run.topic(name) | {"Partitions": [partition(it) for it in run.partitions()]}
        for name in names
    ]


def fetch(run, _producer=None):
    def partition(index):
        return {
            "Partition": index,
            "CurrentLeaderEpoch": leader_epoch(run),
            "FetchOffset": run.usually(run.pick(0, 0, 1, 2), -1, -2, 1_000),
            "LastFetchedEpoch": run.usually(-1, 0),
            "LogStartOffset": run.pick(-1, 0),
            "PartitionMaxBytes": run.usually(1 << 20, 0, 1),
        }

    run.call(
        "Fetch",
        MaxWaitMs=run.pick(0, 1, -1),
        MinBytes=run.pick(0, 1, -1),
        MaxBytes=run.usually(1 << 24, 0, 1),
        IsolationLevel=run.pick(0, 1),
        SessionId=run.pick(0, 0, -1, 77),
        SessionEpoch=run.usually(run.pick(-1, 0), 1),
        Topics=topics_with(run, partition),
        RackId=run.pick("", "rack"),
    )


def list_offsets(run, _producer=None):
    def partition(index):
        times = -1, -1, -2, -3, -4, -5, -6, 0, NOW_MS + 2, NOW_MS + 9 * DAY_MS
        fields = {"PartitionIndex": index, "Timestamp": run.pick(*times)}
        return fields | {"CurrentLeaderEpoch": leader_epoch(run)}

    run.call(
        "ListOffsets",
        ReplicaId=run.usually(-1, 0),
        IsolationLevel=run.pick(0, 1),
        Topics=topics_with(run, partition),
        TimeoutMs=run.pick(0, 30_000),
    )


def epoch_end(run, _producer):
    def partition(index):
        fields = {"Partition": index, "LeaderEpoch": leader_epoch(run)}
        return fields | {"CurrentLeaderEpoch": leader_epoch(run)}

    topics = topics_with(run, partition)
    run.call("OffsetForLeaderEpoch", ReplicaId=run.pick(-1, -2, 0), Topics=topics)


def delete_records(run, _producer):
    def partition(index):
        return {"PartitionIndex": index, "Offset": run.pick(0, 1, 2, -1, -2, 1_000)}

    run.call("DeleteRecords", Topics=topics_with(run, partition), TimeoutMs=30_000)


def describe_producers(run, _producer=None):
    topic = {"Name": run.topic_name(), "PartitionIndexes": run.partitions()}
    run.call("DescribeProducers", Topics=[topic])


@scenario
def records(run):
    run.create_topic("a", 2, dict(run.some(*CONFIGS)).items())
    # Some clients send zeros for the fields that only a transaction needs.
    identity = run.pick(-1, 0)
    producer = run.call(
        "InitProducerId",
        TransactionalId=None,
        TransactionTimeoutMs=run.pick(-1, 0, 2**31 - 1),
        ProducerId=identity,
        ProducerEpoch=identity,
    )
    steps = [produce_plain, produce_idempotent, fetch, list_offsets] * 3
    steps += [epoch_end, delete_records, describe_producers]
    for step in [produce_plain] * 2 + run.random.choices(steps, k=24):
        step(run, producer)


class FetchSession:
    """A consumer whose fetches name only what has changed (KIP-227)."""

    def __init__(self, run):
        self.run, self.version = run, run.version("Fetch", 7)
        self.topic, self.id, self.epoch = run.create_topic("a", 3), 0, 0

    def topics(self, indexes):
        run = self.run
        partitions = [
            {"Partition": it, "FetchOffset": run.usually(run.pick(0, 1), 1_000)}
            | {"PartitionMaxBytes": 1 << 20}
            for it in indexes
        ]
        return [run.topic(self.topic) | {"Partitions": partitions}] if indexes else []

    def send(self, version=None, **changes):
        request = {"SessionId": self.id, "SessionEpoch": self.epoch} | changes
        response = self.run.call("Fetch", version or self.version, **request)
        if response["ErrorCode"] == 0:
            self.id = response["SessionId"]
            self.epoch = request["SessionEpoch"] + 1 if self.id else 0

    def open(self):
        self.send(SessionEpoch=0, Topics=self.topics(self.run.usually([0, 1], [0, 9], [])))

    def poll(self, **request):
        self.send(**request) if self.id else self.open()

    def change(self):
        self.poll(Topics=self.topics(self.run.some(0, 1, 2)))

    def forget(self):
        forgotten = self.run.topic(self.topic) | {"Partitions": self.run.some(0, 1, 2, 9)}
        self.poll(ForgottenTopicsData=[forgotten])

    def write(self):
        run = self.run
        produce(run, self.topic, {run.pick(0, 1, 2): [batch(run, is_plain=True)]}, 12)
        self.poll()

    def send_invalid(self):
        # Versions from 13 on name topics by id, and a session cannot mix the two kinds.
        other = {"version": 12 if self.version >= 13 else 13}
        epochs = [{"SessionEpoch": it} for it in (self.epoch + 1, max(self.epoch - 1, 1), -2)]
        self.poll(**self.run.pick(*epochs, {"SessionId": 77}, {"SessionId": 0}, other))

    def close(self):
        closed = {"SessionId": self.id, "SessionEpoch": self.epoch or 1}
        self.send(SessionEpoch=-1, Topics=self.topics(self.run.pick([], [0])))
        self.send(**closed)


@slow_scenario
def fetch_session(run):
    it = FetchSession(run)
    it.open()
    steps = [it.poll, it.change, it.write] * 2 + [it.forget, it.send_invalid] * 2
    for step in run.random.choices([*steps, it.open, it.close], k=30):
        step()


class Producer:
    """A transactional producer that uses one of the two versions of the protocol."""

    def __init__(self, run):
        self.run, self.name, self.is_v2 = run, run.prefix + "id", run.pick(False, True)
        self.topic, self.group = run.create_topic("a", 2), run.prefix + "group"
        self.identities, self.sequences = [], {}

    def version(self, api, first_of_v2):
        limits = (first_of_v2, 99) if self.is_v2 else (0, first_of_v2 - 1)
        return self.run.version(api, *limits)

    def identity(self):
        run, unset = self.run, {"ProducerId": -1, "ProducerEpoch": -1}
        producer = run.usually(self.identities[-1], self.identities[-2:][0], unset)
        name = run.usually(self.name, self.name, self.name + "-missing", "")
        return producer | {"TransactionalId": name}

    def adopt(self, response):
        """Takes the identity in a response, and waits until a transaction has ended."""
        if response["ErrorCode"] == 0 and "ProducerId" in response:
            self.identities.append({it: response[it] for it in ("ProducerId", "ProducerEpoch")})
        until(lambda: "Prepare" not in self.state(0) + self.state(1), "the markers")

    def state(self, server=0):
        connection = self.run.client("main")[server]
        found = connection.call("DescribeTransactions", 0, TransactionalIds=[self.name])
        return found["TransactionStates"][0]["TransactionState"]

    def init(self):
        run, request = self.run, {"TransactionalId": self.name}
        request["TransactionTimeoutMs"] = 600_000
        if self.identities:
            # Kafka lets even a fenced producer abort an open transaction.
            named = self.identities[-1] if self.state() == "Ongoing" else self.identity()
            request |= run.pick({}, named, {"ProducerEpoch": 0})
            request["TransactionTimeoutMs"] = run.usually(600_000, 0, -1, 2**31 - 1)
        self.adopt(run.call("InitProducerId", **request))

    def add_partitions(self, partitions=None, identity=None):
        run, identity = self.run, identity or self.identity()
        topic = {"Name": self.topic if partitions else run.topic_name()}
        identity = identity | {"Topics": [topic]}
        topic["Partitions"] = partitions or run.partitions()
        request = {"V3AndBelow" + name: value for name, value in identity.items()}
        version = run.version("AddPartitionsToTxn", last=99 if not partitions else 3)
        identity["VerifyOnly"] = True
        run.call("AddPartitionsToTxn", version, Transactions=[identity], **request)

    def produce(self):
        run, identity, index = self.run, self.identity(), self.run.pick(0, 1)
        if identity["ProducerId"] == -1:
            # Kafka does not check such a batch, and no client sends one.
            return
        if not self.is_v2 and run.usually(True, False):
            self.add_partitions([index], identity)
        name, key = identity.pop("TransactionalId"), (*identity.values(), index)
        sequence = self.sequences.get(key, 0)
        sent = {"Gzip": 0, "Flags": TRANSACTIONAL, "BaseSequence": sequence} | identity
        sent["Records"] = [(NOW_MS + sequence, b"key", b"value", ())]
        version = self.version("Produce", 12)
        codes = produce(run, self.topic, {index: [sent]}, version, TransactionalId=name)
        self.sequences[key] = sequence + (codes == {index: 0})

    def commit_offsets(self):
        run, request = self.run, self.identity() | {"GroupId": self.group}
        if not self.is_v2 and run.usually(True, False):
            run.call("AddOffsetsToTxn", **request)
        response = run.call(
            "TxnOffsetCommit",
            self.version("TxnOffsetCommit", 5),
            GenerationIdOrMemberEpoch=run.usually(-1, 0),
            MemberId=run.usually("", "unknown"),
            GroupInstanceId=run.usually(None, ""),
            Topics=offsets(run),
            **request,
        )
        topics = [it for it in side(response, 0)["Topics"] if isinstance(it, dict)]
        if all(it["ErrorCode"] for topic in topics for it in topic["Partitions"]):
            # Clients abort after a refusal, which may have begun the transaction.
            self.end(Committed=False, TransactionalId=self.name, **self.identities[-1])

    def end(self, **request):
        run, version = self.run, self.version("EndTxn", 5)
        request = request or self.identity() | {"Committed": run.pick(True, True, False)}
        self.adopt(run.call("EndTxn", version, **request))

    def inspect(self):
        run = self.run
        names = run.some(self.name, self.name + "-missing", "")
        run.call("DescribeTransactions", TransactionalIds=names)
        run.call(
            "ListTransactions",
            StateFilters=run.pick([], run.some("Ongoing", "Empty", "CompleteAbort", "")),
            ProducerIdFilters=run.usually([], [self.identities[-1]["ProducerId"]], [-1]),
            DurationFilter=run.usually(-1, DAY_MS),
            TransactionalIdPattern=run.usually(self.name[:-1] + ".", None, "", "("),
        )

    def read(self):
        run = self.run
        run.pick(fetch, fetch, list_offsets, describe_producers)(run)
        fetch_offsets(run, self.group)


def offsets(run):
    def partition(index):
        return {
            "PartitionIndex": index,
            "CommittedOffset": run.usually(run.random.randrange(9), 0, -1),
            "CommittedLeaderEpoch": run.pick(-1, 0),
            "CommittedMetadata": run.usually(run.pick(None, "", "text"), "x" * 5_000),
        }

    return topics_with(run, partition)


def fetch_offsets(run, group, **member):
    version = run.version("OffsetFetch")
    topics = [{"Name": run.topic_name(), "PartitionIndexes": run.partitions()}]
    request = {"GroupId": group, "Topics": run.pick(topics, topics, None, [])}
    stable, groups = run.pick(False, True), [request | member]
    run.call("OffsetFetch", version, Groups=groups, RequireStable=stable, **request)


@scenario
def transactions(run):
    it = Producer(run)
    it.init()
    steps = [it.produce, it.produce, it.commit_offsets, it.end, it.read] * 2
    steps += [it.init, it.inspect] + ([] if it.is_v2 else [it.add_partitions])
    for step in run.random.choices(steps, k=18):
        step()
