"""The credentials of a drill, and the requests that find out what each login may do."""

import base64
import contextlib
import datetime
import functools
import ipaddress
import json
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import grpc
from checks import eventually, require
from clients import TIMEOUT_S
from cluster import Cluster
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from google.protobuf.message import Message
from harness import HOST
from joserfc import jwk, jwt

from kontiki.v1 import access_pb2, cluster_pb2, queue_pb2

ADMINISTRATOR = "admin"
PASSWORD = "long-enough"
# The name of a further issuer, which is the prefix of its users and roles.
PODS = "pods"
# Longer than any shift of a clock.
VALIDITY = datetime.timedelta(days=3650)
QUEUES = OPEN, SECRET, HOSTED = "rights.open", "rights.secret", "vhost:shop:jobs"
MESSAGE = queue_pb2.OutgoingMessage(body=b"hello")
LOG_IN = "log-in"
ACTIONS: dict[str, tuple[str, Message]] = {
    LOG_IN: ("Access/WhoAmI", access_pb2.WhoAmIRequest()),
    "browse-open": ("Queue/Peek", queue_pb2.PeekRequest(queue=OPEN, max_messages=1)),
    "browse-secret": ("Queue/Peek", queue_pb2.PeekRequest(queue=SECRET, max_messages=1)),
    "browse-hosted": ("Queue/Peek", queue_pb2.PeekRequest(queue=HOSTED, max_messages=1)),
    "send-open": ("Queue/Send", queue_pb2.SendRequest(queue=OPEN, messages=[MESSAGE])),
    "describe-cluster": ("Cluster/ListPartitionMoves", cluster_pb2.ListPartitionMovesRequest()),
    # It needs `alter` on `access`, and changes nothing.
    "administer": ("Access/CreateRole", access_pb2.CreateRoleRequest(name="crew")),
}


class Login(NamedTuple):
    # One of anonymous, file, password, key, certificate and token.
    kind: str
    name: str = ""
    # The claim of a token: an array, or one string.
    groups: tuple[str, ...] | str = ()

    def __str__(self) -> str:
        return f"{self.kind} {self.name!r}" + (f" in {self.groups!r}" if self.groups else "")

    @property
    def is_stored(self) -> bool:
        """Whether the cluster stores its secret, which a backup omits."""
        return self.kind in ("password", "key")


# The actions that each login may take.
Table = dict[Login, frozenset[str]]


class Credentials:
    """A certificate authority, two token issuers and an administrator, for all clusters."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.authority, self.password_file = folder / "authority.crt", folder / "password"
        self.authority_key = ec.generate_private_key(ec.SECP256R1())
        self.password_file.write_text(PASSWORD)
        (folder / "administrator").touch(0o600)
        (folder / "administrator").write_text(f"{ADMINISTRATOR}:{PASSWORD}")
        self.issuers = {it: jwk.ECKey.generate_key("P-256", {"kid": it}) for it in ("main", PODS)}
        for name, key in self.issuers.items():
            keys = {"keys": [key.as_dict(private=False)]}
            (folder / f"{name}.jwks").write_text(json.dumps(keys))
        # The id and secret of each user's latest access key.
        self.keys: dict[str, tuple[str, str]] = {}
        self.token = functools.cache(self.sign_token)
        self.certificate("authority")

    def settings(self) -> list[str]:
        certificate, key = self.certificate("node")
        return [
            f"tls.certificate_file={certificate}",
            f"tls.key_file={key}",
            f"tls.authority_file={self.authority}",
            # The applications are the same as in the model test, which has no TLS.
            "tls.plain_text=accepted",
            "access.enabled=true",
            "access.password_iterations=4096",
            f"access.administrator_file={self.folder}/administrator",
            f"access.jwks_file={self.folder}/main.jwks",
            "access.token_issuer=main",
            "access.token_audience=kontiki",
            "access.token_roles_claim=groups",
            f"access.issuers.{PODS}.jwks_file={self.folder}/{PODS}.jwks",
            f"access.issuers.{PODS}.issuer={PODS}",
            f"access.issuers.{PODS}.audience=kontiki",
            f'access.issuers.{PODS}.roles_claims=["groups"]',
        ]

    def certificate(self, name: str) -> tuple[Path, Path]:
        """Returns the files of a certificate and its key, which are created on first use."""
        file, key_file = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        if file.exists():
            return file, key_file
        is_authority, now = file == self.authority, datetime.datetime.now(datetime.UTC)
        key = self.authority_key if is_authority else ec.generate_private_key(ec.SECP256R1())
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN={it}") for it in ("authority", name))
        serial, start, end = x509.random_serial_number(), now - VALIDITY, now + VALIDITY
        builder = x509.CertificateBuilder(issuer, subject, key.public_key(), serial, start, end)
        builder = builder.add_extension(x509.BasicConstraints(is_authority, None), critical=True)
        if name == "node":
            hosts = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(HOST))])
            builder = builder.add_extension(hosts, critical=False)
        pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
        file.write_bytes(builder.sign(self.authority_key, hashes.SHA256()).public_bytes(pem))
        key_file.touch(0o600)
        key_file.write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain))
        return file, key_file

    def sign_token(self, login: Login) -> str:
        prefix, _, name = login.name.rpartition(":")
        issuer, expiry_s = prefix or "main", int(time.time() + VALIDITY.total_seconds())
        claims = {"iss": issuer, "aud": "kontiki", "exp": expiry_s, "sub": name}
        header = {"alg": "ES256", "kid": issuer}
        return jwt.encode(header, claims | {"groups": login.groups}, self.issuers[issuer])

    def metadata(self, login: Login) -> tuple[tuple[str, str], ...]:
        if login.kind in ("anonymous", "certificate"):
            return ()
        if login.kind == "token":
            return (("authorization", f"Bearer {self.token(login)}"),)
        pair = self.keys[login.name] if login.kind == "key" else (login.name, PASSWORD)
        return (("authorization", f"Basic {base64.b64encode(':'.join(pair).encode()).decode()}"),)

    def channel(self, cluster: Cluster, certified: str = "") -> grpc.Channel:
        """Connects without TLS, or with the client certificate for this name."""
        # A shared subchannel would still be backing off from the node that had the port before.
        address, options = cluster.address("client"), [("grpc.use_local_subchannel_pool", 1)]
        if not certified:
            return grpc.insecure_channel(address, options)
        file, key = self.certificate(certified)
        tls = grpc.ssl_channel_credentials(*(it.read_bytes() for it in (self.authority, key, file)))
        return grpc.secure_channel(address, tls, options)

    def start(self, channel: grpc.Channel, login: Login, action: str) -> grpc.Future:
        method, request = ACTIONS[action]
        call = channel.unary_unary(f"/kontiki.v1.{method}")
        return call.future(request.SerializeToString(), TIMEOUT_S, self.metadata(login))

    def probe(self, cluster: Cluster, logins: Iterable[Login], patience_s: float) -> Table:
        """Tries every action with each login."""
        with contextlib.ExitStack() as stack:
            shared = stack.enter_context(self.channel(cluster))
            channels = dict.fromkeys(logins, shared)
            for it in channels:
                if it.kind == "certificate":
                    channels[it] = stack.enter_context(self.channel(cluster, it.name))

            def allowed(pairs: list[tuple[Login, str]]) -> set[tuple[Login, str]]:
                calls = {it: self.start(channels[it[0]], *it) for it in pairs}
                return {it for it, call in calls.items() if is_allowed(*it, call)}

            found = eventually(lambda: allowed([(it, LOG_IN) for it in channels]), patience_s)
            # Further attempts with a wrong secret would only be throttled.
            active = [it for it in channels if not it.is_stored or (it, LOG_IN) in found]
            others = [(it, action) for it in active for action in ACTIONS if action != LOG_IN]
            found |= eventually(lambda: allowed(others), patience_s)
        return {it: frozenset(action for login, action in found if login == it) for it in channels}


def is_allowed(login: Login, action: str, call: grpc.Future) -> bool:
    code, codes = call.code(), grpc.StatusCode
    # After several failed attempts, a node no longer checks a secret.
    is_throttled = code == codes.RESOURCE_EXHAUSTED and action == LOG_IN and login.is_stored
    if is_throttled or code in (codes.UNAUTHENTICATED, codes.PERMISSION_DENIED):
        return False
    detail = f"{action} with {login} ends with {code.name}: {call.details()}"
    require(code in (codes.OK, codes.ALREADY_EXISTS), "probe", detail)
    return True
