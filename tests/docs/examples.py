"""Runs the `sh` and `python` blocks of the manual on one cluster. See CONTRIBUTING.md."""

import argparse
import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import textwrap
import time
from pathlib import Path

import pages
from cluster import Cluster, clean_environment
from harness import Failure
from losses import expect_loss
from pages import ROOT, Block

BLOCK_SECONDS = 180
# A run of the whole manual must not pass because it recognized too few blocks.
PAGES_MIN = 20
LOSS = re.compile(r"<!-- loss: (\S+) (\S+) (\d+) -->")

# Each interpreter runs the files named on its standard input, and deletes those that succeed.
SHELL = r"""
last_receipt() { grep -aoE '[A-Za-z0-9_-]{31,}' "$PAGE_OUTPUT" | grep ^AQ | tail -n 1; }
trap 'echo "line $LINENO: exit status $?: $BASH_COMMAND" >&2' ERR
while read -r block_file; do
    source "$block_file" </dev/null
    rm "$block_file"
done
"""
PYTHON = """
def _run_blocks():
    import pathlib, sys
    for line in sys.stdin:
        file = pathlib.Path(line.strip())
        exec(compile(file.read_text(), file, "exec"), globals())
        file.unlink()
try:
    _run_blocks()
except BaseException:
    import os, traceback
    traceback.print_exc()
    os._exit(1)  # Without waiting for the example's threads.
"""
INTERPRETERS = {
    "sh": ["bash", "-Eeuo", "pipefail", "-c", SHELL],
    "python": [sys.executable, "-c", PYTHON],
}


class BlockError(Exception):
    pass


class Workspace:
    """The directory and the interpreters of one page."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.folder = folder
        self.directory = folder / "home"
        self.directory.mkdir()
        self.output = folder / "output"
        self.output.touch()
        (folder / "kontiki").symlink_to(cluster.binary)
        self.interpreters: dict[str, subprocess.Popen[bytes]] = {}

    def environment(self) -> dict[str, str]:
        rewrite = self.cluster.rewrite_ports
        return clean_environment() | {
            "AWS_ACCESS_KEY_ID": "example",
            "AWS_SECRET_ACCESS_KEY": "example",
            "AWS_EC2_METADATA_DISABLED": "true",
            # An example that omits the endpoint must not reach AWS.
            "AWS_ENDPOINT_URL": rewrite("http://127.0.0.1:9324"),
            "HOME": str(self.directory),
            "KONTIKI_BOOTSTRAP": rewrite("127.0.0.1:9640,127.0.0.1:9650,127.0.0.1:9660"),
            "PAGE_OUTPUT": str(self.output),
            "PATH": f"{self.folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT / "clients/python/src"),
            "PYTHONUNBUFFERED": "1",
        }

    def interpreter(self, language: str) -> subprocess.Popen[bytes]:
        if language not in self.interpreters:
            with self.output.open("a") as output:
                self.interpreters[language] = subprocess.Popen(
                    INTERPRETERS[language],
                    bufsize=0,
                    cwd=self.directory,
                    env=self.environment(),
                    stdin=subprocess.PIPE,
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                )
        return self.interpreters[language]

    def run(self, block: Block) -> None:
        # The blank lines make error messages count lines as the page does.
        padding = "\n" * (block.line - 1)
        code = self.cluster.rewrite_ports(block.code)
        if block.source:
            check_excerpt(block.code, block.source)
        if header := re.match(r"# file: (\S+)\n", code):
            file = self.directory / header[1]
            if not file.resolve().is_relative_to(self.directory.resolve()):
                raise BlockError(f"{header[1]} is outside the page's directory")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(code[header.end() :])
        elif block.language in INTERPRETERS and not block.source:
            if block.language == "sh":
                code = self.cluster.rewrite_pids(code)
                code = re.sub(r"(?<![${])\bRECEIPT\b(?!=)", "$(last_receipt)", code)
            self.execute(block.language, padding + code)

    def execute(self, language: str, code: str) -> None:
        file = self.folder / "page"
        file.write_text(code)
        process = self.interpreter(language)
        assert process.stdin
        with contextlib.suppress(BrokenPipeError):
            process.stdin.write(f"{file}\n".encode())
        deadline = time.monotonic() + BLOCK_SECONDS
        while file.exists():
            if process.poll() is not None:
                raise BlockError(f"the block exited with status {process.returncode}")
            if time.monotonic() > deadline:
                raise BlockError(f"the block did not end within {BLOCK_SECONDS} s")
            time.sleep(0.02)

    def close(self) -> None:
        """Kills the interpreters' sessions; `timeout` would leave a process group."""
        sessions = {process.pid for process in self.interpreters.values()}
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(ProcessLookupError):
                if os.getsid(pid) in sessions:
                    os.killpg(os.getpgid(pid), signal.SIGKILL)
        for process in self.interpreters.values():
            process.communicate()


def check_excerpt(code: str, source: str) -> None:
    if not (ROOT / source).is_file():
        raise BlockError(f"{source} does not exist")
    lines, length = (ROOT / source).read_text().splitlines(keepends=True), code.count("\n")
    excerpts = ("".join(lines[start : start + length]) for start in range(len(lines)))
    if code not in map(textwrap.dedent, excerpts):
        raise BlockError(f"the block is not an excerpt of {source}")


def run_page(page: Path, workspace: Workspace, verbose: bool) -> bool:
    name, started = pages.name(page), time.monotonic()
    with contextlib.closing(workspace), workspace.output.open(errors="replace") as output:
        for block in pages.blocks(page):
            try:
                workspace.run(block)
            except BlockError as error:
                tail = "".join(output.readlines()[-40:])
                return pages.report(name, [f"{name}:{block.line}: {error}\n{tail}"])
            if (printed := output.read()) and verbose:
                print(f"--- {name}:{block.line}\n{printed.rstrip()}")
    return pages.report(f"{name} ({time.monotonic() - started:.1f} s)", [])


def check_losses(cluster: Cluster) -> bool:
    try:
        cluster.check_losses()
    except Failure as failure:
        return pages.report("losses", [f"{failure}; in a page, <!-- loss: KIND NAME COUNT -->"])
    return pages.report("no undeclared loss", [])


def has_examples(page: Path) -> bool:
    return any(block.language in INTERPRETERS or block.source for block in pages.blocks(page))


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/docs examples")
    parser.add_argument("--reverse", action="store_true", help="start with the last page")
    parser.add_argument("--verbose", action="store_true", help="print the output of each block")
    parser.add_argument("pages", nargs="*", type=Path, metavar="PAGE", help="such as README.md")
    arguments = parser.parse_args()
    for page in arguments.pages:
        if not page.is_file():
            parser.error(f"no such page: {page}")
    selected = list(filter(has_examples, arguments.pages or pages.reading_order()))
    if len(selected) < (1 if arguments.pages else PAGES_MIN):
        parser.error(f"found {len(selected)} pages with examples")
    if arguments.reverse:
        selected.reverse()

    for number in signal.SIGHUP, signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    results = []
    with tempfile.TemporaryDirectory(prefix="kontiki-docs.") as folder:
        cluster = Cluster(Path(folder))
        try:
            for page in selected:
                cluster.ensure_running()
                text = page.read_text()
                # A node that is killed forgets some findings.
                if re.search(r"NODE_\d_PID", text):
                    results.append(check_losses(cluster))
                for kind, name, count in LOSS.findall(text):
                    expect_loss(kind, name, int(count))
                workspace = Workspace(cluster, Path(tempfile.mkdtemp(dir=folder)))
                results.append(run_page(page, workspace, arguments.verbose))
            cluster.ensure_running()
            results.append(check_losses(cluster))
        finally:
            cluster.close()
    return pages.summarize(results)


if __name__ == "__main__":
    sys.exit(main())
