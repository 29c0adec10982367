import asyncio
import base64
import logging
import subprocess
import traceback
from dataclasses import replace

import pytest
from cluster import Cluster

import kontiki
from kontiki import Security
from kontiki.security import Login, implies_tls

PASSWORD = "correct horse battery"


def certify(directory, name, *options):
    command = ["openssl", "req", "-x509", "-nodes", "-days", "2", "-subj", f"/CN={name}"]
    command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    command += ["-keyout", f"{name}.key", "-out", f"{name}.crt", *options]
    subprocess.run(command, cwd=directory, check=True, capture_output=True)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("secured")
    certify(directory, "ca")
    certify(directory, "other-ca")
    signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    certify(directory, "node", *signed, "-addext", "subjectAltName=IP:127.0.0.1,DNS:node.test")
    certify(directory, "ann", *signed, "-addext", "extendedKeyUsage=clientAuth")
    (directory / "administrator").write_text(f"admin:{PASSWORD}\n")
    (directory / "password").write_text(f"{PASSWORD}\r\n", encoding="utf-16")
    return directory


@pytest.fixture(scope="module")
def secured(files):
    settings = [
        f"tls.certificate_file={files}/node.crt",
        f"tls.key_file={files}/node.key",
        f"tls.authority_file={files}/ca.crt",
        "access.enabled=true",
        f"access.administrator_file={files}/administrator",
    ]
    admin = Security(tls_ca=files / "ca.crt", user="admin", password=PASSWORD)
    with Cluster(files, nodes=1, settings=settings, security=admin) as cluster:
        yield cluster


@pytest.fixture
def environment(files):
    return {
        "KONTIKI_TLS_CA": str(files / "ca.crt"),
        "KONTIKI_TLS_NAME": "node.test",
        "KONTIKI_USER": "admin",
        "KONTIKI_PASSWORD_FILE": str(files / "password"),
    }


def test_the_variables_of_the_command_line_apply_to_calls_and_streams(
    secured, environment, name, monkeypatch
):
    for variable, value in {**environment, "KONTIKI_BOOTSTRAP": secured.addresses[0]}.items():
        monkeypatch.setenv(variable, value)
    with kontiki.Client() as client:
        client.create_topic(name)
        client.unit().produce(name, "a").commit()
        with client.consumer(name, name, explicit_commit=True) as consumer:
            assert consumer.poll()[0].value == b"a"


def test_a_certificate_authenticates_its_user(secured, files, environment, name):
    secured.cli("user", "create", "ann", "--no-password", "--role=reader", environment=environment)
    ann = Security(tls_ca=files / "ca.crt", tls_cert=files / "ann.crt", tls_key=files / "ann.key")
    with secured.client(security=ann) as client:
        with pytest.raises(kontiki.NotFoundError):
            client.describe_queue(name)
        with pytest.raises(kontiki.DeniedError, match="ann") as raised:
            client.create_queue(name)
    assert raised.value.code == 1071


@pytest.mark.parametrize(
    "login", [{}, {"user": "admin", "password": "s3cret"}, {"token": "s3cret"}]
)
def test_wrong_credentials_are_reported_without_the_secret(secured, files, login, caplog):
    caplog.set_level(logging.DEBUG)
    security = Security(tls_ca=files / "ca.crt", **login)
    with secured.client(security=security) as client:
        with pytest.raises(kontiki.UnauthenticatedError) as raised:
            client.describe_queue("jobs")
    shown = f"{client!r} {security!r} {caplog.text} {traceback.format_exception(raised.value)}"
    assert "s3cret" not in shown and base64.b64encode(b"admin:s3cret").decode() not in shown


@pytest.mark.parametrize(("ca", "tls_name"), [("other-ca.crt", None), ("ca.crt", "other.test")])
def test_a_node_that_fails_verification_gets_no_request(secured, files, ca, tls_name):
    security = Security(tls_ca=files / ca, tls_name=tls_name, user="admin", password=PASSWORD)
    with secured.client(security=security, timeout=0.2) as client:
        with pytest.raises(kontiki.UnavailableError):
            client.create_queue("jobs")


@pytest.mark.parametrize(
    "settings",
    [
        {"user": "ann"},
        {"password": "a"},
        {"token": "a b"},
        {"token": "a", "user": "ann", "password": "a"},
        {"tls_cert": __file__},
        {"tls_ca": __file__},
        {"token_file": f"{__file__}.missing"},
        {"user": "system:serviceaccount:shop:worker", "password": "correct horse"},
    ],
)
def test_incomplete_settings_are_refused(settings):
    with pytest.raises(kontiki.InvalidError):
        kontiki.Client("127.0.0.1:1", security=Security(**settings))


@pytest.mark.parametrize("data", ["Grüße".encode("cp1252"), "Grüße".encode("utf-16")[:-1]])
def test_a_password_file_that_cannot_be_decoded_is_refused(tmp_path, data):
    path = tmp_path / "password"
    path.write_bytes(data)
    with pytest.raises(kontiki.InvalidError, match="is not UTF-8"):
        Login(Security(user="ann", password_file=path))


def test_a_token_file_is_read_again(tmp_path, monkeypatch):
    monkeypatch.setattr("kontiki.security._TOKEN_CACHE_SECONDS", 0)
    path = tmp_path / "token"
    path.write_text("one\n")
    login = Login(Security(token_file=path))
    for text, sent in [("one\n", "one"), ("", "one"), ("two", "two")]:
        path.write_text(text)
        assert login.metadata() == (("authorization", f"Bearer {sent}"),)


def test_the_asyncio_client_logs_in_for_calls_and_streams(secured, files, name):
    async def use(security):
        async with kontiki.AsyncClient(secured.addresses, security=security) as client:
            async with client.events().subscribe(name) as events:
                await client.events().append(kontiki.NewEvent(name, "E"))
                return await anext(events)

    assert asyncio.run(use(secured.security)).type == "E"
    with pytest.raises(kontiki.UnauthenticatedError):
        asyncio.run(use(Security(tls_ca=files / "ca.crt")))


def test_only_loopback_gets_credentials_without_tls() -> None:
    login = Security(token="a", allow_plain_text=False)
    for host in "localhost", "127.0.0.1", "127.8.9.1", "[::1]", "[::ffff:127.0.0.1]":
        assert not implies_tls(login, f"{host}:1"), host
    for host in "192.0.2.1", "[2001:db8::1]", "localhost.test", "127.0.0.1.test":
        assert implies_tls(login, f"{host}:1"), host
        assert not implies_tls(Security(), f"{host}:1"), host


def test_a_remote_node_without_tls_gets_credentials_only_on_request(
    cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kontiki.security._is_loopback", lambda address: False)
    login = Security(user="ann", password=PASSWORD)

    def create(security: Security) -> None:
        with cluster.client(security=security) as client:
            client.create_topic(name, exist_ok=True)

    async def create_async(security: Security) -> None:
        async with kontiki.AsyncClient(cluster.addresses, security=security) as client:
            await client.create_topic(name, exist_ok=True)

    for call in create, lambda security: asyncio.run(create_async(security)):
        monkeypatch.delenv("KONTIKI_TLS", raising=False)
        with pytest.raises(kontiki.DeniedError, match="KONTIKI_TLS=false"):
            call(login)
        call(replace(login, allow_plain_text=True))
        monkeypatch.setenv("KONTIKI_TLS", "false")
        call(login)
