"""Backups in a real S3-compatible server: SeaweedFS on loopback."""

from __future__ import annotations

import base64
import hashlib
import hmac
import http.client
import json
import random
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from harness import KONTIKI, DevCluster, Program, reserve_ports

KEY_ID, SECRET, REGION = "test-key", "test-secret-4f1c", "us-east-1"
# How long a server has to respond.
PATIENCE_S = 120
LOCK = (
    b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>"
    b"<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>"
    b"</Rule></ObjectLockConfiguration>"
)

pytestmark = pytest.mark.skipif(not shutil.which("weed"), reason="SeaweedFS is not installed")


def put(store: str, path: str, body: bytes = b"", more: dict[str, str] | None = None) -> int:
    """Sends a request with an AWS signature (version 4), and returns its status."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{now[:8]}/{REGION}/s3/aws4_request"
    digest = hashlib.sha256(body).hexdigest()
    headers = {"host": store, "x-amz-content-sha256": digest, "x-amz-date": now}
    headers = dict(sorted((headers | (more or {})).items()))
    names = ";".join(headers)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    resource, _, query = path.partition("?")
    request = "\n".join(["PUT", resource, query, lines, names, digest])
    hashed = hashlib.sha256(request.encode()).hexdigest()
    key = f"AWS4{SECRET}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashed}"]:
        key = hmac.digest(key, part.encode(), "sha256")
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, "
        f"SignedHeaders={names}, Signature={key.hex()}"
    )
    connection = http.client.HTTPConnection(store, timeout=PATIENCE_S)
    try:
        connection.request("PUT", path, body, headers)
        return connection.getresponse().status
    except ConnectionError:
        return 0
    finally:
        connection.close()


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a server with the buckets `plain` and `locked`."""
    folder = tmp_path_factory.mktemp("s3")
    credentials = [{"accessKey": KEY_ID, "secretKey": SECRET}]
    user = {"name": "test", "credentials": credentials, "actions": ["Admin"]}
    (folder / "users.json").write_text(json.dumps({"identities": [user]}))
    base = reserve_ports()
    parts = ["s3", "master", "volume", "filer"]
    ports = [f"{part}.port{kind}" for part in parts for kind in ["", ".grpc"]]
    address, log = f"127.0.0.1:{base}", folder / "server.log"
    command = [
        *["weed", f"-logdir={folder}", "server", "-s3", f"-dir={folder}"],
        *["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"],
        *[f"-{name}={base + number}" for number, name in enumerate(ports)],
        *[f"-{part}.localSocket={folder / part}.sock" for part in ["s3", "filer"]],
        *[f"-s3.config={folder / 'users.json'}", "-s3.port.iceberg=0"],
        *["-master.peers=none", "-master.volumeSizeLimitMB=64"],
        *["-volume.max=32", "-volume.minFreeSpace=0"],
    ]
    server = Program(log, *command)
    try:
        server.until("a bucket", lambda: put(address, "/plain") == 200)
        lock = {"x-amz-bucket-object-lock-enabled": "true"}
        assert put(address, "/locked", more=lock) == 200
        assert put(address, "/locked?object-lock=", LOCK) == 200
        yield address
    finally:
        # A graceful stop takes 20 seconds. No option moves these sockets.
        server.kill()
        for number, part in enumerate(parts):
            name = f"seaweedfs-{part}-grpc-{base + 2 * number + 1}.sock"
            Path("/tmp", name).unlink(missing_ok=True)


@contextmanager
def cluster(folder: Path, store: str) -> Iterator[dict[str, str]]:
    """Runs one node, and returns the whole environment for commands."""
    with DevCluster(folder, nodes=1) as node:
        # These tests are about backups, and have no readers that could miss records.
        node.checks_losses = False
        yield {
            "KONTIKI_BOOTSTRAP": node.address("client"),
            "AWS_ENDPOINT_URL": f"http://{store}",
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_EC2_METADATA_DISABLED": "true",
        }


def kontiki(variables: dict[str, str], words: str, given: str = "", status: int = 0) -> str:
    """Returns the output, or the error if a failure is expected."""
    command = [KONTIKI, *words.split()]
    done = subprocess.run(command, env=variables, input=given, capture_output=True, text=True)
    assert done.returncode == status, done.stderr
    assert SECRET not in done.stdout + done.stderr
    return done.stderr if status else done.stdout


def backup(variables: dict[str, str], words: str) -> Any:  # noqa: ANN401
    return json.loads(kontiki(variables, f"--output=json backup {words}"))


def test_a_backup_is_restored_from_a_locked_bucket(tmp_path: Path, store: str) -> None:
    target = "s3://locked/team=a/kontiki"
    # Incompressible, and enough for two files in one shard.
    values = [base64.b64encode(random.randbytes(150_000)) for _ in range(100)]
    records = b"\n".join([*values, b""]).decode()
    with cluster(tmp_path / "old", store) as variables:
        kontiki(variables, "topic create letters --partitions=1")
        kontiki(variables, "produce letters", records)
        created = backup(variables, f"create {target}")
    assert backup(variables, f"list {target}") == [created]
    assert backup(variables, f"verify {target}") == created
    wrong = variables | {"AWS_SECRET_ACCESS_KEY": "wrong"}
    assert "SignatureDoesNotMatch" in kontiki(wrong, f"backup list {target}", status=1)
    with cluster(tmp_path / "new", store) as variables:
        assert backup(variables, f"restore {target}") == created
        restored = kontiki(variables, "consume letters --from=earliest --until-end")
    assert restored.splitlines() == records.splitlines()


@pytest.mark.parametrize("bucket", ["plain", "locked"])
def test_retention_keeps_the_newest_backups_and_those_of_other_clusters(
    tmp_path: Path, store: str, bucket: str
) -> None:
    target = f"s3://{bucket}/shared"
    with cluster(tmp_path / "theirs", store) as variables:
        theirs = backup(variables, f"create {target}")["backup"]
    with cluster(tmp_path / "ours", store) as variables:
        ours = [backup(variables, f"create {target} --keep=2") for _ in range(3)]
    names = [created["backup"] for created in ours]
    assert [created["deleted"] for created in ours] == [[], [], names[:1]]
    # SeaweedFS can list the empty directory of a deleted backup, as incomplete.
    listed = backup(variables, f"list {target}")
    complete = [one["backup"] for one in listed if one["state"] == "complete"]
    assert complete == [theirs, *names[1:]]
    for name in complete:
        backup(variables, f"verify {target} --backup={name}")


def test_a_data_directory_is_recovered_into_a_locked_bucket(tmp_path: Path, store: str) -> None:
    target = "s3://locked/recovered"
    with cluster(tmp_path / "old", store) as variables:
        kontiki(variables, "topic create letters --partitions=1")
        kontiki(variables, "produce letters", "one\ntwo\n")
    recover = f"recover {tmp_path}/old/data/node-1 --to={target} --work-dir={tmp_path}"
    report = json.loads(kontiki(variables, f"--output=json {recover}"))
    assert report["complete"], report
    with cluster(tmp_path / "new", store) as variables:
        assert backup(variables, f"restore {target}")["backup"] == report["backup"]
        restored = kontiki(variables, "consume letters --from=earliest --until-end")
    assert restored.splitlines() == ["one", "two"]
