"""The values with which the console logs users in through an identity provider."""

import json
import re
from pathlib import Path

import yaml
from chart import CHART, render
from test_chart import run_in_pod


def test_the_documented_values_mount_the_files_and_reach_the_provider(
    tmp_path: Path,
) -> None:
    page = (CHART.parents[1] / "docs/reference/kubernetes.md").read_text()
    blocks = re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)
    [values] = [yaml.safe_load(it) for it in blocks if "oidc_client_id" in it]
    objects = render(values)
    [mount] = [it for it in objects.node["volumeMounts"] if it["name"] == "login"]
    volume = {"name": "login", "secret": {"secretName": "kontiki-login"}}
    assert volume in objects.pod["spec"]["volumes"]
    settings = objects.settings
    for name, value in values["settings"].items():
        assert f"{name.rpartition('.')[2]} = {json.dumps(value)}" in settings
        assert not name.endswith("_file") or value.startswith(mount["mountPath"])
    [rule] = values["networkPolicy"]["egress"]
    assert rule in objects["NetworkPolicy/kontiki"]["spec"]["egress"]
    checked = run_in_pod(objects, tmp_path, "config", "check", "--skip-files")
    assert (checked.returncode, checked.stdout, checked.stderr) == (0, "valid\n", "")
