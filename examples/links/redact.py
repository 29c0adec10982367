"""A transform that replaces one field of each JSON object.

Usage: python redact.py SECRET_FILE PORT FIELD
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from standardwebhooks import Webhook, WebhookVerificationError

secret_file, port, field = sys.argv[1:]
webhook = Webhook(Path(secret_file).read_text().strip())


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        try:
            message = webhook.verify(body, dict(self.headers))
        except WebhookVerificationError:
            return self.send_error(401)
        except ValueError:
            message = None
        if self.headers.get("kontiki-source-tombstone"):
            return self.respond(b"", {"kontiki-output-tombstone": "true"})
        if not isinstance(message, dict):
            # It cannot be redacted, so it becomes a dead letter.
            return self.send_error(422)
        if field in message:
            message[field] = "[redacted]"
        self.respond(json.dumps(message).encode(), {"content-type": "application/json"})

    def respond(self, output: bytes, headers: dict[str, str]) -> None:
        self.send_response(200)
        for name, value in headers.items():
            self.send_header(name, value)
        if timestamp := self.headers.get("kontiki-source-timestamp"):
            self.send_header("kontiki-output-timestamp", timestamp)
        self.send_header("content-length", str(len(output)))
        self.end_headers()
        self.wfile.write(output)


ThreadingHTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()
