"""The tests in go/, for sarama, kafka-go and franz-go, and examples/go."""

import functools
from pathlib import Path

from _programs import CACHE, HERE, INSTALL_TIMEOUT_S, PASSWORD, ROOT, Cluster, equal, run, tool
from harness import TIMEOUT_S, Word

TESTS = HERE / "go"
EXAMPLE = ROOT / "examples/go"


def go(module: Path, *words: Word) -> None:
    # Go must not download another toolchain, and a checkout may belong to another user.
    env = {"GOTOOLCHAIN": "local", "GOFLAGS": "-buildvcs=false"}
    run(tool("go") / "go", *words, env=env, cwd=module, timeout_s=INSTALL_TIMEOUT_S)


@functools.cache
def test_program() -> Path:
    program = CACHE / "applications/go.test"
    go(TESTS, "test", "-c", "-vet=off", "-o", program)
    return program


def run_tests(cluster: Cluster, prefix: str) -> None:
    """Runs the tests whose names start with `prefix`. They connect to node 1 first."""
    env = {"BROKERS": cluster.address("kafka")}
    env |= {"AUTHORITY": str(cluster.authority), "PASSWORD": PASSWORD}
    # Go's own timeout comes first, because it names the tests that hang.
    flags = [f"-test.run=^{prefix}", f"-test.timeout={TIMEOUT_S - 10}s"]
    output = run(test_program(), *flags, "-test.parallel=32", env=env)
    # Go also exits with status 0, after a warning, if no test has this prefix.
    equal(output, "PASS\n")


def check_clients(folder: Path) -> None:
    with Cluster(folder) as cluster:
        run_tests(cluster, "TestPlain")


def check_stopped_node(folder: Path) -> None:
    with Cluster(folder) as cluster:
        run_tests(cluster, "TestBeforeStop")
        cluster.stop(3)
        run_tests(cluster, "TestAfterStop")


def check_tls_sasl(folder: Path) -> None:
    with Cluster(folder, nodes=1, secure=True) as cluster:
        rules = ["read,write topic TestSecure*", "read group TestSecure*"]
        cluster.create_user("ann", *rules)
        for library in "sarama", "kafka-go", "franz-go":
            cluster.create_user(library)
        run_tests(cluster, "TestSecure")


def check_example(folder: Path) -> None:
    go(EXAMPLE, "build", "-o", folder / "example")
    with Cluster(folder, nodes=1) as cluster:
        for first in 0, 3:
            output = run(folder / "example", "-broker", cluster.address("kafka"))
            items = enumerate(["keyboard", "mouse", "monitor"], first)
            equal(output.splitlines(), [f"offset {at}: {item}" for at, item in items])


def lint_format(_: Path) -> None:
    folders = TESTS, EXAMPLE, ROOT / "docs/clients/go", ROOT / "tests/compare"
    equal(run(tool("go") / "gofmt", "-l", *folders), "")


def lint_vet(_: Path) -> None:
    for module in TESTS, EXAMPLE:
        go(module, "vet")
