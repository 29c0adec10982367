"""The Debian package, installed by dpkg in a container that runs systemd and has no network."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import KONTIKI, TIMEOUT_S, wait_until
from test_deploy import DEPLOY, ROOT, run

pytestmark = pytest.mark.skipif(
    os.getuid() != 0 or not shutil.which("systemd-nspawn"), reason="needs root and systemd-nspawn"
)
CONFIG = "/etc/kontiki/kontiki.toml"
DROP_IN = "/etc/systemd/system/kontiki.service.d/own.conf"
INSTALL = "dpkg --force-depends --install"
# Its cluster has the feature level in /run/level, and without that file does not respond.
EARLIER_PROGRAM = """#!/bin/sh
case $1 in
server) exec sleep infinity ;;
config) echo 'client_listen = "0.0.0.0:9650"' ;;
cluster)
    case $* in *--bootstrap=127.0.0.1:9650*) ;; *) exit 1 ;; esac
    level=$(cat /run/level) && echo "cluster 6c15, feature level $level (reported by node 1)" ;;
esac
"""


class Machine:
    def __init__(self, pid: str) -> None:
        self.enter = ["nsenter", f"--target={pid}", "--all", "--root", "--wd"]

    def attempt(self, script: str, stdin: str = "") -> tuple[int, str]:
        variables = {"PATH": "/usr/sbin:/usr/bin", "KONTIKI_PROGRAM": "/opt/kontiki"}
        command = [*self.enter, "sh", "-ec", f"exec 2>&1; {script}"]
        done = subprocess.run(command, env=variables, input=stdin, capture_output=True, text=True)
        return done.returncode, done.stdout

    def run(self, script: str, stdin: str = "") -> str:
        status, output = self.attempt(script, stdin)
        assert status == 0, output
        return output

    def write(self, path: str, text: str) -> None:
        self.run(f"install -D -m 644 /dev/null {path}; cat >{path}", text)

    def node(self) -> str:
        """Returns the process id of the running node."""
        self.run("systemctl is-active kontiki")
        return self.run("systemctl show --property=MainPID kontiki")

    def start_earlier(self, version: str = "0.3.0") -> str:
        self.run(f"{INSTALL} /packages/{version}.deb; systemctl daemon-reload")
        self.run("systemctl start kontiki")
        return self.node()


def build_earlier(root: Path, package: Path, version: str) -> None:
    """A release whose configuration is a conffile, and whose node accepts any setting."""
    files = {
        CONFIG: (DEPLOY / "package/kontiki.toml").read_text(),
        "/usr/lib/systemd/system/kontiki.service": (DEPLOY / "systemd/kontiki.service").read_text(),
        "/usr/bin/kontiki": EARLIER_PROGRAM,
        "/DEBIAN/postinst": "#!/bin/sh\nadduser --system --group --no-create-home kontiki\n",
        "/DEBIAN/conffiles": f"{CONFIG}\n",
        "/DEBIAN/control": f"Package: kontiki\nVersion: {version}\nArchitecture: all\n",
    }
    for name, text in files.items():
        path = root / name[1:]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755 if text.startswith("#!") else 0o644)
    run("dpkg-deb", "--build", root, package)


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("packages")
    for name in "kontiki", "kontiki-sim":
        run("cc", "-o", folder / name, DEPLOY / "tests/stand_in.c")
    variables = {"KONTIKI_BIN": str(folder / "kontiki"), "KONTIKI_PROGRAM": KONTIKI}
    run(ROOT / "scripts/package", folder, **variables)
    next(folder.glob("*.deb")).rename(folder / "new.deb")
    for version in "0.2.0", "0.3.0":
        build_earlier(folder / version, folder / f"{version}.deb", version)
    return folder


@pytest.fixture(scope="module")
def booted(packages: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """Shares only /usr with this machine, and writes to an overlay."""
    folder = tmp_path_factory.mktemp("machine")
    root = folder / "root"
    for name in "usr", "etc/systemd", "var/lib/dpkg", "var/log":
        (root / name).mkdir(parents=True)
    for name in "bin", "sbin", "lib", "lib64":
        (root / name).symlink_to(f"usr/{name}")
    for name in "passwd", "group":
        shutil.copy(f"/usr/share/base-passwd/{name}.master", root / "etc" / name)
    shutil.copy("/etc/os-release", root / "etc")
    (root / "etc/machine-id").write_text("1" * 32 + "\n")
    (root / "etc/systemd/system.conf").write_text(
        "[Manager]\nDefaultEnvironment=KONTIKI_PROGRAM=/opt/kontiki\n"
    )
    command = ["systemd-nspawn", f"--directory={root}", "--private-network", "--register=no"]
    command += ["--keep-unit", "--console=pipe", "--link-journal=no", "--overlay=/usr::/usr"]
    command += [f"--bind-ro={packages}:/packages", f"--bind-ro={KONTIKI}:/opt/kontiki"]
    # The tests need none of the system's services.
    command += [
        f"--tmpfs=/usr/lib/systemd/system/{it}.target.wants" for it in ("sysinit", "sockets")
    ]
    command += ["--kill-signal=SIGKILL", "--boot", "systemd.unit=basic.target"]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as container:
        try:
            children = Path(f"/proc/{container.pid}/task/{container.pid}/children")

            def init() -> list[str]:
                assert container.poll() is None, "the container has ended"
                pids = children.read_text().split()
                return [it for it in pids if Path(f"/proc/{it}/comm").read_text() == "systemd\n"]

            wait_until(init, retry_on=(OSError,))
            machine = Machine(init()[0])
            wait_until(lambda: machine.attempt("systemctl is-active basic.target")[0] == 0)
            # An image for containers forbids packages to restart services.
            machine.run("rm -f /usr/sbin/policy-rc.d")
            yield machine
        finally:
            container.terminate()
            container.wait(TIMEOUT_S)


@pytest.fixture
def machine(booted: Machine) -> Iterator[Machine]:
    yield booted
    booted.run(f"dpkg --purge kontiki; rm -rf /var/lib/kontiki /run/level {DROP_IN}")
    booted.run("test ! -e /etc/kontiki")


def test_a_new_installation_needs_the_generated_login(machine: Machine) -> None:
    output = machine.run(f"{INSTALL} /packages/new.deb; systemctl start kontiki")
    [login] = [it for it in output.splitlines() if "export" in it]
    machine.run(f"{login.replace('sudo ', '')}; kontiki cluster health --wait=1min")
    status, refusal = machine.attempt("kontiki topic list")
    assert status != 0 and "authentication" in refusal
    secrets = "/etc/kontiki/administrator /etc/kontiki/peer-secret"
    assert machine.run(f"stat -c '%U:%G %a' {secrets}") == "root:kontiki 640\n" * 2
    before = machine.run("cat /etc/kontiki/*")
    assert machine.run(f"cut -d: -f2 {secrets}").split()[0] not in output
    machine.run(f"{INSTALL} /packages/new.deb")
    assert machine.run("cat /etc/kontiki/*") == before


def test_an_upgrade_restarts_the_node_without_logins(machine: Machine) -> None:
    node, files = machine.start_earlier(), machine.run("cat /etc/kontiki/*")
    machine.run(f"{INSTALL} /packages/new.deb")
    assert machine.node() != node and machine.run("cat /etc/kontiki/*") == files
    machine.run("kontiki cluster health --wait=1min; kontiki topic list")


@pytest.mark.parametrize(("version", "level"), [("0.2.0", ""), ("0.3.0", "2")])
def test_an_old_cluster_must_stop_first(machine: Machine, version: str, level: str) -> None:
    node = machine.start_earlier(version)
    if level:
        machine.write("/run/level", level)
    status, output = machine.attempt(f"{INSTALL} /packages/new.deb")
    assert status != 0 and "systemctl stop kontiki" in output
    assert ("upgrade all nodes to 0.3.0" in output) == (not level)
    assert machine.node() == node and machine.run("cat /usr/bin/kontiki") == EARLIER_PROGRAM
    machine.run(f"systemctl stop kontiki; {INSTALL} /packages/new.deb; systemctl start kontiki")
    machine.run("kontiki cluster health --wait=1min")


@pytest.mark.parametrize("level", ["3", "11"])
def test_the_previous_release_rolls(machine: Machine, level: str) -> None:
    node = machine.start_earlier()
    machine.write("/run/level", level)
    machine.run(f"{INSTALL} /packages/new.deb")
    assert machine.node() != node


def test_the_old_node_runs_until_the_new_one_can_start(machine: Machine) -> None:
    service = """[Service]
        EnvironmentFile=/etc/variables
        ExecStopPost=+/bin/touch /run/stopped
        ExecStart=
        ExecStart=/usr/bin/kontiki \\
            server --config /etc/kontiki/kontiki.toml --http-listen 0.0.0.0:9642
    """
    machine.write(DROP_IN, service)
    machine.write("/etc/variables", "KONTIKI_ACCESS__TOKEN_SPLIT_ROLES=false\n")
    node = machine.start_earlier()
    status, output = machine.attempt(f"{INSTALL} /packages/new.deb")
    assert status != 0 and "token_split_roles" in output and "dpkg --configure kontiki" in output
    machine.write("/etc/variables", "")
    status, output = machine.attempt("dpkg --force-depends --configure kontiki")
    assert status != 0 and "node.http_listen" in output
    assert machine.node() == node
    machine.run("test ! -e /run/stopped")
    machine.write("/etc/variables", "KONTIKI_INSECURE=true\n")
    machine.run("dpkg --force-depends --configure kontiki; kontiki cluster health --wait=1min")


def test_a_node_behind_a_wrapper_is_not_restarted(machine: Machine) -> None:
    machine.write(DROP_IN, "[Service]\nExecStart=\nExecStart=/bin/sleep infinity\n")
    node = machine.start_earlier()
    assert "systemctl restart kontiki" in machine.run(f"{INSTALL} /packages/new.deb")
    assert machine.node() == node
