"""The chart as Kubernetes gets it."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import yaml

CHART = Path(__file__).parents[1] / "kontiki"
VALUE_SETS = sorted((CHART / "ci").glob("*.yaml"))
NAMESPACE = "queues"

Object = dict[str, Any]


def helm(*arguments: str | Path, values: Object | None = None) -> str:
    """What helm prints; an error has what it complains about."""
    command = [os.environ.get("HELM", "helm"), *map(str, arguments)]
    if values is not None:
        command += ["-f", "-"]
    # Helm drops a last line without a newline if its length is a multiple of 4,096.
    text = json.dumps(values) + "\n"
    done = subprocess.run(command, input=text, capture_output=True, text=True)
    if done.returncode != 0:
        raise ValueError(done.stderr + done.stdout)
    return done.stdout


def render(values: Object | None = None, chart: Path = CHART, kubernetes: str = "1.33") -> Objects:
    """The objects of an installation."""
    where = ["-n", NAMESPACE, "--kube-version", kubernetes]
    return Objects(helm("template", "kontiki", chart, *where, values=values or {}))


def hook(each: Object, suffix: str = "") -> str:
    annotations = each["metadata"].get("annotations") or {}
    return str(annotations.get(f"helm.sh/hook{suffix}", ""))


class Objects(dict[str, Object]):
    """Objects by kind and name, as in "Service/kontiki"."""

    def __init__(self, text: str) -> None:
        # The hooks of an uninstall have the names of the jobs that they delete.
        objects = [each for each in yaml.safe_load_all(text) if each and hook(each) != "pre-delete"]
        super().__init__({f"{each['kind']}/{each['metadata']['name']}": each for each in objects})

    @property
    def pod(self) -> Object:
        """The template of the nodes' pods."""
        template: Object = self["StatefulSet/kontiki"]["spec"]["template"]
        return template

    @property
    def node(self) -> Object:
        """The container in it."""
        container: Object = self.pod["spec"]["containers"][0]
        return container

    @property
    def settings(self) -> str:
        """The nodes' configuration file."""
        return str(self.pod["metadata"]["annotations"]["kontiki/config"])

    def pods(self) -> list[Object]:
        """Everything that becomes a pod."""
        owners = [each for each in self.values() if each["kind"] in ["StatefulSet", "Job"]]
        pods = [each for each in self.values() if each["kind"] == "Pod"]
        return [each["spec"]["template"] for each in owners] + pods


def upgradable(folder: Path) -> Path:
    """A copy of the chart that looks up objects in the value `global.found`."""
    copy = folder / "kontiki"
    shutil.copytree(CHART, copy)
    pattern = r'lookup "[^"]+" "(\w+)" \.Release\.Namespace (\$\w+)'
    found = r'(get .Values.global.found (printf "\1/%s" \2) | default dict)'
    for template in (*copy.rglob("*.yaml"), *copy.rglob("*.tpl")):
        template.write_text(re.sub(pattern, found, template.read_text()))
        assert "lookup" not in template.read_text(), f"{template} looks up something else"
    return copy
