"""A cluster of three nodes in a temporary folder, and the command line client."""

import base64
import http.client
import json
import os
import random
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
# The password of every user in the stored data.
PASSWORD = "only-for-this-test"
# Limits only end a test that hangs, so they are far above the usual durations.
TIMEOUT_S = 90

# Offsets of the first node's gateways from the base port. The offsets below 30 are
# the nodes' own: ten for each.
GATEWAYS = {"kafka": 30, "sqs": 33, "amqp": 36, "management": 39}
PORT_COUNT = 42


class Failure(Exception):
    """A failure whose message is sufficient without a traceback."""


def reserve_ports() -> tuple[int, socket.socket]:
    """Returns the first of PORT_COUNT consecutive free ports, and their reservation.

    The ports stay unbound until the nodes start. The reservation is a socket on the
    port after them, which keeps concurrent runs from choosing the same block.
    """
    # Below the ephemeral range, so that no outgoing connection takes one meanwhile.
    # Above 21700 to 21726, with which the data was written: nodes try their stored peer
    # addresses first, and must not find the nodes of a concurrent run there.
    # The other test suites use ports below 30000.
    for first in random.sample(range(30_000, 32_700, PORT_COUNT + 1), 60):
        reservation = socket.socket()
        try:
            reservation.bind((HOST, first + PORT_COUNT))
            with ExitStack() as stack:
                for port in range(first, first + PORT_COUNT):
                    stack.enter_context(socket.socket()).bind((HOST, port))
        except OSError:
            reservation.close()
            continue
        return first, reservation
    raise Failure(f"found no {PORT_COUNT} consecutive free ports")


class Cluster:
    """Runs the program at $KONTIKI_BIN on the data in `folder`/data, if any."""

    def __init__(self, folder: Path, fixtures: Path, is_restored: bool) -> None:
        self.folder = folder
        self.fixtures = fixtures
        # A backup has neither passwords nor access keys.
        self.is_restored = is_restored
        program = os.environ["KONTIKI_BIN"]
        self.binary = Path(shutil.which(program) or program).absolute()
        self.base_port, self.reservation = reserve_ports()
        self.console_port = self.base_port + 2
        # The caller's variables may name another cluster or configuration file.
        self.environment = {
            name: value for name, value in os.environ.items() if not name.startswith("KONTIKI_")
        }

    def port(self, gateway: str) -> int:
        return self.base_port + GATEWAYS[gateway]

    def fixture(self, name: str) -> str:
        return (self.fixtures / name).read_text(encoding="utf-8").strip()

    def get(self, port: int, path: str) -> Any:
        """Returns the JSON response to an administrator's GET request."""
        login = base64.b64encode(f"admin:{PASSWORD}".encode()).decode()
        with closing(http.client.HTTPConnection(HOST, port, TIMEOUT_S)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
            response = connection.getresponse()
            body = response.read().decode()
        if response.status != 200:
            raise Failure(f"GET {path} returned {response.status}: {body}")
        return json.loads(body)

    def run(
        self, *words: str, user: str = "admin", data: str = ""
    ) -> subprocess.CompletedProcess[str]:
        """Runs a client command, which may fail."""
        login = {
            "KONTIKI_BOOTSTRAP": f"{HOST}:{self.base_port}",
            "KONTIKI_USER": user,
            "KONTIKI_PASSWORD": PASSWORD,
        }
        return subprocess.run(
            [self.binary, *words],
            env=self.environment | login,
            cwd=self.folder,
            input=data,
            capture_output=True,
            encoding="utf-8",
            timeout=TIMEOUT_S,
        )

    def output(self, *words: str, data: str = "") -> str:
        """Runs a client command that must succeed."""
        result = self.run(*words, data=data)
        if result.returncode != 0:
            raise Failure(f"`kontiki {' '.join(words)}` failed: {result.stderr}")
        return result.stdout

    def json_text(self, command: str) -> str:
        return self.output(*command.split(), "--output=json")

    def json(self, command: str) -> Any:
        return json.loads(self.json_text(command))

    def documents(self, command: str, data: str = "") -> list[Any]:
        """Runs a command that prints any number of JSON documents."""
        text = self.output(*command.split(), "--output=json", data=data)
        documents = []
        while text := text.lstrip():
            document, end = json.JSONDecoder().raw_decode(text)
            documents.append(document)
            text = text[end:]
        return documents

    @contextmanager
    def running(self) -> Iterator[None]:
        administrator = self.folder / "administrator"
        administrator.touch(mode=0o600)
        administrator.write_text(f"admin:{PASSWORD}")
        command = [
            str(self.binary),
            "dev",
            "--nodes=3",
            f"--data-dir={self.folder / 'data'}",
            f"--base-port={self.base_port}",
            # Without its flag, a gateway whose port is taken is left off.
            *(f"--{gateway}-port={self.port(gateway)}" for gateway in GATEWAYS),
            "--set=access.enabled=true",
            f"--set=access.administrator_file={administrator}",
            # By default, the stored groups would expire a week after their last commit.
            "--set=broker.groups.retention_ms=36500d",
        ]
        log = self.folder / "dev.log"
        with log.open("wb") as file:
            process = subprocess.Popen(command, env=self.environment, stdout=file, stderr=file)
        try:
            wait_until_ready(process, log)
            yield
        except BaseException:
            self.print_logs()
            raise
        finally:
            # `kontiki dev` stops its nodes, and kills those that take too long.
            process.terminate()
            process.wait()

    def print_logs(self) -> None:
        for log in [self.folder / "dev.log", *sorted(self.folder.glob("data/*.log"))]:
            for line in log.read_text(errors="replace").splitlines()[-4:]:
                print(f"{log.name}: {line[:300]}")


def wait_until_ready(process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        has_exited = process.poll() is not None
        lines = log.read_text(errors="replace").splitlines()
        errors = [line for line in lines if "has ended" in line or " exited: " in line]
        if errors or has_exited:
            reason = " ".join(errors[:1] or lines[-1:])
            raise Failure(f"the cluster did not start: {reason}")
        if any(line.startswith("ready") for line in lines):
            return
        time.sleep(0.05)
    raise Failure(f"the cluster was not ready after {TIMEOUT_S} s")
