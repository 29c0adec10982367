"""Link processes, guides whose commands are run, and helpers for all kinds of links."""

import base64
import json
import os
import re
import subprocess
import sys
import threading
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path

import _programs
from _programs import PASSWORD, ROOT, run
from harness import ENVIRONMENT, HOST, KONTIKI, Program, listens, reserve_ports, wait_until

PATIENCE_S = int(os.environ.get("LINKS_PATIENCE_S", 180))


def basic(user: str, password: str = PASSWORD) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def until(what, condition):
    return wait_until(condition, what, PATIENCE_S, pause_s=0.2)


class Cluster(_programs.Cluster):
    # These tests break endpoints, and fence or restore clusters.
    checks_losses = False

    def json(self, words):
        return json.loads(self.command("--output=json", *words.split()))

    def lines(self, words):
        output = self.command("--output=json", *words.split())
        return [json.loads(line) for line in output.splitlines()]

    def leader_of(self, name):
        """Returns the leader of a topic's or queue's first partition."""
        return self.json(f"topic describe {name}")["partitions"][0]["leader"]

    def variables(self):
        return {"KONTIKI_BOOTSTRAP": self.addresses("client")}

    def table(self, user=None):
        """Returns the cluster as a connection of a link file."""
        text = f"bootstrap = {json.dumps(self.addresses('client').split(','))}"
        if user:
            text += f', ca_file = "{self.authority}", user = "{user}"'
            text += f', password_file = "{self.folder / "password"}"'
            (self.folder / "password").write_text(PASSWORD)
        return f"{{ {text} }}"


class Link(ExitStack):
    """The file `links.toml`, and the processes that run it."""

    def __init__(self, folder, text, cluster=None):
        super().__init__()
        self.folder, self.file = folder, folder / "links.toml"
        self.file.write_text(text)
        self.port, self.starts, self.program = reserve_ports(), 0, None
        self.env = {"KONTIKI_LINK_LISTEN": f"{HOST}:{self.port}"}
        self.env |= cluster.variables() if cluster else {}
        self.headers = {}
        if "password_file" in text:
            (folder / "metrics-token").write_text("for-the-tests\n")
            self.env["KONTIKI_LINK_METRICS_TOKEN_FILE"] = str(folder / "metrics-token")
            self.headers["Authorization"] = "Bearer for-the-tests"

    def start(self, *flags):
        self.starts += 1
        log = self.folder / f"link-{self.starts}.log"
        command = KONTIKI, "link", "run", self.file, *flags
        program = self.enter_context(Program(log, *command, env=self.env))
        program.until("its start", lambda: "running" in log.read_text())
        return program

    def run(self):
        self.program = self.start()
        return self

    def run_second_copy(self):
        return self.start(f"--listen={HOST}:{reserve_ports()}")

    def kill(self):
        self.program.kill()

    def stop(self):
        self.program.process.terminate()
        self.program.finish()

    def restart(self):
        self.kill()
        self.run()

    def attempt(self, command, *flags):
        """Returns the exit status and both outputs of a `kontiki link` command."""
        done = subprocess.run(
            [KONTIKI, "link", command, self.file, *flags],
            env=ENVIRONMENT | self.env,
            capture_output=True,
            text=True,
            timeout=600,
        )
        return done.returncode, done.stdout + done.stderr

    def command(self, command, *flags):
        status, output = self.attempt(command, *flags)
        assert status == 0, f"link {command} exited with status {status}: {output}"
        return output

    def refuses(self, reason, command, *flags):
        status, output = self.attempt(command, *flags)
        assert status != 0 and reason in output, f"expected {reason!r}: {output}"

    def get(self, path):
        request = urllib.request.Request(f"http://{HOST}:{self.port}{path}", headers=self.headers)
        with urllib.request.urlopen(request) as response:
            return response.read().decode()

    def status(self, name=None):
        statuses = json.loads(self.get("/status"))
        return next(it for it in statuses if name in (None, it["name"]))

    def metric(self, name):
        lines = self.get("/metrics").splitlines()
        start = f"kontiki_link_{name}{{"
        return sum(int(it.split()[1]) for it in lines if it.startswith(start))

    def await_problem(self, text, name=None):
        def has_problem():
            return any(text in it for it in self.status(name)["problems"])

        try:
            until(f"the problem {text!r}", has_problem)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.status(name)}") from None

    def await_idle(self, name=None):
        def is_idle():
            status = self.status(name)
            return status["backlog"] == 0 and status["state"] == "running"

        try:
            until("an idle link", is_idle)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.status(name)}") from None


class Guide:
    """A page of the manual. Leaving the block fails unless all its code was used."""

    def __init__(self, name, folder, env, replacements=None):
        text = (ROOT / "docs" / name).read_text()
        for old, new in (replacements or {}).items():
            assert old in text, f"{name} lacks {old}"
            text = text.replace(old, new)
        self.blocks = re.findall(r"^```\w+\n(.*?)^```", text, re.M | re.S)
        self.unused, self.folder = set(self.blocks), folder
        (folder / "bin").mkdir()
        (folder / "bin/kontiki").symlink_to(KONTIKI)
        (folder / "examples").symlink_to(ROOT / "examples")
        path = f"{folder}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.env = {
            "PATH": path,
            "KONTIKI_LINK_LISTEN": f"{HOST}:{reserve_ports()}",
        } | env

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        assert kind or not self.unused, f"blocks were not run: {self.unused}"

    def block(self, part):
        [block] = [it for it in self.blocks if part in it]
        self.unused.discard(block)
        return block

    def run(self, part):
        command = "bash", "-euo", "pipefail", "-c", self.block(part)
        return run(*command, env=self.env, cwd=self.folder)

    def succeeds(self, part):
        try:
            return self.run(part)
        except AssertionError:
            return None

    @contextmanager
    def start(self, part, log, port=None):
        """Runs a block's only command until the `with` block ends."""
        command = "bash", "-c", f"exec {self.block(part)}"
        port = port or int(self.env["KONTIKI_LINK_LISTEN"].split(":")[1])
        with Program(self.folder / f"{log}.log", *command, env=self.env) as program:
            program.until(f"port {port}", lambda: listens(port))
            yield program


@contextmanager
def repeating(work, pause_s=0.0):
    """Calls a function again and again in a thread, and raises its exception."""
    stop, errors = threading.Event(), []

    def repeat():
        try:
            while not stop.wait(pause_s):
                work()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    if errors:
        raise errors[0]


def same_items(what, found, expected):
    """Compares two long lists, and shows only the first difference."""
    for at, (a, b) in enumerate(zip(found, expected, strict=False)):
        assert a == b, f"{what}, item {at}: expected {b!r:.200}, found {a!r:.200}"
    assert len(found) == len(expected), f"{what}: {len(found)} of {len(expected)} items"
