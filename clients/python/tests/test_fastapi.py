import http.client
import socket
import subprocess
import sys
import uuid
from contextlib import closing
from pathlib import Path


def test_the_example_ships_an_order_and_shuts_down(cluster):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        server = subprocess.Popen(
            [sys.executable, "-m", "uvicorn", f"--fd={listener.fileno()}", "app:app"],
            cwd=Path(__file__).parents[3] / "examples/fastapi",
            env={**cluster.environment, "KONTIKI_BOOTSTRAP": cluster.addresses[0]},
            pass_fds=[listener.fileno()],
            stderr=subprocess.PIPE,
            text=True,
        )

    def call(method, path, body=None):
        with closing(http.client.HTTPConnection(*address)) as connection:
            connection.request(method, path, body, {"content-type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read().decode()

    path, order = f"/orders/{uuid.uuid4()}", '{"item":"book","quantity":2}'
    try:
        assert call("GET", f"{path}/events")[0] == 404
        assert [call("PUT", path, order)[0] for _ in range(2)] == [202, 409]
        events = f"event: Placed\ndata: {order}\n\nevent: Shipped\ndata: {{}}\n\n"
        assert call("GET", f"{path}/events") == (200, events)
    finally:
        server.terminate()
        print(log := server.communicate()[1])
    assert "shutdown complete" in log and "Traceback" not in log
