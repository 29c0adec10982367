"""Credentials of every kind, and the requests that find out what a login may do."""

import base64
import datetime
import ipaddress
import json
import ssl
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from functools import cache
from pathlib import Path
from typing import Any

import boto3
import confluent_kafka
import grpc
import kurrentdbclient
import pika
from _rights_model import ACTIONS, LOG_IN, QUEUE, SUBJECT, TOPIC, Login
from botocore.exceptions import ClientError
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from harness import HOST, Cluster, Failure
from joserfc import jwk, jwt
from kurrentdbclient import exceptions as kurrent

from kontiki.v1 import access_pb2, log_pb2, queue_pb2

# Only ends a request that hangs.
TIMEOUT_S = 60
PASSWORDS = {"password": "a user's password", "file": "the file's password"}
# A role that exists, so that creating it needs `alter` on `access` and changes nothing.
ROLE = "crew"
SCHEMA = {"schema": '"string"'}


class Credentials:
    """A certificate authority and a token issuer, for all clusters."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.authority_key = ec.generate_private_key(ec.SECP256R1())
        self.issuer = jwk.ECKey.generate_key("P-256", {"kid": "one"})
        (folder / "jwks").write_text(json.dumps({"keys": [self.issuer.as_dict(private=False)]}))
        # The id and secret of each user's latest access key.
        self.keys: dict[str, tuple[str, str]] = {}
        self.signed, self.token = cache(self.sign_certificate), cache(self.sign_token)
        self.lock = threading.Lock()
        self.authority = self.certificate("authority")[0]

    def settings(self) -> list[str]:
        certificate, key = self.certificate("node")
        return [
            f"tls.certificate_file={certificate}",
            f"tls.key_file={key}",
            f"tls.authority_file={self.authority}",
            f"access.jwks_file={self.folder}/jwks",
            "access.token_audience=kontiki",
            "access.token_roles_claim=groups",
        ]

    def certificate(self, name: str) -> tuple[str, str]:
        """Returns the files of a certificate and its key."""
        with self.lock:
            return self.signed(name)

    def sign_certificate(self, name: str) -> tuple[str, str]:
        is_authority, now = name == "authority", datetime.datetime.now(datetime.UTC)
        key = self.authority_key if is_authority else ec.generate_private_key(ec.SECP256R1())
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN={it}") for it in ("authority", name))
        serial, year = x509.random_serial_number(), datetime.timedelta(days=365)
        builder = x509.CertificateBuilder(
            issuer, subject, key.public_key(), serial, now - year, now + year
        ).add_extension(x509.BasicConstraints(is_authority, None), critical=True)
        if name == "node":
            hosts = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(HOST))])
            builder = builder.add_extension(hosts, critical=False)
        file, key_file = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
        file.write_bytes(builder.sign(self.authority_key, hashes.SHA256()).public_bytes(pem))
        key_file.touch(0o600)
        key_file.write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain))
        return str(file), str(key_file)

    def sign_token(self, login: Login) -> str:
        claims = {"aud": "kontiki", "exp": int(time.time()) + 86_400, "sub": login.name}
        header = {"alg": "ES256", "kid": "one"}
        return jwt.encode(header, claims | {"groups": login.groups}, self.issuer)

    def pair(self, login: Login) -> tuple[str, str]:
        """Returns a name and a secret."""
        if login.kind == "access-key":
            return self.keys.get(login.name, (f"no-key-of-{login.name}", "no secret"))
        return login.name, self.token(login) if login.kind == "token" else PASSWORDS[login.kind]

    def headers(self, login: Login) -> dict[str, str]:
        if login.kind == "certificate":
            return {}
        basic = base64.b64encode(":".join(self.pair(login)).encode()).decode()
        is_token = login.kind == "token"
        return {"authorization": f"Bearer {self.token(login)}" if is_token else f"Basic {basic}"}

    def tls(self, login: Login) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.authority)
        if login.kind == "certificate":
            context.load_cert_chain(*self.certificate(login.name))
        return context


MESSAGE: Any = {"body": b"a"}
PARTITION: Any = {"topic": TOPIC.name}
RECORDS: Any = PARTITION | {"records": {"records": [{"value": b"a"}]}}
# The method and the request of each action over gRPC.
GRPC: dict[str, tuple[str, Any]] = {
    LOG_IN: ("Access/WhoAmI", access_pb2.WhoAmIRequest()),
    "send": ("Queue/Send", queue_pb2.SendRequest(queue=QUEUE.name, messages=[MESSAGE])),
    "receive": ("Queue/Receive", queue_pb2.ReceiveRequest(queue=QUEUE.name, max_messages=1)),
    "produce": ("Log/Produce", log_pb2.ProduceRequest(partitions=[RECORDS])),
    "fetch": ("Log/Fetch", log_pb2.FetchRequest(partitions=[PARTITION])),
    "administer": ("Access/CreateRole", access_pb2.CreateRoleRequest(name=ROLE)),
}
# The path of each action, and the body if it is a POST.
HTTP: dict[str, dict[str, tuple[str, object]]] = {
    "management": {
        "publish": (
            "/api/exchanges/%2F/amq.default/publish",
            {"routing_key": QUEUE.name, "properties": {}}
            | {"payload": "a", "payload_encoding": "string"},
        ),
        "receive": (
            f"/api/queues/%2F/{QUEUE.name}/get",
            {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"},
        ),
    },
    "registry": {
        "register": (f"/subjects/{SUBJECT.name}/versions", SCHEMA),
        "look-up": (f"/subjects/{SUBJECT.name}/versions/1", None),
    },
    "console": {
        "send": ("/api/queue/send", {"name": QUEUE.name, "content": {"value": "a"}}),
        "produce": ("/api/topic/send", {"name": TOPIC.name, "content": {"value": "a"}}),
        "fetch": (f"/api/topic/record?name={TOPIC.name}&partition=0&offset=0", None),
        "administer": ("/api/access/role/create", {"name": ROLE}),
    },
}
# The actions that are tried over each protocol. `check` asks the node instead of trying.
PROTOCOLS: dict[str, Collection[str]] = {
    "grpc": GRPC,
    "kafka": ("produce", "fetch"),
    "amqp": ("publish", "receive"),
    "sqs": ("send", "receive"),
    "kurrentdb": ("append", "replay"),
    **HTTP,
    "check": [it for it in ACTIONS if it != "send"],
}
OPERATOR = Login("file", "root")


class Clients:
    """The clients of one node. A method that is named for a protocol tries an action over it."""

    def __init__(self, cluster: Cluster, credentials: Credentials) -> None:
        self.cluster, self.credentials = cluster, credentials
        self.channels: dict[str, grpc.Channel] = {}
        self.aws = cache(self.connect_sqs)

    def close(self) -> None:
        for channel in self.channels.values():
            channel.close()

    def may(self, login: Login, protocol: str, action: str) -> bool:
        if protocol not in HTTP:
            method: Callable[[Login, str], bool] = getattr(self, protocol)
            return method(login, action)
        status, text = self.http(login, protocol, *HTTP[protocol][action])
        assert status in (200, 401, 403, 409), (status, text)
        return status not in (401, 403)

    def call(self, login: Login, method: str, request: Any) -> bytes:
        name = login.name if login.kind == "certificate" else ""
        if name not in self.channels:
            own = reversed(self.credentials.certificate(name)) if name else ()
            files = (Path(it).read_bytes() for it in (self.credentials.authority, *own))
            tls = grpc.ssl_channel_credentials(*files)
            self.channels[name] = grpc.secure_channel(self.cluster.address("client"), tls)
        metadata = tuple(self.credentials.headers(login).items())
        call = self.channels[name].unary_unary(f"/kontiki.v1.{method}")
        return bytes(call(request.SerializeToString(), TIMEOUT_S, metadata))

    def administer(self, method: str, **fields: Any) -> Any:
        request, response = (getattr(access_pb2, method + it) for it in ("Request", "Response"))
        return response.FromString(self.call(OPERATOR, f"Access/{method}", request(**fields)))

    def check(self, login: Login, action: str) -> bool:
        right, (kind, name) = ACTIONS[action]
        login_kind = login.kind.replace("file", "password").replace("-", "_")
        response = self.administer(
            "CheckPermission",
            user=login.name,
            login=f"LOGIN_KIND_{login_kind.upper()}",
            token_roles=login.groups,
            right=f"RIGHT_{right.upper()}",
            kind=f"RESOURCE_KIND_{kind.upper()}",
            name=name.strip("*"),
        )
        return bool(response.allowed)

    def grpc(self, login: Login, action: str) -> bool:
        codes = grpc.StatusCode
        try:
            # A request for partitions is denied inside its response.
            return b" may not " not in self.call(login, *GRPC[action])
        except grpc.RpcError as error:
            # After several wrong secrets, a node no longer checks them.
            is_throttled = error.code() == codes.RESOURCE_EXHAUSTED and action == LOG_IN
            if is_throttled or error.code() in (codes.UNAUTHENTICATED, codes.PERMISSION_DENIED):
                return False
            if error.code() == codes.ALREADY_EXISTS:
                return True
            raise

    def http(
        self, login: Login, protocol: str, path: str, body: object, method: str | None = None
    ) -> tuple[int, bytes]:
        url = f"https://{self.cluster.address(protocol.replace('console', 'http'))}{path}"
        headers = self.credentials.headers(login) | {"content-type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, headers, method=method)
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=self.credentials.tls(login)),
        )
        try:
            response = opener.open(request, timeout=TIMEOUT_S)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read()

    def kafka_config(self, login: Login) -> dict[str, Any]:
        config: dict[str, Any] = {
            "bootstrap.servers": self.cluster.address("kafka"),
            "ssl.ca.location": self.credentials.authority,
            "security.protocol": "SASL_SSL",
            "log_level": 0,
        }
        if login.kind == "certificate":
            file, key = self.credentials.certificate(login.name)
            own = {"ssl.certificate.location": file, "ssl.key.location": key}
            return config | own | {"security.protocol": "SSL"}
        name, secret = self.credentials.pair(login)
        if login.kind == "token":
            token = secret, time.time() + 3_600
            return config | {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: token}
        return config | {"sasl.mechanism": "PLAIN", "sasl.username": name, "sasl.password": secret}

    def kafka(self, login: Login, action: str) -> bool:
        codes = confluent_kafka.KafkaError
        # None stands for a success.
        outcomes: list[Any] = []
        config = self.kafka_config(login) | {"error_cb": outcomes.append}
        client: Any
        if action == "produce":
            client = confluent_kafka.Producer(config)
            try:
                client.produce(TOPIC.name, b"a", on_delivery=lambda it, _: outcomes.append(it))
            except confluent_kafka.KafkaException as refusal:
                outcomes.append(refusal.args[0])
        else:
            reading = {"group.id": "none", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
            client = confluent_kafka.Consumer(config | reading)
            client.assign([confluent_kafka.TopicPartition(TOPIC.name, 0, 0)])
        refusals = codes.TOPIC_AUTHORIZATION_FAILED, codes._AUTHENTICATION, codes._ALL_BROKERS_DOWN
        deadline = time.monotonic() + TIMEOUT_S
        with closing(client):
            while time.monotonic() < deadline:
                if (message := client.poll(0.01)) is not None and action == "fetch":
                    outcomes.append(message.error())
                # A consumer without a subscription does not report that a topic is hidden.
                with suppress(confluent_kafka.KafkaException):
                    if error := client.list_topics(TOPIC.name, 0.05).topics[TOPIC.name].error:
                        outcomes.append(error)
                for it in outcomes:
                    if it is None or it.code() in refusals:
                        if action == "produce":
                            client.purge()
                        return it is None
        raise Failure(f"no outcome of {action} with {login}: {outcomes[-5:]}")

    def amqp(self, login: Login, action: str) -> bool:
        parameters = pika.ConnectionParameters(
            HOST,
            self.cluster.port("amqp"),
            ssl_options=pika.SSLOptions(self.credentials.tls(login), HOST),
            credentials=pika.credentials.ExternalCredentials()
            if login.kind == "certificate"
            else pika.PlainCredentials(*self.credentials.pair(login)),
        )
        try:
            with pika.BlockingConnection(parameters) as connection:
                channel = connection.channel()
                if action == "publish":
                    channel.confirm_delivery()
                    channel.basic_publish("", QUEUE.name, b"a", mandatory=True)
                else:
                    channel.basic_get(QUEUE.name, auto_ack=True)
        except pika.exceptions.AMQPError as error:
            if "ACCESS_REFUSED" not in repr(error) and "NOT_ALLOWED" not in repr(error):
                raise
            return False
        return True

    def connect_sqs(self, key: str, secret: str) -> Any:
        return boto3.Session().client(
            "sqs",
            endpoint_url=f"https://{self.cluster.address('sqs')}",
            verify=self.credentials.authority,
            region_name="us-east-1",
            aws_access_key_id=key,
            aws_secret_access_key=secret,
        )

    def call_sqs(self, login: Login, method: str, **fields: Any) -> None:
        url = f"https://{self.cluster.address('sqs')}/000000000000/{QUEUE.name}"
        getattr(self.aws(*self.credentials.pair(login)), method)(QueueUrl=url, **fields)

    def sqs(self, login: Login, action: str) -> bool:
        body = {"MessageBody": "a"} if action == "send" else {}
        try:
            self.call_sqs(login, f"{action}_message", **body)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 403:
                raise
            return False
        return True

    def kurrentdb(self, login: Login, action: str) -> bool:
        metadata = tuple(self.credentials.headers(login).items())

        # The library requires a password, and would send it instead of a token or certificate.
        class Client(kurrentdbclient.KurrentDBClient):
            def construct_call_credentials(self, *_: Any, **__: Any) -> Any:
                return grpc.metadata_call_credentials(lambda _, done: done(metadata, None))

        uri = f"kurrentdb://a:b@{self.cluster.address('kurrentdb')}"
        uri += f"?TlsCaFile={self.credentials.authority}"
        if login.kind == "certificate":
            uri += "&UserCertFile={}&UserKeyFile={}".format(
                *self.credentials.certificate(login.name)
            )
        with (
            Client(uri) as client,
            suppress(kurrent.AccessDeniedError, kurrent.UnauthenticatedError),
        ):
            if action == "append":
                event, any_version = (
                    kurrentdbclient.NewEvent("A", b"{}"),
                    kurrentdbclient.StreamState.ANY,
                )
                client.append_to_stream("a", current_version=any_version, events=event)
            else:
                client.get_stream("a", limit=1)
            return True
        return False
