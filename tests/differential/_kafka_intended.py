"""The intended differences between Kafka's and Kontiki's responses."""

from _kafka_conditions import (
    ABSENT,
    DAY_MS,
    Intended,
    always,
    has_records_from,
    is_internal,
    is_server_time,
    names_problem,
    only_kafka,
    only_kontiki,
    values,
)
from _kafka_wire import NO_ID

# Each server issues its own ids. The values name the kind of id.
ISSUED = {"TopicId": "TopicId", "ProducerId": "ProducerId", "ClusterId": "ClusterId"}
ISSUED |= {"MemberId": "MemberId", "Leader": "MemberId"}
# Advertised versions that cannot be compared.
NOT_SENT = {
    # Both advertise these so that old clients keep compressing, and refuse them.
    # Kafka closes the connection; Kontiki responds with UNSUPPORTED_VERSION.
    *(("Produce", version) for version in (0, 1, 2)),
    # Kafka 4 has removed this version, and its schema. Old clients still send it.
    ("CreateTopics", 1),
}
MISSING_APIS = {
    # WriteTxnMarkers and AlterReplicaLogDirs.
    *(27, 34),
    # Delegation tokens.
    *range(38, 42),
    # Changes of KRaft's brokers and controllers.
    *(64, 80, 81, 94),
    # The state of share groups, which only Kafka's brokers send to each other.
    *range(83, 88),
    # Streams groups.
    *(88, 89, 93),
}
MISSING_FEATURES = {
    f"{it}.version"
    for it in (
        "kraft",
        "group",
        "streams",
        "eligible.leader.replicas",
    )
}

# Values that depend on the server, its clock or its history.
OWN_VALUES = [
    Intended(
        "Kontiki words its own texts",
        "(Acknowledge)?ErrorMessage|BatchIndexErrorMessage|Documentation",
        always,
    ),
    Intended(
        "Each server has its own address and disk",
        "Port|LogDir|TotalBytes|UsableBytes|Nodes.Listeners",
        always,
    ),
    Intended(
        "Each server reads its own clock",
        r"LogAppendTimeMs|\w*Timestamp|TransactionStartTimeMs",
        lambda d: is_server_time(d.kafka) and is_server_time(d.kontiki),
    ),
    Intended(
        "Each server numbers its own fetch sessions",
        "Fetch.SessionId",
        lambda d: d.kafka > 0 < d.kontiki,
    ),
    Intended(
        "Kafka closes a fetch session that has no partitions. Clients follow either way",
        "Fetch.SessionId",
        lambda d: d.kafka == 0 < d.request["SessionEpoch"] and not d.field("Responses"),
        diverges=True,
    ),
    Intended(
        "A leader epoch is a Raft term, which starts at 1",
        "LeaderEpoch",
        lambda d: d.kafka == 0 < d.kontiki,
    ),
    Intended(
        "Kafka starts the epochs of a consumer group at 2",
        "MemberEpoch|GroupEpoch|AssignmentEpoch",
        lambda d: d.kafka > 0 < d.kontiki,
    ),
    Intended(
        "Kafka raises the epoch twice when it fences an open transaction",
        "ProducerEpoch",
        lambda d: d.kafka > d.kontiki >= 0 and d.scenario == "transactions",
    ),
    Intended(
        "Kafka reads one segment file, and ends one that starts in 1970 at once",
        "Fetch.Responses.Partitions.Records",
        lambda d: (
            only_kontiki(d)
            and (batches := d.field("Records"))
            and all(it["MaxTimestamp"] < DAY_MS for it in batches)
            and d.kontiki["BaseOffset"] > batches[-1]["BaseOffset"]
            and batches[0]["MaxTimestamp"] >= 0
        ),
    ),
    Intended(
        "Nodes with few groups ask for faster heartbeats, to rebalance sooner",
        "HeartbeatIntervalMs",
        lambda d: 0 < d.kontiki < d.kafka,
    ),
    Intended(
        "The metadata logs have different entries",
        r"DescribeQuorum.*\.(HighWatermark|LogEndOffset)|FinalizedFeaturesEpoch",
        lambda d: d.kafka > 0 < d.kontiki,
    ),
]

# Features that only one server has.
FEATURES = [
    Intended(
        "The manual excludes these APIs",
        "ApiKeys",
        lambda d: only_kafka(d).get("ApiKey") in MISSING_APIS,
    ),
    Intended(
        "These APIs have gained a version since Kafka 4.1, which Kontiki implements",
        "ApiKeys.MaxVersion",
        lambda d: d.field("ApiKey") in (8, 9, 18, 28, 35, 42) and d.kafka == d.kontiki + 1,
    ),
    Intended(
        "Only the versions of the metadata, transactions and share groups are reported",
        "SupportedFeatures|FinalizedFeatures",
        lambda d: only_kafka(d).get("Name") in MISSING_FEATURES,
    ),
    Intended(
        "The metadata has the fixed version of Kafka 4.1",
        r"(Supported|Finalized)Features.M\w+",
        lambda d: (d.field("Name"), d.kontiki) == ("metadata.version", 27),
    ),
    Intended(
        "Level 2 of share groups adds dead letter topics (KIP-1191), which Kontiki refuses",
        r"(Supported|Finalized)Features.M\w+",
        lambda d: (d.field("Name"), d.kafka, d.kontiki) == ("share.version", 2, 1),
    ),
    Intended(
        "Kontiki still serves CreateTopics 1, and shows its feature to old clients",
        "ApiKeys.MinVersion|SupportedFeatures",
        lambda d: d.field("ApiKey") == 19 or only_kontiki(d) and d.version == 3,
    ),
    Intended(
        "Shards store groups and transactions, so there are no internal topics",
        "Topics|ConfigResources",
        lambda d: is_internal(only_kafka(d)),
    ),
    Intended(
        "Kontiki has topic configs of its own",
        "Configs",
        lambda d: only_kontiki(d).get("Name", "").startswith("kontiki."),
    ),
    Intended(
        "Kafka stores a cluster default for min.insync.replicas when it first starts",
        "ConfigSource",
        lambda d: (d.kafka, d.kontiki) == (3, 5),
    ),
    Intended(
        "Topics inherit no broker configs, so a config is its only synonym",
        "Synonyms|Synonyms.Source",
        lambda d: (
            d.field("ConfigSource") != 1 or any(it["Source"] == 3 for it in d.field("Synonyms"))
        ),
    ),
    Intended(
        "Log levels are not configs",
        "ConfigResources",
        lambda d: only_kafka(d).get("ResourceType") == 8,
    ),
    Intended(
        "Only Kafka's brokers send these versions, to each other",
        "AddPartitionsToTxn.ErrorCode",
        lambda d: d.version >= 4 and d.kontiki == 31,
    ),
    Intended(
        "Assignments do not depend on racks, so a member's rack is not stored",
        "Members.RackId",
        lambda d: d.kontiki is None,
    ),
    Intended(
        "DescribeGroups also shows consumer groups, because most tools know no other",
        r"DescribeGroups\.Groups\.\w+",
        lambda d: (
            d.field("GroupState") in ("Dead", "")
            and d.field("ProtocolType", 1) == "consumer"
            and d.scenario == "consumer_group"
        ),
    ),
]

# Requests that Kafka refuses, and whose meaning is clear. No client depends on that.
ACCEPTED = [
    Intended(
        "A timeout of 0 or less means the default. Kafka times out at once",
        r"(CreateTopics|DeleteTopics|CreatePartitions)\.\w+\.ErrorCode",
        lambda d: d.kafka == 7 and d.request.get("TimeoutMs", d.request.get("timeoutMs")) <= 0,
        diverges=True,
    ),
    Intended(
        "An empty list of assignments means none",
        "CreatePartitions.Results.ErrorCode",
        lambda d: d.kafka == 39 and d.request["Topics"][0]["Assignments"] == [],
        diverges=True,
    ),
    Intended(
        "A null value resets a config, as leaving it out does",
        "AlterConfigs.Responses.ErrorCode",
        lambda d: d.kafka == 42 and "Null value" in d.field("ErrorMessage"),
        diverges=True,
    ),
    Intended(
        "A client need not name its software",
        "ApiVersions.ErrorCode",
        lambda d: d.kafka == 42 and not d.request["ClientSoftwareName"],
    ),
    Intended(
        "The base offset of a produced batch is ignored",
        "PartitionResponses.ErrorCode",
        lambda d: d.kafka == 87 and d.batch().get("BaseOffset"),
        diverges=True,
    ),
    Intended(
        "Every version can ask for the special offsets below -2",
        "ListOffsets.Topics.Partitions.ErrorCode",
        lambda d: d.kafka == 35 and d.partition()["Timestamp"] < -2,
    ),
    Intended(
        "A heartbeat that joins may omit its timeout, subscription and partitions",
        "ConsumerGroupHeartbeat.ErrorCode",
        lambda d: (
            (d.kafka, d.kontiki, d.request["MemberEpoch"]) == (42, 0, 0)
            and d.request["InstanceId"] != ""
        ),
        diverges=True,
    ),
    Intended(
        "An assignment is repeated until the member reports it, in case a response was lost",
        "ConsumerGroupHeartbeat.Assignment",
        lambda d: (
            not isinstance(d.kafka, dict)
            and isinstance(d.kontiki, dict)
            and not d.request["TopicPartitions"]
        ),
    ),
    Intended(
        "A static member may join again with the member id that it has",
        "ConsumerGroupHeartbeat.ErrorCode",
        values((111, 0)),
        diverges=True,
    ),
    Intended(
        "SyncGroup may omit the protocol",
        "SyncGroup.ErrorCode",
        lambda d: d.kafka == 23 and None in (d.request["ProtocolType"], d.request["ProtocolName"]),
        diverges=True,
    ),
    Intended(
        "A member id suffices if the instance id is empty",
        r"(SyncGroup|Heartbeat|LeaveGroup|OffsetCommit)\..*ErrorCode",
        lambda d: d.kafka == 25 and "'GroupInstanceId': ''" in str(d.request),
        diverges=True,
    ),
    Intended(
        "Reading offsets is harmless, so only an unknown or future member is refused",
        "OffsetFetch.Groups.ErrorCode",
        lambda d: d.kafka in (25, 113) and d.kontiki == 0,
    ),
    Intended(
        "Without a member id, the epoch is ignored. Kafka fails on the null",
        "OffsetFetch.Groups.ErrorCode",
        lambda d: d.kafka == -1 and d.request["Groups"][0].get("MemberId", "") is None,
    ),
    Intended(
        "An open transaction accepts offsets without AddOffsetsToTxn",
        "TxnOffsetCommit.Topics.Partitions.ErrorCode",
        lambda d: d.kafka in (48, 120) and d.version < 5 and d.kontiki in (0, 12, 22, 25),
        diverges=True,
    ),
]

# Requests that both refuse, and fields that mean nothing in such a response.
REFUSED = [
    Intended(
        "Kafka fails with UNKNOWN_SERVER_ERROR; Kontiki names the problem",
        "ErrorCode",
        lambda d: d.kafka == -1 and names_problem(d),
    ),
    Intended(
        "A topic without name and id causes an exception in Kafka; Kontiki reports it",
        r"Metadata\.(Brokers|ClusterId|ControllerId|Topics)",
        lambda d: (
            {"TopicId": NO_ID, "Name": None} in (d.request["Topics"] or [])
            and {it["ErrorCode"] for it in d.field("Topics")} == {-1}
            and {it["ErrorCode"] for it in d.field("Topics", 1)} == {100}
        ),
    ),
    Intended(
        "These fields of a failed item have no meaning",
        "LogStartOffset|AbortedTransactions|DescribeQuorum.Topics.Partitions.LeaderId",
        lambda d: d.field("ErrorCode"),
    ),
    Intended(
        "Kafka omits a topic for which the request lists no partitions",
        "Topics|Responses",
        lambda d: [] in map(only_kontiki(d).get, ("Partitions", "PartitionResponses")),
    ),
    Intended(
        "A member of a group that does not exist is unknown. Clients rejoin either way",
        r"(ConsumerGroupHeartbeat|(Txn)?OffsetCommit.Topics.Partitions)\.ErrorCode",
        lambda d: (
            d.kafka in (22, 69)
            and d.kontiki == 25
            and ("missing" in d.request["GroupId"] or d.scenario == "transactions")
        ),
    ),
    Intended(
        "If the committer is refused, that is the error of every partition",
        "(Txn)?OffsetCommit.Topics.Partitions.ErrorCode",
        lambda d: d.kafka == 3 and d.kontiki in (22, 25, 27, 42, 47, 48, 49, 82, 113, 120),
    ),
    Intended(
        "An empty transactional id is refused one request earlier",
        "FindCoordinator.*ErrorCode",
        lambda d: (d.kafka, d.kontiki, d.request.get("KeyType")) in ((0, 42, 1), (0, 53, 1)),
    ),
    Intended(
        "A batch's producer is checked before its timestamps",
        "PartitionResponses.ErrorCode",
        values((32, 45), (32, 47)),
    ),
    Intended(
        "A replaced static member is unknown, and is refused when it joins again",
        "ConsumerGroupHeartbeat.ErrorCode",
        values((82, 25)),
    ),
    Intended(
        "A group without members has no protocol, so its member is unknown",
        "ConsumerGroupHeartbeat.ErrorCode",
        lambda d: d.kontiki == 25 and "not a consumer group" in d.field("ErrorMessage"),
    ),
    Intended(
        "The committer is checked before the producer",
        "TxnOffsetCommit.Topics.Partitions.ErrorCode",
        values((47, 25), (49, 25)),
    ),
    Intended(
        "Assignments are checked before the topic, and counts before configs",
        r"(CreatePartitions|CreateTopics)\.\w+\.ErrorCode",
        values((3, 39), (37, 39), (40, 37), (40, 38)),
    ),
    Intended(
        "A topic is looked up before the operation on its config is checked",
        "IncrementalAlterConfigs.Responses.ErrorCode",
        values((40, 3)),
    ),
    Intended(
        "A repeated change is refused before the credential is looked up",
        "AlterUserScramCredentials.Results.ErrorCode",
        values((91, 92)),
    ),
    Intended(
        "A request for another quorum is refused as a whole, and still lists the nodes",
        "DescribeQuorum.(ErrorCode|Nodes)",
        lambda d: not d.request["Topics"] or d.field("Topics")[0]["Partitions"][0]["ErrorCode"],
    ),
    Intended(
        "Kafka invents an id for a topic that it only validates",
        "CreateTopics.Topics.TopicId",
        lambda d: d.request["validateOnly"],
    ),
    Intended(
        "Kafka lists a topic even if none of its partitions needs an election",
        "ReplicaElectionResults",
        lambda d: only_kafka(d).get("PartitionResult") == [],
    ),
    Intended(
        "During a rebalance, the protocol of a SyncGroup request is not checked",
        "SyncGroup.ErrorCode",
        values((23, 27)),
    ),
    Intended(
        "The offset is checked before the leader epoch",
        "Fetch.Responses.Partitions.ErrorCode",
        values((75, 1)),
    ),
    Intended(
        "A session may be as short as 1 s, for which Kafka needs a setting",
        "JoinGroup.ErrorCode",
        lambda d: (
            d.kafka == 26 and d.request["Protocols"] and d.request["SessionTimeoutMs"] == 3_000
        ),
        diverges=True,
    ),
]

# Differences in share groups that do not reach a program.
SHARES = [
    Intended(
        "A partition without an error or an acknowledgement says nothing, and may be omitted",
        "Share(Fetch|Acknowledge).Responses",
        lambda d: (
            (topic := only_kafka(d) or only_kontiki(d))
            and not any(it["ErrorCode"] for it in topic["Partitions"])
            and not d.request["Topics"][0]["Partitions"][0]["AcknowledgementBatches"]
        ),
    ),
    Intended(
        "Clients read the leader only after an error that says that it has changed",
        r"Share\w+.Responses.Partitions.CurrentLeader.Leader(Id|Epoch)",
        lambda d: (d.kafka, d.kontiki) == (0, -1) and d.field("ErrorCode") not in (6, 74),
    ),
    Intended(
        "A group's epoch only orders its changes, and starts with its first member",
        "ShareGroupDescribe.Groups.(Group|Assignment)Epoch",
        lambda d: d.kafka > 0 == d.kontiki and not d.field("Members"),
    ),
    Intended(
        "A group has a partition from its first fetch on. Until then, Kafka lists no offset",
        "DescribeShareGroupOffsets.Groups.Topics",
        lambda d: (
            (topic := only_kafka(d))
            and d.request["Groups"][0]["Topics"] is None
            and all(it["StartOffset"] == -1 for it in topic["Partitions"])
        ),
    ),
    Intended(
        "An empty group id or partition list causes an exception in Kafka; Kontiki finds nothing",
        "DescribeShareGroupOffsets.Groups.ErrorCode",
        lambda d: (
            (d.kafka, d.kontiki) == (-1, 0)
            and (not d.field("GroupId") or "'Partitions': []" in str(d.request))
        ),
    ),
    Intended(
        "Kafka reports the start that it has stored, which is unset at first and then trails",
        "DescribeShareGroupOffsets.Groups.Topics.Partitions.(StartOffset|Lag)",
        lambda d: (
            d.scenario == "share_records"
            and d.kafka < d.kontiki
            and (d.path.endswith("StartOffset") or d.field("StartOffset") == -1)
        ),
    ),
    Intended(
        "The member of a deleted group joins again, instead of failing",
        "ShareGroupHeartbeat.ErrorCode",
        lambda d: (d.kafka, d.kontiki) == (69, 25) and "missing" in d.request["GroupId"],
    ),
    Intended(
        "A group that has never fetched from a topic has no offsets to delete",
        "DeleteShareGroupOffsets.Responses.(ErrorCode|TopicId)",
        lambda d: d.scenario == "share_group" and d.kontiki in (3, NO_ID),
    ),
    Intended(
        "A negative partition causes an exception in Kafka; Kontiki refuses only that partition",
        "AlterShareGroupOffsets.ErrorCode",
        lambda d: (d.kafka, d.kontiki) == (-1, 0) and "'PartitionIndex': -1" in str(d.request),
        diverges=True,
    ),
    Intended(
        "Both refuse to acknowledge a record that was never delivered, which no client tries",
        r"Share\w+.Responses.Partitions.(Acknowledge)?ErrorCode",
        lambda d: (
            d.kontiki == 121 and (d.kafka == 3 or "past acquired records" in str(d.parents[0][0]))
        ),
    ),
]

# Decisions that docs/reference/kafka.md explains.
DESIGN = [
    Intended(
        "One replica cannot meet min.insync.replicas=3. Kafka silently uses 1",
        r"(CreateTopics|AlterConfigs|IncrementalAlterConfigs)\.\w+\.ErrorCode",
        lambda d: d.kontiki == 40 and "min.insync.replicas=3" in d.field("ErrorMessage", 1),
        diverges=True,
    ),
    Intended(
        "An unknown producer's batch must not overtake one that has failed",
        "PartitionResponses.ErrorCode",
        lambda d: d.kontiki == 19 and d.batch().get("BaseSequence"),
        diverges=True,
    ),
    Intended(
        "Each transactional write needs the right id, which authorizes it",
        "(PartitionResponses|TxnOffsetCommit.Topics.Partitions).ErrorCode",
        lambda d: d.kontiki in (42, 49, 53) and not d.request["TransactionalId"].endswith("-id"),
        diverges=True,
    ),
    Intended(
        "A recompressed batch without a producer has no epoch or sequence",
        "Records.ProducerEpoch|Records.BaseSequence",
        lambda d: d.kontiki == d.field("ProducerId") == -1,
    ),
    Intended(
        "Partitions take turns to exceed a fetch's limit, so that none starves",
        "Partitions.Records|AbortedTransactions",
        lambda d: (
            ABSENT in (d.kafka, d.kontiki)
            and min(d.request["MaxBytes"], d.partition()["PartitionMaxBytes"]) <= 1
        ),
    ),
    Intended(
        "Only Kontiki returns that batch, and so a list of aborted transactions",
        "AbortedTransactions",
        lambda d: (
            (d.kafka, d.field("Records"), d.request["IsolationLevel"]) == (None, [], 1)
            and len(d.field("Records", 1)) == d.partition()["PartitionMaxBytes"] == 1
        ),
    ),
    Intended(
        "An aborted transaction is listed only if the response has its records",
        "AbortedTransactions",
        lambda d: only_kafka(d) and not has_records_from(d, d.kafka["FirstOffset"]),
    ),
    Intended(
        "Logs never diverge, so an offset beyond the end is out of range",
        "Fetch.Responses.Partitions.ErrorCode",
        lambda d: d.kontiki == 1 and (d.field("DivergingEpoch") or {}).get("Epoch") == 0,
    ),
    Intended(
        "Logs never diverge, so unset and foreign epochs end where the log ends",
        r"OffsetForLeaderEpoch.*\.(EndOffset|LeaderEpoch)",
        lambda d: d.kafka == -1 and d.partition()["LeaderEpoch"] in (-1, 1_000),
    ),
    Intended(
        "An epoch is reported only where the node can confirm it",
        "ListOffsets.Topics.Partitions.LeaderEpoch|CommittedLeaderEpoch",
        values((0, -1)),
    ),
    Intended(
        "A search by timestamp finds only records, never a marker",
        r"ListOffsets.*\.(Offset|Timestamp|LeaderEpoch)",
        lambda d: d.scenario == "transactions" and is_server_time(d.field("Timestamp")),
    ),
    Intended(
        "A negative offset deletes the committed one, because offsets are unsigned",
        r"OffsetFetch.*\.(Topics|Partitions|Metadata)",
        lambda d: (
            d.field("CommittedOffset") == -1
            or (topic := only_kafka(d))
            and all(it["CommittedOffset"] == -1 for it in topic.get("Partitions", [topic]))
        ),
    ),
    Intended(
        "The record with the highest timestamp is one that exists, and has a timestamp",
        r"ListOffsets.*\.(Offset|Timestamp|LeaderEpoch)",
        lambda d: (
            d.partition()["Timestamp"] == -3
            and (d.follows("DeleteRecords") or d.field("Timestamp") == -1)
        ),
    ),
    Intended(
        "A producer's last timestamp is its append time, from which its state expires",
        "LastTimestamp",
        lambda d: is_server_time(d.kontiki),
    ),
    Intended(
        "Kafka gives a duplicate an append time even if the topic does not use it",
        "LogAppendTimeMs",
        lambda d: d.kontiki == -1 and not is_server_time(d.kafka),
    ),
    Intended(
        "Only an unfinished transaction has a start time",
        "TransactionStartTimeMs|ListTransactions.TransactionStates",
        lambda d: (
            d.kontiki == -1
            and d.field("TransactionState") != "Ongoing"
            or only_kafka(d)
            and d.request.get("DurationFilter", -1) >= 0
        ),
    ),
    Intended(
        "A stable fetch of all offsets also waits for a partition's first offset",
        r"OffsetFetch.*\.(Topics|Partitions)",
        lambda d: (
            (topic := only_kontiki(d))
            and all(it["ErrorCode"] == 88 for it in topic.get("Partitions", [topic]))
        ),
    ),
    Intended(
        "A description omits the partitions that a member must give up",
        "Members.Assignment.TopicPartitions|MemberAssignment",
        lambda d: (
            d.kontiki in (ABSENT, b"")
            and d.field("GroupState")
            in ("Reconciling", "CompletingRebalance", "PreparingRebalance")
        ),
    ),
    Intended(
        "A restarted static member cannot commit with an epoch from before its restart",
        "OffsetCommit.Topics.Partitions.ErrorCode",
        lambda d: d.kontiki == 113 and d.request["GenerationIdOrMemberEpoch"] == 0,
        diverges=True,
    ),
    Intended(
        "A marker does not make a producer that wrote nothing an active one",
        "ActiveProducers",
        lambda d: only_kafka(d).get("LastSequence") == -1,
    ),
    Intended(
        "Markers have no coordinator epoch, and keep a producer's last sequence",
        "CoordinatorEpoch|LastSequence",
        lambda d: d.field("CoordinatorEpoch") == 0 and -1 in (d.kafka, d.kontiki),
    ),
    Intended(
        "A static member that has left keeps its epoch and assignment until it expires",
        "ConsumerGroupDescribe.*(GroupState|MemberEpoch)",
        lambda d: any(it["MemberEpoch"] == -2 for it in d.field("Members")),
    ),
]

INTENDED = OWN_VALUES + FEATURES + ACCEPTED + REFUSED + SHARES + DESIGN
