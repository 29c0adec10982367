"""A TCP load balancer that follows /readyz, for clients that take only one address."""

import http.client
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import partial

# The interval and the timeout of a check, and the timeout of a connection attempt.
CHECK_S = 1


def start(work: Callable[[], None]) -> None:
    threading.Thread(target=work, daemon=True).start()


def copy(source: socket.socket, sink: socket.socket) -> None:
    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def is_ready(address: str, tls: ssl.SSLContext | None) -> bool:
    connection = (
        http.client.HTTPSConnection(address, timeout=CHECK_S, context=tls)
        if tls
        else http.client.HTTPConnection(address, timeout=CHECK_S)
    )
    with closing(connection), suppress(OSError, http.client.HTTPException):
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    return False


def balance(nodes: Mapping[str, str], tls: ssl.SSLContext | None) -> str:
    """Takes each node's address with its HTTP address, and returns the balancer's address.

    A connection goes to the first ready node that accepts it. As with HAProxy and Kubernetes, it
    stays there if the node is no longer ready. Only the checks use `tls`: a client's TLS ends at
    the node.
    """
    ready = dict.fromkeys(nodes, True)
    server = socket.create_server(("127.0.0.1", 0))

    def check(node: str) -> None:
        while True:
            ready[node] = is_ready(nodes[node], tls)
            time.sleep(CHECK_S)

    def forward(client: socket.socket) -> None:
        with client:
            for node in filter(ready.get, nodes):
                host, port = node.split(":")
                with suppress(OSError), socket.create_connection((host, int(port)), CHECK_S) as far:
                    far.settimeout(None)
                    start(partial(copy, client, far))
                    return copy(far, client)

    def accept() -> None:
        while True:
            start(partial(forward, server.accept()[0]))

    for node in nodes:
        start(partial(check, node))
    start(accept)
    return f"127.0.0.1:{server.getsockname()[1]}"
