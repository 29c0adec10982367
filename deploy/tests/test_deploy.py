"""The unit and the compose file, without running them."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

ROOT = Path(__file__).parents[2]
DEPLOY = ROOT / "deploy"
COMPOSE = DEPLOY / "compose.yaml"


def run(*command: str | Path, **variables: str) -> str:
    done = subprocess.run(
        list(map(str, command)),
        env=os.environ | variables,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd-analyze is not installed")
def test_the_unit_is_valid_and_confined(tmp_path: Path) -> None:
    unit = (DEPLOY / "systemd/kontiki.service").read_text()
    # It has to exist for the check.
    (tmp_path / "kontiki.service").write_text(unit.replace("/usr/bin/kontiki", "/bin/true"))
    assert run("systemd-analyze", "verify", tmp_path / "kontiki.service") == ""
    run(
        "systemd-analyze",
        "security",
        "--offline=yes",
        "--threshold=20",
        tmp_path / "kontiki.service",
    )


def test_the_compose_file_is_valid() -> None:
    run("check-jsonschema", "--builtin-schema", "vendor.compose-spec", COMPOSE)
    services: dict[str, dict[str, Any]] = yaml.safe_load(COMPOSE.read_text())["services"]
    for name, service in services.items():
        assert ":" in service["image"], f"{name} has no version"
        for port in service.get("ports", []):
            assert port.startswith("127.0.0.1:"), f"{name} can be reached from outside"
        for volume in service["volumes"]:
            source = volume.split(":")[0]
            assert not source.startswith("./compose") or (DEPLOY / source).exists(), source
    for name in ["one", "two", "three"]:
        variables = {key: str(value) for key, value in services[name]["environment"].items()}
        check = ["config", "check", "--skip-files"]
        assert run(os.environ["KONTIKI_BIN"], *check, **variables) == "valid\n"


def test_the_image_and_the_compose_file_expose_every_protocol() -> None:
    ports = {"9092", "9324", "5672", "15672", "2113", "8081", "9640", "9642"}
    lines = (DEPLOY / "Containerfile").read_text().splitlines()
    [exposed] = [line.split() for line in lines if line.startswith("EXPOSE ")]
    assert ports <= set(exposed)
    services = yaml.safe_load(COMPOSE.read_text())["services"]
    assert {port.split(":")[1] for port in services["one"]["ports"]} == ports
    published = [port.split(":")[1] for one in services.values() for port in one.get("ports", [])]
    assert len(set(published)) == len(published)
