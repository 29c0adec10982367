"""A cluster of Apache Kafka's own broker, and clients for both systems."""

import json
import urllib.request
from contextlib import ExitStack, closing

import confluent_kafka as kafka
from _programs import PASSWORD, run, script
from confluent_kafka.admin import AdminClient, NewTopic
from harness import HOST, Program, listens, reserve_ports
from java import java

BROKER = "org.apache.kafka:kafka_2.13:4.4.0"
LOGIN = "org.apache.kafka.common.security"
PROTOCOLS = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL"
TIMEOUT_S = 120


class Kafka(ExitStack):
    """KRaft nodes. With `tls`, a key and its certificate, they also serve SASL_SSL."""

    def __init__(self, folder, nodes=1, tls=None):
        super().__init__()
        self.folder, self.nodes, self.tls = folder, range(1, nodes + 1), tls
        self.first, self.programs = reserve_ports(), {}
        self.servers = ",".join(f"{HOST}:{self.port(it)}" for it in self.nodes)
        self.secure_address = f"{HOST}:{self.port(1) + 2}"
        folder.mkdir()

    def port(self, node):
        return self.first + 3 * (node - 1)

    def table(self):
        return f"{{ bootstrap = {json.dumps(self.servers.split(','))} }}"

    def settings(self, node):
        port, count = self.port(node), len(self.nodes)
        voters = ",".join(f"{it}@{HOST}:{self.port(it) + 1}" for it in self.nodes)
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "log.dirs": self.folder / f"data-{node}",
            "listeners": f"PLAINTEXT://{HOST}:{port},CONTROLLER://{HOST}:{port + 1}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": PROTOCOLS,
            "controller.quorum.voters": voters,
            "default.replication.factor": count,
            "min.insync.replicas": min(count, 2),
            "offsets.topic.replication.factor": count,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.replication.factor": count,
            "transaction.state.log.min.isr": min(count, 2),
            "transaction.state.log.num.partitions": 3,
            "auto.create.topics.enable": "false",
            "group.initial.rebalance.delay.ms": 0,
            "log.retention.hours": 720,
            "log.cleaner.backoff.ms": 200,
        }
        if self.tls:
            keys = self.folder / "keys.pem"
            keys.write_text("".join(it.read_text() for it in self.tls))
            settings["listeners"] += f",SASL_SSL://{HOST}:{port + 2}"
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": keys}
            settings["sasl.enabled.mechanisms"] = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
            scram = "scram.ScramLoginModule required;"
            plain = f'plain.PlainLoginModule required user_migration="{PASSWORD}";'
            for name, module in (
                ("plain", plain),
                ("scram-sha-256", scram),
                ("scram-sha-512", scram),
            ):
                settings[f"listener.name.sasl_ssl.{name}.sasl.jaas.config"] = f"{LOGIN}.{module}"
        return settings

    def command(self, *words):
        return java(
            script("jars", BROKER),
            "-Xmx600m",
            f"-Djava.io.tmpdir={self.folder}",
            *words,
        )

    def __enter__(self):
        users = [
            f"--add-scram=SCRAM-SHA-{bits}=[name=migration,password={PASSWORD}]"
            for bits in (256, 512)
        ]
        with ExitStack() as on_failure:
            on_failure.callback(self.close)
            for node in self.nodes:
                file = self.folder / f"{node}.properties"
                file.write_text("".join(f"{k}={v}\n" for k, v in self.settings(node).items()))
                words = "format", "-t", "links-test-00000000000", "-c", file, *users
                run(*self.command("kafka.tools.StorageTool", *words))
            self.start(*self.nodes)
            on_failure.pop_all()
        return self

    def start(self, *nodes):
        for node in nodes:
            command = self.command("kafka.Kafka", self.folder / f"{node}.properties")
            log = self.folder / f"kafka-{node}.log"
            self.programs[node] = self.enter_context(Program(log, *command))
            self.callback(self.programs[node].process.kill)
        for node in nodes:
            self.programs[node].until("its port", lambda it=node: listens(self.port(it)))

    def kill(self, node):
        self.programs[node].process.kill()
        self.programs[node].process.wait()


class Clients:
    """Clients of Kafka or Kontiki."""

    def __init__(self, servers, **settings):
        self.settings = {"bootstrap.servers": servers, "log_level": 0} | settings
        self.admin = AdminClient(self.settings)

    def wait(self, futures):
        return [it.result(TIMEOUT_S) for it in futures.values()]

    def create(self, topic, partitions=1, configs=None):
        self.wait(self.admin.create_topics([NewTopic(topic, partitions, config=configs or {})]))

    def producer(self, **settings):
        settings = {name.replace("_", "."): value for name, value in settings.items()}
        producer = kafka.Producer(self.settings | {"enable.idempotence": True} | settings)
        if "transactional.id" in settings:
            producer.init_transactions(TIMEOUT_S)
        return producer

    def consumer(self, group, **settings):
        own = {"group.id": group, "enable.auto.commit": False, "check.crcs": True}
        own |= {"auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 10}
        return closing(kafka.Consumer(self.settings | own | settings))

    def write(self, topic, values, key=None, **settings):
        producer, errors = self.producer(**settings), []
        for value in values:
            producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
        assert not producer.flush(TIMEOUT_S) and not any(errors), errors[:1]

    def partitions(self, topic):
        return self.admin.list_topics(topic, TIMEOUT_S).topics[topic].partitions

    def commit(self, group, topic, offset):
        with self.consumer(group) as consumer:
            offsets = [kafka.TopicPartition(topic, 0, offset, "note")]
            consumer.commit(offsets=offsets, asynchronous=False)

    def committed(self, group, topic):
        with self.consumer(group) as consumer:
            [it] = consumer.committed([kafka.TopicPartition(topic, 0)], TIMEOUT_S)
            return it.offset

    def bounds(self, topic, partition=0):
        with self.consumer("bounds") as consumer:
            return consumer.get_watermark_offsets(kafka.TopicPartition(topic, partition), TIMEOUT_S)

    def read(self, topic):
        """Returns everything that a consumer learns about the committed records."""
        records, unread = [], set(self.partitions(topic))
        with self.consumer("audit", **{"enable.partition.eof": True}) as consumer:
            consumer.assign(
                [kafka.TopicPartition(topic, it, kafka.OFFSET_BEGINNING) for it in unread]
            )
            while unread:
                it = consumer.poll(TIMEOUT_S)
                assert it is not None, f"cannot read partitions {unread} of {topic}"
                if not it.error():
                    position = it.partition(), it.offset()
                    records.append((*position, it.key(), it.value(), it.headers(), it.timestamp()))
                elif it.error().code() == kafka.KafkaError._PARTITION_EOF:
                    unread.discard(it.partition())
                else:
                    raise AssertionError(f"{topic}: {it.error()}")
        return sorted(records, key=lambda it: it[:2])


def rest(address, path, body=None, method=None):
    """Calls a schema registry."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"content-type": "application/json"}
    request = urllib.request.Request(f"http://{address}{path}", data, headers, method=method)
    with urllib.request.urlopen(request) as response:
        return json.load(response)
