"""The files of a release, and their publication to a registry on loopback.

The files are those in $KONTIKI_RELEASE, or else built around a small substitute for the binary.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tarfile
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from harness import HOST, KONTIKI, TIMEOUT_S, Program, listens, reserve_ports
from test_deploy import DEPLOY, ROOT, run

VERSION = yaml.safe_load((ROOT / "helm/kontiki/Chart.yaml").read_text())["version"]
ARCHITECTURE = run("dpkg", "--print-architecture").strip()
NAME = f"kontiki-{VERSION}-{ARCHITECTURE}"
DEB = f"kontiki_{VERSION}_{ARCHITECTURE}.deb"
CHART = f"kontiki-{VERSION}.tgz"
WHEEL = f"kontiki-{VERSION}-py3-none-any.whl"
NOTICES = "usr/share/doc/kontiki/THIRD-PARTY-NOTICES"
PORT = reserve_ports()
REGISTRY = f"{HOST}:{PORT}"
GITHUB = {
    "REGISTRY": REGISTRY,
    "GITHUB_REPOSITORY_OWNER": "Some-Owner",
    "GITHUB_REPOSITORY": "Some-Owner/kontiki",
    "GITHUB_SERVER_URL": "https://git.example.com",
}


def tool(name: str) -> Path:
    return Path(subprocess.check_output([ROOT / "scripts/tool", name], text=True).strip(), name)


def skopeo(*words: str) -> str:
    return run(tool("skopeo"), "--insecure-policy", *words)


def refusal(*command: str | Path, **variables: str) -> str:
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode != 0, done.stdout
    return done.stderr


def build(program: Path, folder: Path) -> Path:
    variables = GITHUB | {"KONTIKI_BIN": str(program), "KONTIKI_PROGRAM": KONTIKI}
    run(ROOT / "scripts/release", folder, **variables, SOURCE_DATE_EPOCH="1700000000")
    return folder


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory: pytest.TempPathFactory) -> Path:
    program = tmp_path_factory.mktemp("program") / "kontiki"
    run("cc", "-o", program, DEPLOY / "tests/stand_in.c")
    # Like the simulator, it needs a library that the server does not.
    flags = ["-Wl,--no-as-needed", "-lgcc_s"]
    run("cc", "-o", f"{program}-sim", DEPLOY / "tests/stand_in.c", *flags)
    return program


@pytest.fixture(scope="module")
def built(stand_in: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(stand_in, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def release(built: Path) -> Path:
    return Path(os.environ.get("KONTIKI_RELEASE", built))


@pytest.fixture(scope="module")
def layer(release: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("image")
    skopeo("copy", f"oci-archive:{release / NAME}.oci.tar", f"dir:{folder}")
    [only] = json.loads((folder / "manifest.json").read_text())["layers"]
    return folder / str(only["digest"]).removeprefix("sha256:")


def test_the_checksums_cover_every_file(release: Path) -> None:
    lines = run("env", "-C", release, "sha256sum", "--check", "SHA256SUMS").splitlines()
    own = [f"{NAME}.{it}" for it in ["tar.gz", "oci.tar", "notices.txt", "cdx.json"]]
    assert sorted(lines) == sorted(f"{it}: OK" for it in [*own, DEB, CHART, WHEEL])


def test_the_same_program_gives_the_same_bytes(stand_in: Path, built: Path, tmp_path: Path) -> None:
    again = build(stand_in, tmp_path)
    assert (again / "SHA256SUMS").read_text() == (built / "SHA256SUMS").read_text()


def test_the_package_and_the_tarball_have_what_a_machine_needs(
    release: Path, tmp_path: Path
) -> None:
    root = tmp_path / "deb"
    run("dpkg-deb", "--raw-extract", release / DEB, root)
    run("tar", "-C", tmp_path, "-xzf", release / f"{NAME}.tar.gz")
    (root / "usr/share/kontiki/kontiki.toml").rename(root / "etc/kontiki/kontiki.toml")
    run("diff", "-r", "--exclude=DEBIAN", root, tmp_path / f"kontiki-{VERSION}")
    program = root / "usr/bin/kontiki"
    assert run(program, "version", KONTIKI_PROGRAM=KONTIKI).startswith(f"kontiki {VERSION} ")
    check = ["config", "check", "--skip-files", f"--config={root}/etc/kontiki/kontiki.toml"]
    assert run(program, *check, KONTIKI_PROGRAM=KONTIKI) == "valid\n"
    for path in [
        "usr/lib/systemd/system/kontiki.service",
        "usr/share/bash-completion/completions/kontiki",
        "usr/share/doc/kontiki/copyright",
        "usr/share/doc/kontiki/LICENSE",
    ]:
        assert (root / path).stat().st_size > 0
    assert "\nrocksdb " in (root / NOTICES).read_text()
    assert "\nlibc6 " not in (root / NOTICES).read_text()
    for script in ["preinst", "postinst", "prerm", "postrm"]:
        run("sh", "-n", root / "DEBIAN" / script)
    [glibc] = set(re.findall(r"glibc (\d\.\d+)", (ROOT / "docs/start/install.md").read_text()))
    depends = f"adduser, libc6 (>= {glibc}), libgcc-s1\n"
    assert run("dpkg-deb", "--field", release / DEB, "Depends") == depends


def test_the_package_and_the_image_have_the_simulator(
    release: Path, layer: Path, tmp_path: Path
) -> None:
    deb, image = tmp_path / "deb", tmp_path / "image"
    run("dpkg-deb", "--extract", release / DEB, deb)
    image.mkdir()
    run("tar", "-C", image, "-xf", layer)
    for root in deb, image:
        run("diff", "-r", ROOT / "simulation/scenarios", root / "usr/share/kontiki/scenarios")
        assert (root / "usr/bin/kontiki-sim").stat().st_mode & 0o777 == 0o755
    for library in re.findall(r"/(\S+)", run("ldd", image / "usr/bin/kontiki-sim")):
        assert (image / library).exists()


def test_a_release_needs_the_simulator(stand_in: Path, tmp_path: Path) -> None:
    alone = str(shutil.copy(stand_in, tmp_path))
    error = refusal(ROOT / "scripts/release", tmp_path / "out", KONTIKI_BIN=alone)
    assert "kontiki-sim not found" in error


@pytest.mark.parametrize(
    ("function", "flag", "message"),
    [
        ("_dl_find_object", "-lc", "it needs _dl_find_object@GLIBC_2.35, which glibc"),
        ("_Unwind_Resume", "-lgcc_s", "it needs libgcc_s.so.1, and only the C library"),
    ],
)
def test_a_program_that_needs_more_is_not_released(
    function: str, flag: str, message: str, tmp_path: Path
) -> None:
    source, program = tmp_path / "main.c", tmp_path / "kontiki"
    source.write_text(f"void {function}(void); int main(void) {{ {function}(); }}")
    run("cc", "-o", program, source, flag)
    assert message in refusal(ROOT / "scripts/release", tmp_path / "out", KONTIKI_BIN=str(program))
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("kind", ["oci-archive", "docker-archive"])
def test_the_image_has_the_configuration_of_the_containerfile(release: Path, kind: str) -> None:
    image = json.loads(skopeo("inspect", "--config", f"{kind}:{release / NAME}.oci.tar"))
    assert (image["os"], image["architecture"]) == ("linux", ARCHITECTURE)
    text = (DEPLOY / "Containerfile").read_text().partition("FROM scratch")[2].replace("\\\n", "")

    def values(instruction: str) -> str:
        return " ".join(re.findall(rf"^{instruction} (.*)", text, re.MULTILINE))

    assert image["config"] == {
        "User": values("USER"),
        "Env": values("ENV").split(),
        "ExposedPorts": {f"{port}/tcp": {} for port in values("EXPOSE").split()},
        "Entrypoint": ["kontiki"],
        "Cmd": ["server"],
    }


def test_the_user_of_the_image_owns_only_its_data(layer: Path) -> None:
    with tarfile.open(layer) as archive:
        entries = archive.getmembers()
    owned = [(it.name, it.uid, it.gid, it.mode) for it in entries if it.uid or it.gid]
    assert owned == [("var/lib/kontiki", 65532, 65532, 0o700)]
    assert {it.mode for it in entries if it.uid == 0} == {0o644, 0o755}


def test_the_image_resolves_names(layer: Path, release: Path, tmp_path: Path) -> None:
    run("tar", "-C", tmp_path, "-xf", layer)
    assert (tmp_path / NOTICES).read_text() == (release / f"{NAME}.notices.txt").read_text()
    assert "BEGIN CERTIFICATE" in (tmp_path / "etc/ssl/certs/ca-certificates.crt").read_text()
    (tmp_path / "etc/hosts").write_text(f"{HOST} broker\n")
    # An unprivileged container allows chroot, but not unshare.
    as_root = [] if os.getuid() == 0 else ["unshare", "--map-root-user"]
    command = [*as_root, "/usr/sbin/chroot", str(tmp_path), "/usr/bin/kontiki", "topic", "list"]
    with socket.create_server((HOST, 0)) as server:
        server.settimeout(TIMEOUT_S)
        variables = {"KONTIKI_BOOTSTRAP": f"broker:{server.getsockname()[1]}"}
        with subprocess.Popen(command, env=variables) as program:
            try:
                server.accept()[0].close()
            finally:
                program.kill()


def test_the_notices_and_the_bill_list_the_linked_code(release: Path) -> None:
    bill = json.loads((release / f"{NAME}.cdx.json").read_text())
    listing, *sections = (release / f"{NAME}.notices.txt").read_text().split("\n" + "=" * 80 + "\n")
    texts = [it.split("\n" + "-" * 80 + "\n", 1) for it in sections]
    found: dict[str, str] = {}
    for it in bill["components"]:
        title = f"{it['name']} {it['version']}"
        assert f"\n{title}: {it['licenses'][0]['expression']}" in listing
        found[it["name"]] = "".join(text for titles, text in texts if title in titles.split("\n"))
        assert len(found[it["name"]]) > 400, f"{title} has no license text"
    for name, words in {
        "rocksdb": "The LevelDB Authors",
        "lz4": "Yann Collet",
        "zstd": "Meta Platforms",
        "ring": "BoringSSL",
        "openraft": "Apache License",
        "turmoil": "Permission is hereby granted",
        "rust-std": "The Rust Project Developers",
        "libstdc++": "GCC RUNTIME LIBRARY EXCEPTION",
        "preact": "Jason Miller",
        "libc6": "GNU LESSER GENERAL PUBLIC LICENSE",
        "ca-certificates": "Mozilla Public License",
    }.items():
        assert words in found[name], name
    # Crates of tests, build scripts, macros, other systems and the workspace.
    assert not {"proptest", "bindgen", "serde_derive", "windows-sys", "kontiki-raft"} & set(found)
    needed = {url for it in bill["dependencies"] for url in it["dependsOn"]}
    assert needed == {it["bom-ref"] for it in bill["components"]}


def test_the_packaged_chart_differs_only_in_its_image(built: Path) -> None:
    values = yaml.safe_load((ROOT / "helm/kontiki/values.yaml").read_text())
    values["image"]["repository"] = f"{REGISTRY}/some-owner/kontiki"
    assert yaml.safe_load(run("helm", "show", "values", built / CHART)) == values


def test_the_chart_and_the_wheel_are_complete(release: Path) -> None:
    rendered = run("helm", "template", release / CHART, "--set=monitoring.enabled=true")
    assert "KontikiDown" in rendered and f"kontiki:{VERSION}\n" in rendered
    source = ROOT / "clients/python/src"
    modules = {str(it.relative_to(source)) for it in source.rglob("*.py")}
    with zipfile.ZipFile(release / WHEEL) as wheel:
        assert modules | {"kontiki/py.typed"} <= set(wheel.namelist())


@pytest.fixture
def publish(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """scripts/publish with another changelog, and a `gh` that saves the release in a directory."""
    for name in ["scripts", "deploy", "Cargo.toml"]:
        (tmp_path / name).symlink_to(ROOT / name)
    changes = f"## {VERSION}\n\n- See [this](docs/a.md#b).\n\n## 0.0.1\n\n- Older.\n"
    (tmp_path / "CHANGELOG.md").write_text(changes)
    (tmp_path / "gh").write_text(
        """#!/bin/sh -e
        if [ "$2" = view ]; then echo "${FAILURE:-release not found}" >&2; exec test -d page; fi
        mkdir page
        for word; do [ ! -f "$word" ] || cp "$word" page; done"""
    )
    (tmp_path / "gh").chmod(0o755)
    for name, value in (GITHUB | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}).items():
        monkeypatch.setenv(name, value)
    return tmp_path / "scripts/publish"


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[None]:
    settings = tmp_path / "registry.yml"
    settings.write_text(f"version: 0.1\nstorage: {{inmemory: {{}}}}\nhttp: {{addr: '{REGISTRY}'}}")
    with Program(tmp_path / "registry.log", tool("docker-registry"), "serve", settings) as program:
        program.until("its port", lambda: listens(PORT))
        yield


def build_for_other_architecture(folder: Path) -> Path:
    other, machine = {"amd64": ("arm64", 183), "arm64": ("amd64", 62)}[ARCHITECTURE]
    (folder / "root/usr/bin").mkdir(parents=True)
    (folder / "root/usr/bin/kontiki").write_bytes(bytes([0] * 18 + [machine, 0]))
    image = f"kontiki-{VERSION}-{other}.oci.tar"
    command = [sys.executable, str(DEPLOY / "release/archives.py"), "image"]
    run(*command, folder / "root", folder / image, "kontiki", SOURCE_DATE_EPOCH="0")
    (folder / "SHA256SUMS").write_text(run("env", "-C", folder, "sha256sum", image))
    return folder


@pytest.mark.usefixtures("registry")
def test_a_release_is_published_once(publish: Path, built: Path, tmp_path: Path) -> None:
    folders = [built, build_for_other_architecture(tmp_path / "other")]
    run(publish, f"v{VERSION}", *folders)
    image = f"{REGISTRY}/some-owner/kontiki:{VERSION}"
    for architecture in ["amd64", "arm64"]:
        words = ["--tls-verify=false", f"--override-arch={architecture}", f"docker://{image}"]
        assert json.loads(skopeo("inspect", *words))["Architecture"] == architecture
    chart = f"oci://{REGISTRY}/some-owner/charts/kontiki"
    assert f"image: {image}\n" in run("helm", "template", chart, "--plain-http")
    page = tmp_path / "page"
    assert len(run("env", "-C", page, "sha256sum", "--check", "SHA256SUMS").splitlines()) == 8
    notes = (page / "notes").read_text()
    assert f"(https://git.example.com/Some-Owner/kontiki/blob/v{VERSION}/docs/a.md#b)" in notes
    assert "Older" not in notes
    assert "exists" in refusal(publish, f"v{VERSION}", *folders)


def test_a_wrong_release_is_not_published(publish: Path, built: Path, tmp_path: Path) -> None:
    tag = f"v{VERSION}"
    run(publish, "check", tag)
    assert f"needs {tag}" in refusal(publish, "check", f"{tag}1")
    assert "REGISTRY is not set" in refusal(publish, "check", tag, REGISTRY="")
    assert "the same REGISTRY" in refusal(publish, tag, built, GITHUB_REPOSITORY_OWNER="other")
    assert "cannot check" in refusal(publish, tag, built, FAILURE="HTTP 502")
    damaged = shutil.copytree(built, tmp_path / "damaged")
    (damaged / DEB).write_text("")
    assert "is damaged" in refusal(publish, tag, damaged)
    (tmp_path / "CHANGELOG.md").write_text(f"## {VERSION} (unreleased)\n\n- New.\n")
    assert "(unreleased)" in refusal(publish, "check", tag)
    assert not (tmp_path / "page").exists()


def test_the_workflows_build_in_the_image_of_the_containerfile() -> None:
    jobs: list[dict[str, Any]] = []
    for path in (ROOT / ".github/workflows").iterdir():
        jobs += yaml.safe_load(path.read_text())["jobs"].values()
    [image] = {job["container"]["image"] for job in jobs if "container" in job}
    assert f"\nARG RUST={image}@" in (DEPLOY / "Containerfile").read_text()
