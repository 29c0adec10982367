"""A cluster of three nodes in a temporary folder, and the command line client."""

import base64
import http.client
import json
from contextlib import closing
from pathlib import Path
from typing import Any

from harness import HOST, DevCluster, Failure, log_tails

# The password of every user in the stored data.
PASSWORD = "only-for-this-test"
# Limits only end a test that hangs, so they are far above the usual durations.
TIMEOUT_S = 90


class Cluster(DevCluster):
    """Runs the program at $KONTIKI_BIN on the data in `folder`/data, if any."""

    # The stored messages age, so their losses depend on the date.
    checks_losses = False

    def __init__(self, folder: Path, fixtures: Path, is_restored: bool) -> None:
        # By default, the stored groups would expire a week after their last commit.
        retention = "--set=broker.groups.retention_ms=36500d"
        super().__init__(folder, retention, administrator=f"admin:{PASSWORD}")
        self.fixtures = fixtures
        # A backup has neither passwords nor access keys.
        self.is_restored = is_restored

    def __exit__(self, *error: object) -> None:
        if any(error):
            print(*log_tails(self.folder, 4), sep="\n")
        self.close()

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

    def json_text(self, command: str) -> str:
        return self.command(*command.split(), "--output=json")

    def json(self, command: str) -> Any:
        return json.loads(self.json_text(command))

    def documents(self, command: str, data: str = "") -> list[Any]:
        """Runs a command that prints any number of JSON documents."""
        text = self.command(*command.split(), "--output=json", data=data)
        documents = []
        while text := text.lstrip():
            document, end = json.JSONDecoder().raw_decode(text)
            documents.append(document)
            text = text[end:]
        return documents
