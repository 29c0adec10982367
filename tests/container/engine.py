"""A minimal container engine: Buildah's image in namespaces, behind ports that nftables maps."""

import itertools
import json
import os
import random
import re
import shutil
import signal
import socketserver
import subprocess
from collections.abc import Mapping, Sequence
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from harness import KONTIKI, TIMEOUT_S, wait_until
from network import Network, run

ROOT = Path(__file__).parents[2]
# As with Docker Desktop, the host reaches a container only through its mapped ports.
FIREWALL = """table ip engine {
    chain ports { type nat hook output priority -100; }
    chain sources { type nat hook postrouting priority 100; ct status dnat masquerade; }
    chain direct {
        type filter hook output priority 0
        ct status dnat accept
        ip daddr 10.0.0.0/24 meta l4proto tcp reject with tcp reset
    }
}"""


def instruction(name: str) -> str:
    """Returns the arguments of an instruction in the image's last stage."""
    stage = (ROOT / "deploy/Containerfile").read_text().split("\nFROM ")[-1]
    return " ".join(re.findall(rf"^{name} (.*)", stage, re.MULTILINE))


def build_image(directory: Path) -> str:
    """Builds the Containerfile's last stage around the binary, and returns its root directory."""
    storage = directory / "storage.conf"
    storage.write_text(
        f'[storage]\ndriver = "vfs"\ngraphroot = "{directory}/root"\nrunroot = "{directory}/run"\n'
    )
    variables = {"CONTAINERS_STORAGE_CONF": str(storage), "BUILDAH_ISOLATION": "chroot"}

    def output(*command: str | Path) -> str:
        env = os.environ | variables | {"KONTIKI_BIN": str(KONTIKI)}
        return subprocess.check_output(command, env=env, text=True).strip()

    output(ROOT / "scripts/image", "localhost/tested")
    return output("buildah", "mount", output("buildah", "from", "--pull-never", "localhost/tested"))


class Engine:
    """The calling thread becomes the host."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.network = directory, Network()
        self.containers: list[Container] = []
        self.numbers = itertools.count(1)
        self.free_ports = random.sample(range(20_000, 30_000), 1_000)
        self.image = build_image(directory)
        run("nft", FIREWALL)
        Path("/proc/sys/net/ipv4/conf/switch/route_localnet").write_text("1")

    def add_host(self) -> tuple[str, list[str]]:
        """Returns a new address, and the start of a command that runs there."""
        number = next(self.numbers)
        return self.network.add_host(number), self.network.namespaces[number]

    def remove_containers(self) -> None:
        while self.containers:
            self.containers.pop().stop(signal.SIGKILL)
        run("nft", "flush chain ip engine ports")


class Container:
    def __init__(
        self, engine: Engine, command: Sequence[str], variables: Mapping[str, str] | None = None
    ) -> None:
        self.engine = engine
        self.command = [*json.loads(instruction("ENTRYPOINT")), *command]
        self.variables = instruction("ENV").split()
        self.variables += [f"{name}={value}" for name, value in (variables or {}).items()]
        self.root = engine.directory / f"container-{next(engine.numbers)}"
        self.output = self.root.with_suffix(".log")
        run("cp", "--archive", "--link", engine.image, self.root)
        for name in "proc", "dev":
            (self.root / name).mkdir(exist_ok=True)
        (self.root / "dev/null").touch()

    def mount(self, source: Path | str, target: str) -> None:
        shutil.copyfile(source, self.root / target.lstrip("/"))
        (self.root / target.lstrip("/")).chmod(0o444)

    def start(self, ports: Mapping[int, int | None] | None = None) -> "Container":
        """Starts at a new address. `ports` defaults to all exposed ones; None is a random port."""
        self.address, self.inside = self.engine.add_host()
        ports = ports or dict.fromkeys(map(int, instruction("EXPOSE").split()))
        self.ports = {port: to or self.engine.free_ports.pop() for port, to in ports.items()}
        rule = "add rule ip engine ports ip daddr 127.0.0.1 tcp dport {} dnat to {}:{}"
        rules = [rule.format(to, self.address, port) for port, to in self.ports.items()]
        run("nft", ";".join(rules))
        mounts = 'mount -t proc proc "$0/proc" && mount --bind /dev/null "$0/dev/null" && exec "$@"'
        isolated = ["unshare", "--pid", "--fork", "--mount", "sh", "-c", mounts, str(self.root)]
        with self.output.open("w") as output:
            self.process = subprocess.Popen(
                [*self.inside, *isolated, *self.in_root(self.command)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        self.engine.containers.append(self)
        return self

    def in_root(self, command: Sequence[str]) -> list[str]:
        chroot = [str(shutil.which("chroot")), f"--userspec={instruction('USER')}", str(self.root)]
        return ["env", "-i", *self.variables, *chroot, *command]

    def execute(self, command: Sequence[str]) -> int:
        return subprocess.run([*self.inside, *self.in_root(command)], timeout=TIMEOUT_S).returncode

    def logs(self) -> str:
        return self.output.read_text()

    def wait_ready(self) -> "Container":
        wait_until(lambda: "ready after" in self.logs() or self.process.poll() is not None)
        assert self.process.poll() is None, self.logs()
        return self

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Signals process 1 of the container, and returns its exit status."""
        if self.process.poll() is None:
            pid = self.process.pid
            for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                os.kill(int(child), number)
        return self.process.wait(TIMEOUT_S)


class DockerApi(socketserver.UnixStreamServer):
    """The requests of Docker's API with which Testcontainers runs one container."""

    container: Container
    created: dict

    def __init__(self, engine: Engine, path: Path) -> None:
        super().__init__(str(path), DockerRequest)
        self.engine = engine

    def respond(self, method: str, path: str, body: bytes) -> object:
        match method, path.split("/")[-1]:
            case "GET", "version":
                return {"ApiVersion": "1.44"}
            case "GET", "json" if "/images/" in path:
                return {"Id": "image"}
            case "POST", "create":
                self.created = json.loads(body)
                variables = dict(it.split("=", 1) for it in self.created.get("Env", []))
                self.container = Container(self.engine, self.created["Cmd"], variables)
                for volume in self.created["HostConfig"]["Binds"]:
                    self.container.mount(*volume.split(":")[:2])
                return {"Id": "container"}
            case "POST", "start":
                ports = self.created["HostConfig"]["PortBindings"]
                self.container.start({int(it.removesuffix("/tcp")): None for it in ports})
            case "GET", "json":
                return self.describe()
            case "GET", "logs":
                return self.container.logs()
            case "DELETE", "container":
                self.container.stop(signal.SIGKILL)
            case _:
                raise NotImplementedError(f"{method} {path}")
        return {}

    def describe(self) -> object:
        status, ports = "created", {}
        if self.container in self.engine.containers:
            status = "running" if self.container.process.poll() is None else "exited"
            ports = {f"{it}/tcp": [{"HostPort": to}] for it, to in self.container.ports.items()}
        return {
            "Id": "container",
            # With a terminal, the logs are plain text.
            "Config": {"Tty": True},
            "State": {"Status": status},
            "NetworkSettings": {"Ports": ports},
        }


class DockerRequest(BaseHTTPRequestHandler):
    server: DockerApi

    def respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        result = self.server.respond(self.command, self.path.split("?")[0], body)
        content = (result if isinstance(result, str) else json.dumps(result)).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_DELETE = respond
