"""Scenarios for topics, configs, the cluster, access control and logins."""

from _kafka_run import Failed, scenario
from _kafka_wire import NO_ID

TOPIC, BROKER, GROUP = 2, 4, 32
CONFIGS = {
    "retention.ms": ["86400000", "-1", "0", "", "x"],
    "retention.bytes": ["1000000", "-1", "0"],
    "cleanup.policy": ["compact", "delete", "delete,compact", "", "x"],
    "max.message.bytes": ["100000", "0", "-1"],
    "compression.type": ["zstd", "producer", "uncompressed", ""],
    "min.insync.replicas": ["1", "2", "3", "0", "-1"],
    "segment.bytes": ["10000000", "0", "-1"],
    "segment.ms": ["600000", "0", "-1"],
    "delete.retention.ms": ["1000", "0", "-1"],
    "min.cleanable.dirty.ratio": ["0.25", "0", "-1"],
    "unknown": ["1"],
}


def configs(run):
    def entry(name):
        value = run.usually(CONFIGS[name][0], *CONFIGS[name], None)
        return {
            "Name": name,
            "Value": value,
            "ConfigOperation": run.usually(0, 1, 2, 3),
        }

    return [entry(name) for name in run.some(*CONFIGS)]


def name_of(run):
    return run.usually(run.prefix + run.pick("a", "a", "b"), "", run.prefix + "a b")


def timeout(run):
    return run.usually(30_000, 0, -1)


def create_topics(run):
    topic = {"Name": name_of(run), "Configs": run.pick([], configs(run))}
    topic["NumPartitions"] = run.usually(run.pick(2, -1), 0, -2)
    topic["ReplicationFactor"] = run.usually(run.pick(1, -1), 0, 2)
    if run.usually(False, True):
        topic |= run.usually({"NumPartitions": -1, "ReplicationFactor": -1}, {})
        brokers = run.usually([1], [], [7], [1, 1])
        topic["Assignments"] = [{"PartitionIndex": run.usually(0, 1), "BrokerIds": brokers}]
    topics, validate = run.usually([topic], [], [topic] * 2), run.usually(False, True)
    run.call("CreateTopics", Topics=topics, timeoutMs=timeout(run), validateOnly=validate)


def delete_topics(run):
    name = name_of(run)
    topic = run.topic(name)
    topic = run.pick({"Name": name}, {"Name": name}, topic | {"Name": None}, topic)
    count = run.usually(1, 0, 2)
    request = {"Topics": [topic] * count, "TopicNames": [name] * count}
    run.call("DeleteTopics", TimeoutMs=timeout(run), **request)


def create_partitions(run):
    topic = {"Name": name_of(run), "Count": run.usually(3, 0, -1, 1, 2)}
    assigned = [{"BrokerIds": run.usually([1], [], [7])}]
    topic["Assignments"] = run.pick(None, None, [], assigned)
    topics, validate = run.usually([topic], [], [topic] * 2), run.usually(False, True)
    run.call("CreatePartitions", Topics=topics, TimeoutMs=timeout(run), ValidateOnly=validate)


def alter_configs(run):
    resource = {"ResourceType": run.usually(TOPIC, 0), "ResourceName": name_of(run)}
    resource["Configs"] = configs(run)
    run.call(
        run.pick("AlterConfigs", "IncrementalAlterConfigs"),
        # Kafka never responds if a resource is repeated.
        Resources=run.usually([resource], []),
        ValidateOnly=run.usually(False, True),
    )


def describe_configs(run):
    resource = {"ResourceType": TOPIC, "ResourceName": name_of(run)}
    resource["ConfigurationKeys"] = run.pick(None, [], run.some(*CONFIGS))
    broker = {"ResourceType": BROKER, "ConfigurationKeys": ["num.partitions"]}
    resource = run.usually(resource, broker | {"ResourceName": run.pick("1", "", "x")})
    run.call(
        "DescribeConfigs",
        Resources=[resource],
        IncludeSynonyms=run.usually(False, True),
        IncludeDocumentation=run.usually(False, True),
    )


def list_resources(run):
    run.call(
        "ListConfigResources",
        ResourceTypes=run.pick([TOPIC], [BROKER], [GROUP], [0], []),
    )


def update_features(run):
    """Never changes a level, because all scenarios share it."""
    update = {"Feature": "transaction.version", "MaxVersionLevel": 2, "UpgradeType": 1}
    update |= run.usually({}, {"MaxVersionLevel": 9}, {"Feature": "unknown"})
    run.call("UpdateFeatures", FeatureUpdates=[update], ValidateOnly=run.pick(False, True))


def metadata(run):
    name, version = name_of(run), run.version("Metadata")
    if version < 4:
        # These versions create a missing topic, which Kafka reports only later.
        topic = {"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}
        run.call("CreateTopics", Topics=[topic])
    by_id = run.topic(name) | {"Name": run.pick(None, "")}
    topic = run.pick({"Name": name}, by_id) if version >= 12 else {"Name": name}
    run.call(
        "Metadata",
        version,
        Topics=run.usually([topic], [topic] * 2, [], None),
        AllowAutoTopicCreation=False,
        IncludeClusterAuthorizedOperations=run.pick(False, True),
        IncludeTopicAuthorizedOperations=run.pick(False, True),
    )


def describe_partitions(run):
    name = name_of(run)
    cursor = {"TopicName": name, "PartitionIndex": run.pick(0, 1, -1)}
    run.call(
        "DescribeTopicPartitions",
        Topics=[{"Name": name}],
        ResponsePartitionLimit=run.usually(2_000, 1, 0, -1),
        Cursor=run.usually(None, cursor, {}),
    )


def placement(run):
    name, indexes = name_of(run), run.partitions()
    topic = run.topic(name) | {"Partitions": indexes, "PartitionIndexes": indexes}
    topics = run.usually([topic], [], None)
    request = {"Topics": topics, "TopicPartitions": topics, "TimeoutMs": 30_000}
    api = run.pick(
        *("ElectLeaders", "DescribeLogDirs"),
        *("ListPartitionReassignments", "AlterPartitionReassignments"),
    )
    if api == "AlterPartitionReassignments":
        replicas = run.pick([1], None, [], [7], [1, 1])
        moves = [{"PartitionIndex": it, "Replicas": replicas} for it in indexes]
        request["Topics"] = [{"Name": name, "Partitions": moves}]
    run.call(api, ElectionType=run.pick(0, 1), **request)


def cluster(run):
    partition = {"PartitionIndex": run.usually(0, 1)}
    quorum = {
        "TopicName": run.usually("__cluster_metadata", ""),
        "Partitions": [partition],
    }
    run.call(
        run.pick("DescribeCluster", "DescribeQuorum", "ApiVersions"),
        IncludeClusterAuthorizedOperations=run.pick(False, True),
        EndpointType=run.usually(1, 0, 2),
        IncludeFencedBrokers=run.pick(False, True),
        Topics=run.usually([quorum], []),
        ClientSoftwareName=run.usually("differential", ""),
        ClientSoftwareVersion="1.0",
    )


@scenario
def topics(run):
    run.create_topic("a", 2)
    # The scenario may create this one, so it must be deleted afterwards too.
    run.topics[run.prefix + "b"] = NO_ID
    steps = [create_topics, alter_configs, describe_configs, metadata, placement] * 2
    steps += [delete_topics, create_partitions, describe_partitions, cluster, cluster]
    steps += [list_resources, update_features]
    for step in run.random.choices(steps, k=18):
        step(run)


def acls(run):
    acl = {
        "ResourceType": run.usually(run.pick(2, 3, 5), 1),
        "ResourceName": run.usually(run.prefix + "a", ""),
        "ResourcePatternType": run.usually(run.pick(3, 4), 1, 2),
        "Principal": run.usually(f"User:{run.prefix}ann", "", "ann"),
        "Host": "*",
        "Operation": run.usually(run.pick(2, 8), 1),
        "PermissionType": run.usually(run.pick(2, 3), 1),
    }
    selection = {
        "ResourceTypeFilter": run.pick(1, 1, 2),
        "ResourceNameFilter": run.pick(None, "", run.prefix + "a", run.prefix + "ab"),
        "PatternTypeFilter": run.pick(1, 1, 2, 3),
        "PrincipalFilter": f"User:{run.prefix}ann",
        "HostFilter": run.pick(None, None, "*", ""),
        "Operation": run.usually(1, 8),
        "PermissionType": run.usually(1, 3),
    }
    run.call("CreateAcls", Creations=run.usually([acl], [], [acl] * 2))
    run.call(run.pick("DescribeAcls", "DeleteAcls"), Filters=[selection], **selection)


def quotas(run):
    user = {"EntityType": "user", "EntityName": run.prefix + "ann"}
    client = {"EntityType": "client-id", "EntityName": run.pick("app", None)}
    entity = run.usually(run.pick([user], [user, client]), [])
    change = {"Key": run.usually(run.pick("producer_byte_rate", "consumer_byte_rate"), "")}
    change |= {
        "Value": run.usually(1e6, 0, -1, 0.5),
        "Remove": run.usually(False, True),
    }
    entry = {"Entity": entity, "Ops": run.usually([change], [], [change] * 2)}
    run.call("AlterClientQuotas", Entries=[entry], ValidateOnly=run.usually(False, True))
    components = [user | {"MatchType": 0, "Match": user["EntityName"]}]
    client |= {"MatchType": run.pick(0, 1, 2), "Match": run.pick(None, "", "app")}
    components += run.pick([], [client])
    run.call("DescribeClientQuotas", Components=components, Strict=run.pick(False, True))


def credentials(run):
    name, mechanism = (
        run.usually(run.prefix + "ann", ""),
        run.usually(run.pick(1, 2), 0),
    )
    user = {"Name": name, "Mechanism": mechanism, "Salt": b"salt" * 4}
    user["Iterations"] = run.usually(4_096, 0, -1, 20_000)
    user["SaltedPassword"] = bytes(64 if mechanism == 2 else 32)
    change = {run.pick("Upsertions", "Upsertions", "Deletions"): [user] * run.usually(1, 2)}
    run.call("AlterUserScramCredentials", **change)
    run.call("DescribeUserScramCredentials", Users=run.usually([user], [user] * 2, [], None))


@scenario
def access(run):
    for step in run.random.choices([acls, quotas, credentials], k=4):
        step(run)


@scenario
def login(run):
    connections = run.client("login", run.servers.login_ports)
    version, token = run.version("SaslHandshake"), b"\0ann\0password"
    mechanism = run.usually("PLAIN", "", "GSSAPI")
    if run.call("SaslHandshake", version, "login", Mechanism=mechanism)["ErrorCode"]:
        return
    if version == 0:
        # After version 0, tokens have no request header.
        for it in connections:
            it.write(token)
        if (replies := [it.read() for it in connections]) != [b"", b""]:
            raise Failed(f"the replies to a token without a header are {replies}")
    else:
        run.call("SaslAuthenticate", client="login", AuthBytes=token)
    run.call("DescribeCluster", client="login")
