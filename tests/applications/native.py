"""The gRPC examples in docs/clients, built as the manual says, with generated clients."""

import functools
import hashlib
import json
import os
import re
import shutil
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from _programs import CACHE, INSTALL_TIMEOUT_S, ROOT, Cluster, equal, run, tool
from go import go
from harness import HOST, KONTIKI, Program, Word, listens, reserve_ports, wait_until
from java import JVM

EXAMPLES = ROOT / "docs/clients"
LANGUAGES = "go", "java", "typescript"
ROLES = {"producer": "Producer", "worker": "Worker", "unit": "UnitOfWork"}
# Any five consecutive faults have every kind.
FAULTS = 5
# The largest body that nginx accepts by default.
NGINX_BODY_BYTES = 1 << 20


def build_go(folder: Path) -> None:
    plugins = ["google.golang.org/protobuf/cmd/protoc-gen-go"]
    plugins += ["google.golang.org/grpc/cmd/protoc-gen-go-grpc"]
    go(folder, "build", "-o", "bin/", *plugins)
    protoc: list[Word] = [tool("protoc") / "protoc", "-Iproto", "--go_out=.", "--go-grpc_out=."]
    files = [it.relative_to(folder) for it in folder.glob("proto/kontiki/v1/*.proto")]
    run(*protoc, *files, env={"PATH": str(folder / "bin")}, cwd=folder)
    go(folder, "build", "-o", "bin/", "./...")


def build_java(folder: Path) -> None:
    env = {"JAVA_HOME": "", "PATH": f"{tool('java')}:{os.environ['PATH']}"}
    env["MAVEN_OPTS"] = " ".join([*JVM, os.environ.get("MAVEN_OPTS", "")])
    goals = "--quiet", "--batch-mode", "compile", "dependency:copy-dependencies"
    run(tool("mvn") / "mvn", *goals, env=env, cwd=folder, timeout_s=INSTALL_TIMEOUT_S)


def build_typescript(folder: Path) -> None:
    npm, env = tool("node") / "npm", {"PATH": f"{tool('node')}:{os.environ['PATH']}"}
    run(npm, "ci", "--no-audit", "--no-fund", env=env, cwd=folder, timeout_s=INSTALL_TIMEOUT_S)
    run(npm, "run", "build", env=env, cwd=folder)


@functools.cache
def built(language: str) -> Path:
    """Returns the directory of a language's programs. They are built if a source has changed."""
    sources, proto = EXAMPLES / language, ROOT / "proto/kontiki"
    files = sorted(it for top in (sources, proto) for it in top.rglob("*") if it.is_file())
    digest = hashlib.sha256(b"".join(it.read_bytes() for it in files)).hexdigest()
    folder = CACHE / "applications/native" / language
    if not (folder / digest).exists():
        shutil.rmtree(folder, ignore_errors=True)
        shutil.copytree(sources, folder)
        shutil.copytree(proto, folder / "proto/kontiki")
        {"go": build_go, "java": build_java, "typescript": build_typescript}[language](folder)
        (folder / digest).touch()
    return folder


def command(language: str, role: str) -> list[Word]:
    folder = built(language)
    if language == "java":
        class_path = f"{folder}/target/classes:{folder}/target/dependency/*"
        return [tool("java") / "java", *JVM, "-cp", class_path, ROLES[role]]
    if language == "typescript":
        return [tool("node") / "node", folder / f"build/{role}.js"]
    return [folder / "bin" / role]


class Lane:
    """One language's programs and their objects. Feeds copy the producer's records to the queues
    of the worker and of the unit."""

    def __init__(self, language: str, name: str, addresses: str, env: dict[str, str]) -> None:
        self.language, self.name, self.addresses, self.env = language, name, addresses, env
        self.programs: dict[str, Program] = {}
        self.lines: list[str] = []

    def definitions(self) -> str:
        name = self.name
        text = f'[[topic]]\nname = "{name}"\npartitions = 3\n'
        for queue in "jobs", "inputs", "outputs", "failed":
            text += f'[[queue]]\nname = "{name}-{queue}"\n'
            if queue == "jobs":
                text += f'settings = {{ attempts_max = 3, dead_letter = "{name}-failed" }}\n'
        for queue in f"{name}-jobs", f"{name}-inputs":
            text += f'[[feed]]\nname = "{queue}"\npattern = "{name}"\nqueue = "{queue}"\n'
        return text

    def start(self, folder: Path, stack: ExitStack) -> None:
        name = self.name
        roles = {"producer": [name], "worker": [f"{name}-jobs"]}
        roles["unit"] = [f"{name}-inputs", f"{name}-outputs"]
        if self.language == "typescript":
            roles["consumer"] = [name]
        for role, objects in roles.items():
            words = [*command(self.language, role), self.addresses, *objects]
            program = Program(folder / f"{name}-{role}.log", *words, env=self.env)
            self.programs[role] = stack.enter_context(program)

    def write(self, line: str) -> None:
        self.lines.append(line)
        self.programs["producer"].tell(line)

    def printed(self, role: str) -> list[str]:
        """Returns the input lines that a program has printed. All programs must be running."""
        for program in self.programs.values():
            assert program.process.poll() is None, f"{program.log.stem} has exited"
        known = set(self.lines)
        lines = (line.removeprefix("stored ") for line in self.programs[role].lines())
        return [line for line in lines if line in known]

    def verify(self, kontiki: Callable[..., Any]) -> None:
        """Waits until the programs have finished, and accounts for every line."""
        name, jobs = self.name, set(self.lines) - {"fail"}

        def bodies(queue: str) -> list[str]:
            page = kontiki("queue", "peek", f"{name}-{queue}", "--count=1000")[0]
            return sorted(message["body"] for message in page["messages"])

        wait_until(lambda: self.printed("producer") == self.lines, f"the producer of {name}")
        wait_until(lambda: set(self.printed("worker")) == jobs, f"the worker of {name}")
        outputs = sorted(line.upper() for line in self.lines)
        wait_until(lambda: len(bodies("outputs")) >= len(outputs), f"the unit of {name}", pause_s=1)
        wait_until(lambda: not bodies("inputs") + bodies("jobs"), f"settled {name}", pause_s=1)
        equal(bodies("outputs"), outputs)
        equal(bodies("failed"), ["fail"] * self.lines.count("fail"))
        # A lost response can use an attempt without a run, so there is no lower bound.
        runs = sum("job failed" in line for line in self.programs["worker"].lines())
        assert runs <= 3 * self.lines.count("fail"), f"{name} ran the failing job {runs} times"
        records = kontiki("consume", name, "--from=earliest", "--until-end")
        equal(sorted(it["value"] for it in records), sorted(self.lines))
        for key in {it["key"] for it in records}:
            stored = [it for it in records if it["key"] == key]
            equal(len({it["partition"] for it in stored}), 1)
            equal([it["value"] for it in stored], [it for it in self.lines if it.split()[0] == key])
        if "consumer" in self.programs:
            wait_until(lambda: len(self.printed("consumer")) >= len(self.lines), "the consumer")
            equal(sorted(self.printed("consumer")), sorted(self.lines))


def json_command(env: dict[str, str], *words: str) -> list[Any]:
    """Returns the JSON values that a `kontiki` command prints."""
    text, values = run(KONTIKI, *words, "--output=json", env=env).strip(), []
    while text:
        value, end = json.JSONDecoder().raw_decode(text)
        values.append(value)
        text = text[end:].lstrip()
    return values


def prepare(folder: Path, lanes: list[Lane], more: str = "") -> Path:
    """Builds the programs, gives them their service configuration, and returns the definitions."""
    for language in LANGUAGES:
        built(language)
    (folder / "proto").symlink_to(ROOT / "proto")
    file = folder / "definitions.toml"
    file.write_text("".join(lane.definitions() for lane in lanes) + more)
    return file


@contextmanager
def nginx(folder: Path, port: int, nodes: list[str]) -> Iterator[None]:
    """Runs nginx with the block of the manual, and a new certificate in kontiki.crt."""
    page = (ROOT / "docs/reference/grpc-channels.md").read_text()
    block = re.findall(r"(?s)```nginx\n(.*?)```", page)[0].replace("443", f"{HOST}:{port}")
    block = re.sub(r"10\.0\.0\.(\d):9640", lambda found: nodes[int(found[1]) - 1], block)
    certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy"
    certificate += f" -addext subjectAltName=IP:{HOST} -keyout kontiki.key -out kontiki.crt"
    run("openssl", *certificate.split(), cwd=folder)
    kinds = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
        http {{ access_log off; {" ".join(f"{it}_temp_path {it};" for it in kinds)} {block} }}""")
    words: list[Word] = [tool("nginx") / "nginx", "-p", folder, "-c", "nginx.conf"]
    with Program(folder / "nginx.log", *words) as program:
        program.until("its port", lambda: listens(port))
        yield


def check_chaos(folder: Path) -> None:
    """All programs account for every message through each kind of fault, also behind nginx."""
    base, port = reserve_ports(), reserve_ports()
    nodes = [f"{HOST}:{base + 10 * node}" for node in range(3)]
    proxy, trust = f"{HOST}:{port}", {"KONTIKI_TLS_CA": str(folder / "kontiki.crt")}
    lanes = [Lane(it, it, ",".join(nodes), {}) for it in LANGUAGES]
    lanes += [Lane(it, f"{it}-nginx", proxy, trust) for it in LANGUAGES]
    large = f'[[topic]]\nname = "large"\nsettings.message_bytes_max = {2 * NGINX_BODY_BYTES}\n'
    flags = [f"--base-port={base}", f"--definitions={prepare(folder, lanes, large)}"]
    flags += ["--chaos", "--chaos-interval=1500ms"]
    # The faults last until this command reads a line.
    waits = ["sh", "-c", 'ln -s "$KONTIKI_CHAOS_LOG" faults && read -r line']
    with ExitStack() as stack:
        chaos = Program(folder / "chaos.log", KONTIKI, "dev", *flags, "--", *waits)
        stack.enter_context(chaos)
        stack.enter_context(nginx(folder, port, nodes))
        chaos.until("its command", (folder / "faults").exists)
        for lane in lanes:
            lane.start(folder, stack)
            lane.write("fail")
            lane.write("first job")
        for lane in lanes:
            wait_until(partial(lane.printed, "worker"), f"the first job of {lane.name}")

        def faults() -> int:
            assert chaos.process.poll() is None, "the cluster has stopped"
            return len((folder / "faults").read_text().splitlines())

        # A fault that is in progress may have begun before the programs were connected.
        last = faults() + 1 + FAULTS

        def write_until_last() -> bool:
            for lane in lanes:
                # Stay close to the producer, so that no backlog outlasts the faults.
                if len(lane.lines) - len(lane.printed("producer")) < 5:
                    lane.write(f"key{len(lane.lines) % 7} job {len(lane.lines)}")
            return faults() >= last

        wait_until(write_until_last, f"{FAULTS} faults", timeout_s=180, pause_s=0.2)
        kontiki = partial(json_command, {"KONTIKI_BOOTSTRAP": ",".join(nodes)})
        with ThreadPoolExecutor(len(lanes)) as pool:
            checks = [pool.submit(lane.verify, kontiki) for lane in lanes]
            producer, line = command("typescript", "producer"), "key " + "x" * NGINX_BODY_BYTES
            run(*producer, proxy, "large", env=trust, cwd=folder, data=line)
            for check in checks:
                check.result()
        chaos.tell()
        chaos.finish()


def check_login(folder: Path) -> None:
    """The programs use TLS and a login, and the workers extend the lease of a long job."""
    with Cluster(folder, nodes=1, secure=True) as cluster, ExitStack() as stack:
        # A list, so that each address must match the certificate.
        addresses = ",".join([cluster.address("client")] * 2)
        lanes = [Lane(it, it, addresses, cluster.login) for it in LANGUAGES]
        cluster.command("apply", prepare(folder, lanes))
        kontiki = partial(json_command, cluster.client_environment())
        for lane in lanes:
            lane.start(folder, stack)
            lane.write("long job" + "." * 8)

        def verify(lane: Lane) -> None:
            expiries: set[int] = set()

            def is_extended() -> bool:
                for message in kontiki("queue", "peek", f"{lane.name}-jobs")[0]["messages"]:
                    if message["deliveries"] == 1:
                        expiries.add(message["until_ms"])
                assert not lane.printed("worker"), f"{lane.name} has not extended its lease"
                return len(expiries) > 1

            wait_until(is_extended, "an extended lease", pause_s=0.3)
            lane.verify(kontiki)

        with ThreadPoolExecutor(len(lanes)) as pool:
            list(pool.map(verify, lanes))
