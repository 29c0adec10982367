"""Verifies each webhook, and prints it.

Usage: python receiver.py SECRET_FILE PORT
"""

import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from standardwebhooks import Webhook, WebhookVerificationError

secret_file, port = sys.argv[1:]
webhook = Webhook(Path(secret_file).read_text().strip())


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        try:
            message = webhook.verify(body, dict(self.headers))
        except WebhookVerificationError:
            # The link keeps the message, and retries it.
            return self.send_error(401)
        except ValueError:
            # The message is not JSON, so it becomes a dead letter.
            return self.send_error(422)
        # A message can arrive again. Store its id with its effect to detect that.
        print(self.headers["webhook-id"], ascii(message), flush=True)
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()
