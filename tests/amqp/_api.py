"""Clients for the tests of the management API and of declarations."""

import base64
import http.client
import json
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import pika
from harness import wait_until

AMQP = sys.argv[1].split(",")
MANAGEMENT = sys.argv[2].split(",")


def api(method: str, path: str, body: Any = None, status: int = 0) -> Any:
    """Asks the first node. Without a status, any success will do."""
    login = base64.b64encode(b"guest:guest").decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    connection = http.client.HTTPConnection(MANAGEMENT[0], timeout=60)
    text = None if body is None else json.dumps(body)
    connection.request(method, f"/api/{path}", text, headers)
    response = connection.getresponse()
    answer = response.read()
    connection.close()
    fits = response.status == status if status else response.status < 300
    assert fits, (method, path, response.status, answer)
    return json.loads(answer) if answer else None


def connect(host: str, node: int = -1) -> Any:
    """Connects to the last node, which has to know what the first one was told."""
    url = f"amqp://guest:guest@{AMQP[node]}/{host}"
    return pika.BlockingConnection(pika.URLParameters(url))


eventually = partial(wait_until, timeout_s=40)


def run(*tests: Callable[[str], None]) -> None:
    """Runs each test, or those named by further arguments, in a new virtual host."""
    for test in tests:
        if test.__name__ in (sys.argv[3:] or [test.__name__]):
            host = f"{test.__name__}-{time.time_ns()}"
            api("PUT", f"vhosts/{host}", {}, 201)
            test(host)
            api("DELETE", f"vhosts/{host}", status=204)
            print("ok", test.__name__)
