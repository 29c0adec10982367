"""Scrapes a pod through `kubectl port-forward`."""

import re
import ssl
import subprocess
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

from kube import KUBECTL, TIMEOUT_S, Failure, require


def get(pod: str, port: int, path: str, token: str, ca_file: Path) -> tuple[int, bytes]:
    """Each request has its own forward, because a reset connection ends one."""
    command = [*KUBECTL, "port-forward", "--address=127.0.0.1", pod, f":{port}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as forward:
        try:
            assert forward.stdout
            if not (found := re.search(r":(\d+) ->", forward.stdout.readline())):
                raise Failure(f"cannot forward port {port} of {pod}")
            tls = ssl.create_default_context(cafile=ca_file)
            connection = HTTPSConnection("localhost", int(found[1]), timeout=TIMEOUT_S, context=tls)
            with closing(connection):
                headers = {"Authorization": f"Bearer {token}"} if token else {}
                connection.request("GET", path, headers=headers)
                response = connection.getresponse()
                return response.status, response.read()
        finally:
            forward.kill()


def check_metrics(pod: str, port: int, token: str, ca_file: Path) -> None:
    """Only the token opens the metrics."""
    for sent, expected in ("", 401), (token[::-1], 401), (token, 200):
        status, body = get(pod, port, "/metrics", sent, ca_file)
        require(status == expected, f"{pod} answered a scrape with {status}, not {expected}")
        require((b"# TYPE kontiki_" in body) == (expected == 200), f"{pod} answered {body[:200]!r}")
