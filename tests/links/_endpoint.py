"""An HTTP endpoint that verifies signatures with the Standard Webhooks library."""

import base64
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import HOST, reserve_ports
from standardwebhooks import Webhook


def new_secret(file):
    file.write_text(f"whsec_{base64.b64encode(os.urandom(32)).decode()}")
    return file.read_text()


class Server(ThreadingHTTPServer):
    request_queue_size = 512

    def handle_error(self, *_):
        """A killed link leaves broken connections."""


class Endpoint:
    """`respond(path, headers, body)` returns a status, or (status, body, headers)."""

    def __init__(self, folder, respond, tls=None):
        self.respond, self.tls = respond, tls
        self.webhook = Webhook(new_secret(folder / "secret"))
        self.port = reserve_ports()
        # The path, headers and body of each request with a valid signature.
        self.requests = []

    def table(self, name, **keys):
        defaults = {"url": f'"http://{HOST}:{self.port}/{name}"'}
        defaults |= {"secret_files": '["secret"]', "allow_http": "true"}
        keys = defaults | {"allow_private": "true"} | keys
        return f"[push.{name}]\n" + "".join(f"{k} = {v}\n" for k, v in keys.items())

    def bodies(self, name):
        return [body for path, _, body in self.requests if path == f"/{name}"]

    def __enter__(self):
        endpoint = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                headers = dict(self.headers)
                endpoint.webhook.verify(body, headers, json_parse=False)
                endpoint.requests.append((self.path, headers, body))
                result = endpoint.respond(self.path[1:], headers, body)
                status, output, headers = (result, b"", {}) if isinstance(result, int) else result
                headers = {"content-length": len(output)} | headers
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(output)
                self.close_connection = headers["content-length"] != len(output)

            def log_message(self, *_):
                pass

        self.server = Server((HOST, self.port), Handler)
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()
