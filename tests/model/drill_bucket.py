"""A directory of backups that is also served as an S3 bucket.

Each command has its own access key, so the drill can hold it at a chosen write, and see which
files it reads without knowing the format of a manifest.
"""

import contextlib
import http.server
import os
import re
import threading
import time
import zlib
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlparse

from harness import HOST

URL = "s3://bucket"
Response = tuple[int, bytes, dict[str, str]]


@dataclass
class Access:
    """The requests of one command."""

    is_read_only: bool = False
    # This write, counted from 1, and all later ones wait for `released`.
    hold_at: int = 0
    writes: int = 0
    # Whether a file was damaged while the command was held.
    is_disturbed: bool = False
    # The backups that it has tried to write to.
    names: set[str] = field(default_factory=set)
    reads: set[str] = field(default_factory=set)
    released: threading.Event = field(default_factory=threading.Event)

    @property
    def is_held(self) -> bool:
        return 0 < self.hold_at <= self.writes


class Bucket(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, folder: Path) -> None:
        super().__init__((HOST, 0), Handler)
        folder.mkdir()
        self.folder = folder
        self.clock_s = 0
        self.lock = threading.Lock()
        self.accesses: list[Access] = []
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def grant(self, access: Access) -> dict[str, str]:
        """Returns the environment of a command."""
        self.accesses.append(access)
        return {
            "AWS_ENDPOINT_URL": f"http://{HOST}:{self.server_port}",
            "AWS_ACCESS_KEY_ID": str(len(self.accesses) - 1),
            "AWS_SECRET_ACCESS_KEY": "test",
        }

    def paths(self) -> list[str]:
        files = (f"{top}/{it}" for top, _, names in os.walk(self.folder) for it in names)
        return sorted(it.removeprefix(f"{self.folder}/") for it in files)

    def checksums(self) -> dict[str, int]:
        with self.lock:
            return {it: zlib.crc32((self.folder / it).read_bytes()) for it in self.paths()}

    def age(self, seconds: int) -> None:
        """Lets time pass. The file system keeps the real clock, so the files become older."""
        self.clock_s += seconds
        for path in self.paths():
            modified = (self.folder / path).stat().st_mtime - seconds
            os.utime(self.folder / path, (modified, modified))

    def delete(self, path: str) -> None:
        (self.folder / path).unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            for parent in Path(path).parents[:-1]:
                (self.folder / parent).rmdir()

    def write(self, access: Access, path: str, body: bytes | None) -> Response:
        with self.lock:
            access.names.add(path.partition("/")[0])
            access.writes += 1
            is_held = access.is_held
        if is_held:
            access.released.wait()
        with self.lock:
            if access.is_read_only:
                return 403, b"<Error><Code>AccessDenied</Code></Error>", {}
            if body is None:
                self.delete(path)
                return 204, b"", {}
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_bytes(body)
            return 200, b"", {}

    def modified(self, path: str, form: str) -> str:
        return time.strftime(form, time.gmtime((self.folder / path).stat().st_mtime + self.clock_s))

    def read(self, access: Access, path: str, requested: str) -> Response:
        access.reads.add(path)
        if not (self.folder / path).is_file():
            return 404, b"<Error><Code>NoSuchKey</Code></Error>", {}
        body = (self.folder / path).read_bytes()
        headers = {"Last-Modified": self.modified(path, "%a, %d %b %Y %H:%M:%S GMT")}
        if not requested:
            return 200, body, headers
        first, last = map(int, requested.removeprefix("bytes=").split("-"))
        part = body[first : last + 1]
        headers["Content-Range"] = f"bytes {first}-{first + len(part) - 1}/{len(body)}"
        return 206 if part else 416, part, headers

    def listing(self, query: dict[str, str]) -> Response:
        prefix, files, folders = query.get("prefix", ""), [], set()
        for path in self.paths():
            if not path.startswith(prefix) or path <= query.get("start-after", ""):
                continue
            if "delimiter" in query and (end := path.find("/", len(prefix)) + 1):
                folders.add(f"<CommonPrefixes><Prefix>{path[:end]}</Prefix></CommonPrefixes>")
                continue
            size, modified = (self.folder / path).stat().st_size, self.modified(path, "%FT%TZ")
            fields = f"<Key>{path}</Key><Size>{size}</Size><LastModified>{modified}</LastModified>"
            files.append(f"<Contents>{fields}</Contents>")
        rows = "".join(files + sorted(folders))
        return 200, f"<ListBucketResult>{rows}</ListBucketResult>".encode(), {}


class Handler(http.server.BaseHTTPRequestHandler):
    server: Bucket
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, format: str, *args: object) -> None:
        pass

    def handle(self) -> None:
        # The drill kills commands.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def respond(self) -> None:
        bucket, url = self.server, urlparse(self.path)
        length = int(self.headers["Content-Length"] or 0)
        if len(body := self.rfile.read(length)) < length:
            raise ConnectionAbortedError
        (key,) = re.findall(r"Credential=(\d+)/", self.headers["Authorization"])
        access, path = bucket.accesses[int(key)], unquote(url.path)[len("/bucket/") :]
        if self.command in ("PUT", "DELETE"):
            response = bucket.write(access, path, body if self.command == "PUT" else None)
        else:
            with bucket.lock:
                if path:
                    response = bucket.read(access, path, self.headers["Range"] or "")
                else:
                    response = bucket.listing(dict(parse_qsl(url.query)))
        status, body, headers = response
        self.send_response(status)
        for name, value in (headers | {"ETag": '"1"', "Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_DELETE = respond
