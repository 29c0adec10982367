"""Fixed scenarios, each run in an empty virtual host of both servers.

A scenario is a generator of (label, observation). It contains no expected values: the
observations on RabbitMQ are the expectation.
"""

import base64
import http.client
import json
import time
from contextlib import suppress

import pika
from harness import HOST

# The versions that behave like 4.1, which Kontiki announces. 4.0 changed `x-death` and
# the delivery limit, and 4.3 changes the delivery limit again.
ANNOUNCED = ("4.1.", "4.2.")
TIMEOUT_S = 10
# How long a scenario waits before it concludes that nothing more arrives.
QUIET_S = 0.5
AUTHORIZATION = "Basic " + base64.b64encode(b"guest:guest").decode()
QUORUM = {"x-queue-type": "quorum"}
SCENARIOS = []


def scenario(function):
    """Registers a scenario on which all versions of RabbitMQ agree."""
    SCENARIOS.append((function, ("",)))
    return function


def announced_scenario(function):
    """Registers a scenario whose observations depend on RabbitMQ's version."""
    SCENARIOS.append((function, ANNOUNCED))
    return function


def request(server, method, path, body=None, content_type="application/json"):
    """Returns the status and the decoded body of a call to the management API."""
    if not isinstance(body, bytes | None):
        body = json.dumps(body).encode()
    headers = {"Authorization": AUTHORIZATION, "Content-Type": content_type}
    connection = http.client.HTTPConnection(HOST, server.management, timeout=60)
    try:
        connection.request(method, f"/api/{path}", body, headers)
        response = connection.getresponse()
        content = response.read()
    finally:
        connection.close()
    return response.status, json.loads(content) if content else None


class Session:
    """A virtual host on one server, and the connections to it."""

    def __init__(self, server, host):
        self.server, self.host, self.connections = server, host, []
        self.api("PUT", f"vhosts/{host}")
        self.channel = self.connect()
        self.channel.confirm_delivery()

    def close(self):
        for connection in self.connections:
            with suppress(pika.exceptions.AMQPError):
                connection.close()
        self.api("DELETE", f"vhosts/{self.host}")

    def api(self, *arguments):
        return request(self.server, *arguments)

    def connect(self):
        """Returns a channel on a new connection."""
        parameters = pika.ConnectionParameters(HOST, self.server.amqp, self.host)
        self.connections.append(pika.BlockingConnection(parameters))
        return self.connections[-1].channel()

    def declare(self, queue, arguments=None):
        self.channel.queue_declare(queue, durable=True, arguments=arguments)

    def publish(self, key, count=1, exchange="", **properties):
        for number in range(count):
            self.channel.basic_publish(
                exchange, key, str(number), pika.BasicProperties(**properties)
            )

    def length(self, queue):
        return self.channel.queue_declare(queue, passive=True).method.message_count

    def until(self, condition, timeout_s=TIMEOUT_S):
        """Handles deliveries until `condition` returns a true value, or times out."""
        deadline = time.monotonic() + timeout_s
        while not (value := condition()) and time.monotonic() < deadline:
            for connection in self.connections:
                if connection.is_open:
                    connection.process_data_events(0.005)
        return value

    def wait_quietly(self):
        self.until(lambda: False, QUIET_S)

    def get(self, queue, channel=None):
        """Waits for a message, and returns its method and properties."""
        channel = channel or self.channel
        message = self.until(lambda: (got := channel.basic_get(queue))[0] and got)
        if not message:
            raise TimeoutError(f"no message arrived in queue {queue}")
        return message[:2]

    def reject(self, queue):
        self.channel.basic_reject(self.get(queue)[0].delivery_tag, requeue=False)

    def lengths(self, queues, total):
        """Waits for `total` messages in these queues, and for any surplus."""
        self.until(lambda: sum(map(self.length, queues)) >= total)
        self.wait_quietly()
        return {queue: self.length(queue) for queue in queues}


def observe(function, server):
    """Returns a scenario's observations. A failure is the last of them."""
    session, observations = Session(server, function.__name__), {}
    try:
        for label, observation in function(session):
            observations[label] = observation
    except (pika.exceptions.AMQPError, TimeoutError, LookupError) as error:
        observations["failure"] = repr(error)
    finally:
        session.close()
    return observations


def differences(expected, actual, path):
    """Yields a line for each value that differs, with its path."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key in expected | actual:
            values = expected.get(key, "(absent)"), actual.get(key, "(absent)")
            yield from differences(*values, f"{path}/{key}")
    elif expected != actual:
        yield f"{path}: RabbitMQ {expected!r}, Kontiki {actual!r}"


def compare_scenario(function, reference, ours):
    """Returns the differences between the servers in one scenario."""
    expected = observe(function, reference)
    if "failure" in expected:
        return [f"failed on RabbitMQ: {expected['failure']}"]
    return list(differences(expected, observe(function, ours), ""))
