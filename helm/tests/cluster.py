"""Follows the Kubernetes guide on a real cluster, while Kafka, AMQP and gRPC clients write.

Every acknowledged message must be found. The test creates the namespace kontiki-test, and deletes
it if it succeeds. It needs capacity for five nodes and eleven volumes, and OpenSSL 3.
"""

from __future__ import annotations

import argparse
import json
import secrets
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from authority import Authority
from chart import CHART
from kube import (
    HELM,
    SPACE,
    Failure,
    Release,
    apply,
    evict,
    is_ready,
    kubectl,
    refused,
    require,
    restarts,
    run,
    secret_entry,
    use_context,
    wait_until,
)
from metrics import check_metrics
from native_load import BOTH_AUTHORITIES, USER, NativeLoad
from protocol_load import Access, ProtocolLoad, check_stored

RELEASED_COMMIT = "af276c0a"
# Release 0.2.0, whose nodes cannot run beside this release's.
FULL_STOP_COMMIT = "61ffe77"
NAMES = PRIMARY, RESTORED, STANDBY = "kontiki", "kontiki-restored", "kontiki-standby"
MISSPELLED = r"settings.telemetry\.log_level=debug"
BACKUP = "backup.enabled=true", "backup.claimName=backups", "backup.keySecretName=backup-key"
OWN_SECRETS = (
    "tls.secretName=own-tls",
    "access.secretName=own-access",
    "monitoring.secretName=token",
)
# A setting that only the released version has.
DELETED = r"settings.access\.certificate_administrators"
LINK_PATH = "/etc/kontiki/link/links.toml"
LINK_FILE = f"""
[standby.north]
store = "/backups/standby"
key_file = "standby.key"

[standby.north.primary]
bootstrap = ["{PRIMARY}.{SPACE}.svc:9640"]
ca_file = "/etc/kontiki/tls/ca.crt"
user = "admin"
password_file = "primary.password"

[standby.north.cluster]
bootstrap = ["{STANDBY}.{SPACE}.svc:9640"]
ca_file = "/etc/kontiki/tls/ca.crt"
user = "root"
password_file = "/etc/kontiki/access/password"
"""


def image_values(image: str) -> list[str]:
    repository, tag = image.rsplit(":", 1)
    return [f"image.repository={repository}", f"image.tag={tag}"]


class Scenario:
    def __init__(self, arguments: argparse.Namespace, folder: Path) -> None:
        self.folder, self.released_image = folder, arguments.released_image
        self.image = image_values(arguments.image)
        self.primary, self.restored, self.standby = (
            Release(name, [*self.image, *arguments.set]) for name in NAMES
        )
        self.authority, self.password = Authority(folder), secrets.token_hex()
        self.load: ProtocolLoad | None = None
        self.steps: list[tuple[str, float, float]] = []

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """The clients must be able to write after each step."""
        print(f"{name} ...", flush=True)
        begun = time.time()
        yield
        if load := self.load:
            ended = time.time()
            wait_until("the clients write", lambda: load.is_acknowledged_since(ended))
        self.steps.append((name, begun, time.time()))
        print(f"{name}: {time.time() - begun:.0f} s", flush=True)

    def issue_certificate(self) -> None:
        names = ["localhost"]
        for name in NAMES:
            names += [f"{name}.{SPACE}.svc", f"*.{name}-nodes.{SPACE}.svc"]
        files = self.authority.issue(names)
        apply("Secret", "own-tls", stringData={it.name: it.read_text() for it in files})

    def chart_of(self, commit: str) -> Path:
        root, archive = CHART.parents[1], self.folder / "released.tar"
        run("git", "-C", root, "archive", "-o", archive, commit, "helm", "deploy")
        run("tar", "-C", self.folder, "-xf", archive)
        return self.folder / "helm/kontiki"

    def full_stop(self, image: str) -> None:
        """Runs the commands of the upgrade page."""
        it, bodies = self.primary, [f"message-{number}" for number in range(3)]
        with self.step("install 0.2.0"):
            # A node that stops last would otherwise wait a minute for the others.
            values = *image_values(image), "stopWaitSeconds=1", "upgradeOnlyIfHealthy=true"
            it.helm("install", *values, chart=self.chart_of(FULL_STOP_COMMIT))
            it.wait_healthy(3)
            it.kontiki("queue", "create", "stored")
            for body in bodies:
                it.kontiki("queue", "send", "stored", body)
        upgrade = [*HELM, "upgrade", PRIMARY, str(CHART), "--reset-then-reuse-values"]
        upgrade += [f"--set={value}" for value in self.image]
        with self.step("refuse a rolling upgrade"):
            before = {pod["metadata"]["uid"] for pod in it.pods().values()}
            refused("stop all nodes", lambda: run(*upgrade))
            after = {pod["metadata"]["uid"] for pod in it.pods().values()}
            require(before == after, "a pod was replaced")
        with self.step("stop all nodes"):
            nodes = f"statefulset/{PRIMARY}"
            kubectl("scale", nodes, "--replicas=0")
            kubectl("wait", nodes, "--for=jsonpath={.status.replicas}=0", "--timeout=5m")
        with self.step("start all nodes"):
            is_helm_3 = run(*HELM, "version", "--short").startswith("v3")
            run(*upgrade, *([] if is_helm_3 else ["--server-side=true", "--force-conflicts"]))
            it.wait_healthy(3)
            require(not any(map(restarts, it.pods().values())), "a node has exited")
            level = it.json("cluster", "describe")["feature_level"]
            require(level == 11, f"the feature level is {level}")
            received = it.kontiki("queue", "peek", "stored")
            require(all(body in received for body in bodies), f"messages are lost: {received}")
            it.kontiki("queue", "send", "stored", "new")

    def install(self, access: Access) -> None:
        with self.step("install"):
            if self.released_image:
                old = *image_values(self.released_image), f"{DELETED}=false"
                self.primary.helm("install", *old, chart=self.chart_of(RELEASED_COMMIT))
            else:
                self.primary.helm("install")
            self.primary.wait_healthy(3)
        self.issue_certificate()
        both = secret_entry(f"{PRIMARY}-tls", "ca.crt") + secret_entry("own-tls", "ca.crt")
        apply("Secret", BOTH_AUTHORITIES, stringData={"ca.crt": both})
        login = {"username": "root", "password": self.password, "peer-secret": secrets.token_hex()}
        apply("Secret", "own-access", stringData=login | {"administrator": f"root:{self.password}"})
        apply("Secret", "token", stringData={"token": secrets.token_hex()})
        access.ca_file = self.folder / "both.crt"
        access.ca_file.write_text(both)
        access.user = USER
        access.password = self.primary.json("user", "create", USER, "--role=writer")["password"]

    def upgrade(self) -> None:
        it, first = self.primary, self.primary.revision()
        new = *self.image, f"{DELETED}=null"
        if self.released_image:
            with self.step("refuse the old image and a deleted setting"):
                refused("set image.tag", lambda: it.helm("upgrade", "image.tag=0.3.0"))
                refused("in the same upgrade", lambda: it.helm("upgrade", *self.image))
        with self.step("refuse a misspelled setting"):
            before = {pod["metadata"]["uid"] for pod in it.pods().values()}
            refused(f"{PRIMARY}-check", lambda: it.helm("upgrade", *new, MISSPELLED))
            require("log_level" in kubectl("logs", f"job/{PRIMARY}-check"), "no reason is given")
            after = {pod["metadata"]["uid"] for pod in it.pods().values()}
            require(before == after, "a pod was replaced")
        with self.step("force it, and kill an old pod"):
            it.helm("upgrade", *new, MISSPELLED, "--no-hooks")
            wait_until("a pod fails", lambda: any(map(restarts, it.pods().values())))
            kubectl("delete", "pod", f"{PRIMARY}-0", "--grace-period=1")
            wait_until("two pods are ready", lambda: sum(map(is_ready, it.pods().values())) == 2)
        with self.step("roll back"):
            it.roll_back(first)
            it.wait_healthy(3)
        with self.step("upgrade, and apply a file meanwhile"):
            apply("ConfigMap", "mine", data={"definitions.toml": '[[queue]]\nname = "applied"\n'})
            it.helm("upgrade", *new, "apply.enabled=true", "apply.configMapName=mine")
            it.wait_healthy(3)
            it.kontiki("queue", "describe", "applied")
            token = secret_entry(f"{PRIMARY}-metrics", "token")
        with self.step("roll back all nodes"):
            it.roll_back(first)
            it.wait_healthy(3)
        with self.step("upgrade, and schedule backups"):
            key = it.kontiki("key", "generate")
            apply("Secret", "backup-key", stringData={"keys": key})
            size = {"requests": {"storage": "1Gi"}}
            spec = {"accessModes": ["ReadWriteOnce"], "resources": size}
            apply("PersistentVolumeClaim", "backups", spec=spec)
            it.helm("upgrade", *new, *BACKUP)
            it.wait_healthy(3)
            it.kontiki("cluster", "raise-feature-level")
        with self.step("scrape the nodes"):
            for pod in it.pods():
                check_metrics(pod, 9642, token, self.folder / "both.crt")

    def change_authority(self) -> None:
        it = self.primary
        with self.step("refuse other Secrets"):
            refused("three upgrades", lambda: it.helm("upgrade", OWN_SECRETS[0]))
            refused("peer-secret", lambda: it.helm("upgrade", OWN_SECRETS[1]))
        for value in f"tls.caSecretName={BOTH_AUTHORITIES}", OWN_SECRETS[0], "tls.caSecretName=":
            with self.step(f"set {value}"):
                it.helm("upgrade", value)
                it.wait_healthy(3)
        with self.step("renew the certificate"):
            self.issue_certificate()
            names = list(it.pods())
            # The kubelet then updates the Secrets now, instead of within a minute.
            kubectl("annotate", "pods", *names, "renewed=yes")
            wait_until(
                "all nodes have the new certificate",
                lambda: all("reloaded TLS certificate" in kubectl("logs", it) for it in names),
            )

    def scale(self) -> None:
        it, small = self.primary, self.primary.revision()
        with self.step("scale out"):
            it.helm("upgrade", "replicas=5")
            it.wait_healthy(5)
        large = it.revision()
        with self.step("interrupt a scale-in"):
            # Without the check, the timeout ends in the scale-in job even on a slow cluster.
            flags = "replicas=3", "checkSettings=false", "--timeout=3s"
            refused("scale-in", lambda: it.helm("upgrade", *flags))
            wait_until("two nodes are removed", lambda: sum(map(is_ready, it.pods().values())) == 3)
        with self.step("upgrade with five replicas"):
            it.helm("upgrade", "--wait")
            it.wait_healthy(5)
        with self.step("scale in"):
            it.helm("upgrade", "replicas=3")
            it.wait_healthy(3)
        for revision, nodes in (large, 5), (small, 3):
            with self.step(f"roll back to {nodes} nodes"):
                it.roll_back(revision)
                it.wait_healthy(nodes)

    def lose_pods(self) -> None:
        it = self.primary
        with self.step("evict one node, but not two"):
            require(evict(f"{PRIMARY}-1"), "the disruption budget blocked the first eviction")
            require(not evict(f"{PRIMARY}-2"), "the disruption budget allowed two evictions")
            it.wait_healthy(3)
        with self.step("delete all pods"):
            kubectl("delete", "pods", *it.pods())
            it.wait_healthy(3)
        with self.step("lose a volume"):
            claim = f"pvc/data-{PRIMARY}-1", "-o=jsonpath={.metadata.uid}"
            before = kubectl("get", *claim)
            kubectl("delete", claim[0], "--wait=false")
            kubectl("delete", "pod", f"{PRIMARY}-1", "--grace-period=1")
            it.wait_healthy(3)
            require(kubectl("get", *claim) != before, "the volume was not replaced")

    def access_to(self, release: Release) -> Access:
        access = Access(release)
        access.user, access.password = "root", self.password
        access.ca_file = self.folder / "ca.crt"
        return access

    def restore(self, load: ProtocolLoad) -> None:
        it, expected = self.restored, load.snapshot()
        with self.step("back up"):
            kubectl("create", "job", "backup", f"--from=cronjob/{PRIMARY}-backup")
            kubectl("wait", "--for=condition=Complete", "job/backup", "--timeout=10m")
        with self.step("install, test and restore"), self.access_to(it) as access:
            it.helm("install", "replicas=1", *OWN_SECRETS, "encryption.secretName=backup-key")
            it.wait_healthy(1)
            run(*HELM, "test", RESTORED, "--logs")
            # The second upgrade stands for one that still has the value.
            for _ in range(2):
                it.helm("upgrade", *BACKUP, "backup.alertAfter=", "restore.enabled=true")
            it.helm("upgrade", "restore.enabled=false")
            check_stored(access, expected)
        with self.step("roll back without a running node"):
            working = it.revision()
            it.helm("upgrade", MISSPELLED, "--no-hooks")
            wait_until("the pod fails", lambda: any(map(restarts, it.pods().values())))
            it.roll_back(working)
            it.wait_healthy(1)
            it.helm("upgrade")
            self.uninstall(it)

    def switch(self, load: ProtocolLoad) -> None:
        """Applies the standby without Helm's help, as Argo CD does."""
        it, file = self.standby, self.folder / "links.toml"
        password = secret_entry(f"{PRIMARY}-access", "password")
        entries = {"standby.key": secret_entry("backup-key", "keys"), "primary.password": password}
        apply("Secret", "link", stringData=entries)
        volume = {"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}
        link = {
            "enabled": True,
            "secretName": "link",
            "podSpec": {"volumes": [volume]},
            "containerSpec": {"volumeMounts": [{"name": "backups", "mountPath": "/backups"}]},
        }

        def rendered(text: str) -> str:
            file.write_text(text)
            flags = f"--set-json=link={json.dumps(link)}", f"--set-file=link.file={file}"
            return it.helm("template", "replicas=1", *OWN_SECRETS, "--no-hooks", *flags)

        with self.access_to(it) as access:
            with self.step("render and apply a standby with a link"):
                kubectl("apply", "-f", "-", stdin=rendered(LINK_FILE))
                kubectl("rollout", "status", f"deployment/{STANDBY}-link", "--timeout=10m")
                kubectl("diff", "-f", "-", stdin=rendered(LINK_FILE))
            with self.step("keep the link that can connect"):
                (working,) = it.pods("link")
                check_metrics(working, 9690, secret_entry("token", "token"), access.ca_file)
                kubectl("exec", working, "--", "kontiki", "link", "status", LINK_PATH)
                kubectl("apply", "-f", "-", stdin=rendered(LINK_FILE.replace(":9640", ":9")))
                status = "rollout", "status", f"deployment/{STANDBY}-link", "--timeout=25s"
                refused("timed out", lambda: kubectl(*status))
                require(is_ready(it.pods("link")[working]), "the working link was replaced")
            self.load = None
            with self.step("switch to the standby"):
                promote = "link", "promote", LINK_PATH, "--planned"
                kubectl("exec", working, "--", "kontiki", *promote)
                load.ended.set()
                time.sleep(1)
                check_stored(access, load.snapshot())

    def uninstall(self, release: Release) -> None:
        run(*HELM, "uninstall", release.name)
        wait_until("the pods have stopped", lambda: not release.pods())
        jobs = kubectl("get", "jobs", "-l", f"app.kubernetes.io/instance={release.name}", "-o=name")
        require("check" not in jobs and "-restore\n" not in jobs, f"jobs are left: {jobs}")

    def report(self, lines: dict[int, tuple[float, float]]) -> None:
        """Prints the longest time from producing to consuming a record in each step."""
        # The clocks of this machine and of the nodes may differ.
        offset = min(delay for _, delay in lines.values())
        print(f"\n{'step':44} {'took':>8} {'slowest record':>16}")
        for name, begun, ended in self.steps:
            delays = [delay for at, delay in lines.values() if begun <= at <= ended]
            slowest = f"{max(delays) - offset:.2f} s" if delays else "-"
            print(f"{name:44} {ended - begun:6.1f} s {slowest:>16}")
        print(f"gRPC: each of {len(lines)} records was consumed exactly once")

    def run(self) -> None:
        with Access(self.primary) as access:
            self.install(access)
            native = NativeLoad(self.primary, access.password)
            self.load = load = ProtocolLoad(access)
            self.upgrade()
            self.change_authority()
            self.scale()
            self.lose_pods()
            self.restore(load)
            lines = native.finish()
            self.switch(load)
        with self.step("uninstall"):
            self.uninstall(self.primary)
        self.report(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--context", required=True, help="kubectl context of the cluster")
    add("--image", required=True, help="image to test, as NAME:TAG")
    add("--released-image", help=f"image of commit {RELEASED_COMMIT}, to upgrade from its chart")
    add("--full-stop-from", metavar="IMAGE", help="only test a full stop from this image of 0.2.0")
    add("--set", action="append", default=[], metavar="NAME=VALUE", help="chart value")
    add("--keep", action="store_true", help="keep the namespace")
    arguments = parser.parse_args()
    use_context(arguments.context)
    try:
        kubectl("create", "namespace", SPACE)
        with tempfile.TemporaryDirectory() as folder:
            scenario = Scenario(arguments, Path(folder))
            if arguments.full_stop_from:
                scenario.full_stop(arguments.full_stop_from)
            else:
                scenario.run()
        if not arguments.keep:
            kubectl("delete", "namespace", SPACE)
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")


if __name__ == "__main__":
    main()
