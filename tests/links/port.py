"""The HTTP port of a link process."""

import http.client
import shutil
import ssl
from contextlib import closing
from pathlib import Path

from _endpoint import Endpoint
from _links import Cluster, Link, basic, until
from _programs import equal
from harness import HOST


def get(link: Link, path: str, headers: dict[str, str], authority: Path | None = None) -> int:
    connection = http.client.HTTPConnection(HOST, link.port)
    if authority:
        tls = ssl.create_default_context(cafile=authority)
        connection = http.client.HTTPSConnection(HOST, link.port, context=tls)
    with closing(connection):
        connection.request("GET", path, headers=headers)
        return connection.getresponse().status


def check_logins(folder: Path) -> None:
    """Logins of the cluster, the token without the cluster, and TLS."""
    with Cluster(folder / "cluster", 1, secure=True) as cluster, Endpoint(folder, None) as endpoint:
        cluster.command("queue", "create", "dead")
        cluster.command("queue", "create", "in", "--set=dead_letter=dead")
        cluster.create_user("hooks", "all any link.*", "read queue in")
        cluster.create_user("watcher", "describe cluster")
        cluster.create_user("ann")
        link = Link(folder, endpoint.table("a", queue='"in"', cluster=cluster.table("hooks")))
        tokens = link.env.pop("KONTIKI_LINK_METRICS_TOKEN_FILE")
        with link.run():
            until("readiness", lambda: get(link, "/status?ready", {}) == 200)
            for login, expected in [
                ({}, [401, 401]),
                (basic("hooks", "wrong password"), [401, 401]),
                (basic("ann"), [403, 403]),
                (basic("watcher"), [200, 403]),
                (basic("hooks"), [200, 200]),
                (basic("admin"), [200, 200]),
            ]:
                equal([get(link, path, login) for path in ("/metrics", "/status")], expected)
            assert "running" in link.command("status")
            (folder / "wrong").write_text("not-the-token")
            assert "running" in link.command("status", f"--metrics-token-file={folder / 'wrong'}")
            link.stop()

            link.refuses("--insecure", "run", "--dry-run", "--listen=0.0.0.0:1")
            [certificate] = cluster.authority.parent.glob("node*.crt")
            key = shutil.copy(certificate.with_suffix(".key"), folder)
            link.env["KONTIKI_LINK_LISTEN_CERT"] = str(shutil.copy(certificate, folder))
            link.env["KONTIKI_LINK_LISTEN_KEY"] = str(key)
            link.env["KONTIKI_LINK_METRICS_TOKEN_FILE"] = tokens
            link.command("run", "--dry-run", "--listen=0.0.0.0:1")
            authority = Path(shutil.copy(cluster.authority, folder))
            link.run()
            assert "running" in link.command("status")
            link.refuses("no process at", "status", f"--listen-cert={authority}")
            cluster.close()
            logins = link.headers, basic("admin"), {}
            equal([get(link, "/metrics", it, authority) for it in logins], [200, 503, 401])
            equal(get(link, "/livez", {}, authority), 200)
