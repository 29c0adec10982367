"""The program in php/, for php-amqplib."""

from pathlib import Path

from _programs import HERE, Cluster, equal, run, tool
from harness import HOST, Word

PROGRAM = HERE / "php/jobs.php"


def php(extensions: str, *words: Word) -> str:
    """Runs Debian's PHP from the directory into which scripts/tool has unpacked it."""
    usr = tool("php").resolve().parent
    settings = [f"include_path={usr}/share/php"]
    settings += [f"extension_dir={next(usr.glob('lib/php/20*'))}"]
    settings += [f"extension={name}" for name in extensions.split()]
    env = {"LD_LIBRARY_PATH": str(next(usr.glob("lib/*-linux-gnu")))}
    flags = [f"-d{setting}" for setting in settings]
    return run(usr / "bin/php8.2", "-n", *flags, *words, env=env)


def check_amqplib(folder: Path) -> None:
    with Cluster(folder, nodes=1) as cluster:
        port = str(cluster.port("amqp"))
        output = php("mbstring sockets", PROGRAM, HOST, port, "guest", "guest")
    jobs = ["jobs 0 first new", "jobs 1 invalid new", "jobs 2 last new"]
    equal(output.splitlines(), [*jobs, "failed 1 invalid rejected"])


def lint_style(_: Path) -> None:
    extensions = "ctype simplexml tokenizer xmlwriter"
    php(extensions, tool("php") / "phpcs", "--standard=PSR12", PROGRAM)
