"""What the chart renders, without a cluster: `cluster.py` is for the rest."""

from __future__ import annotations

import functools
import json
import os
import subprocess
from pathlib import Path

import kubernetes_validate  # type: ignore[import-untyped]
import pytest
import yaml
from chart import CHART, VALUE_SETS, Object, Objects, helm, render, upgradable
from kubernetes_validate import utils

VERSIONS = [f"1.{minor}" for minor in range(25, 38)]
# Read once, not for every object.
utils.schema_contents = functools.cache(utils.schema_contents)


@functools.cache
def complaint(text: str, version: str) -> str:
    """What a Kubernetes of that version has against an object."""
    try:
        kubernetes_validate.validate(json.loads(text), version, strict=True)
    except kubernetes_validate.SchemaNotFoundError as error:
        # Of operators, which have schemas of their own.
        return "" if "monitoring" in text or "cert-manager" in text else error.message
    except kubernetes_validate.ValidationError as error:
        return f"{list(error.path)}: {error.message}"
    return ""


def without_secrets(objects: Objects) -> list[Object]:
    """These are made anew each time, which would be validated each time."""
    return [each for name, each in objects.items() if not name.startswith("Secret/")]


@pytest.mark.parametrize("path", VALUE_SETS, ids=lambda path: path.stem)
def test_each_value_set_is_what_kubernetes_takes(path: Path) -> None:
    values = yaml.safe_load(path.read_text())
    helm("lint", "--strict", CHART, values=values)
    for version in ["1.25", "1.37"]:
        for each in without_secrets(render(values, kubernetes=version)):
            text = json.dumps(each, sort_keys=True)
            for checked in VERSIONS if version == "1.37" else [version]:
                assert not complaint(text, checked), f"{each['kind']} for {checked}"


@pytest.mark.parametrize("path", VALUE_SETS, ids=lambda path: path.stem)
def test_a_node_takes_its_settings(path: Path, tmp_path: Path) -> None:
    objects = render(yaml.safe_load(path.read_text()))
    checked = run_in_pod(objects, tmp_path, "config", "check", "--skip-files")
    assert (checked.returncode, checked.stdout, checked.stderr) == (0, "valid\n", "")


def test_the_console_allows_the_services_and_given_hosts(tmp_path: Path) -> None:
    settings = {
        "console.mode": "read",
        "console.allowed_hosts": "a.example,*.b.example",
    }
    objects = render({"settings": settings})
    printed = run_in_pod(objects, tmp_path, "config", "print", "--output=json")
    assert json.loads(printed.stdout)["console"] == {
        "mode": "read",
        "history_bytes_max": 32 << 20,
        "url": None,
        "oidc_client_id": None,
        "oidc_client_secret_file": None,
        "oidc_scopes": "openid profile email",
        "oidc_authority_file": None,
        "allowed_hosts": [
            "kontiki",
            "kontiki.queues.svc",
            "kontiki.queues.svc.cluster.local",
            "*.kontiki-nodes.queues.svc",
            "*.kontiki-nodes.queues.svc.cluster.local",
            "a.example",
            "*.b.example",
        ],
    }


def run_in_pod(objects: Objects, tmp_path: Path, *words: str) -> subprocess.CompletedProcess[str]:
    """Runs a command with the configuration file and the variables of a node."""
    config = objects["ConfigMap/" + objects_name(objects)]["data"]
    template = objects["StatefulSet/" + objects_name(objects)]["spec"]["template"]
    (tmp_path / "kontiki.toml").write_text(template["metadata"]["annotations"]["kontiki/config"])
    variables = {"POD_NAME": "kontiki-2", "KONTIKI_INITIAL_MEMBERS": config["members"]}
    for each in node_of(objects)["env"]:
        if "value" in each:
            name = variables["POD_NAME"]
            variables[each["name"]] = each["value"].replace("$(POD_NAME)", name)
    variables["KONTIKI_CONFIG"] = str(tmp_path / "kontiki.toml")
    command = [os.environ["KONTIKI_BIN"], *words]
    return subprocess.run(command, env=variables, capture_output=True, text=True)


def objects_name(objects: Objects) -> str:
    return next(name for name in objects if name.startswith("StatefulSet/")).split("/")[1]


def node_of(objects: Objects) -> Object:
    spec = objects["StatefulSet/" + objects_name(objects)]["spec"]["template"]["spec"]
    container: Object = spec["containers"][0]
    return container


def test_neither_scaling_nor_certificates_restart_nodes() -> None:
    three, five = render({"replicas": 3}), render({"replicas": 5})
    assert three["Secret/kontiki-tls"]["data"] != five["Secret/kontiki-tls"]["data"]
    assert three["ConfigMap/kontiki"]["data"]["members"].count("=") == 3
    assert five["ConfigMap/kontiki"]["data"]["members"].count("=") == 5
    assert three.pod == five.pod
    assert three.pod != render({"settings": {"raft.heartbeat_ms": 100}}).pod


def test_a_new_chart_restarts_nodes_only_for_a_new_image(tmp_path: Path) -> None:
    chart = upgradable(tmp_path)
    about = yaml.safe_load((chart / "Chart.yaml").read_text())
    about |= {"version": "9.9.9", "appVersion": "9.9.9"}
    (chart / "Chart.yaml").write_text(yaml.safe_dump(about))
    values = {"image": {"tag": "1"}, "global": {"found": {}}}
    old, new = render(values), render(values, chart)
    assert old["StatefulSet/kontiki"]["metadata"] != new["StatefulSet/kontiki"]["metadata"]
    # Neither may change: the pods would restart, and Kubernetes refuses the rest of it.
    assert old["StatefulSet/kontiki"]["spec"] == new["StatefulSet/kontiki"]["spec"]


def test_what_was_generated_stays(tmp_path: Path) -> None:
    chart = upgradable(tmp_path)

    def upgrade(found: Object, **values: object) -> Objects:
        return render({"global": {"found": found}, "replicas": 3} | values, chart)

    def data(objects: Objects, name: str) -> Object:
        secret: Object = objects[f"Secret/kontiki-{name}"]["data"]
        return secret

    first = upgrade({})
    second = upgrade(first, replicas=5)
    for name in ["tls", "authority", "access", "metrics"]:
        assert data(first, name) == data(second, name)
        assert (
            first[f"Secret/kontiki-{name}"]["metadata"]["annotations"]["helm.sh/resource-policy"]
            == "keep"
        )

    # Another name needs another certificate, from the authority that clients trust.
    third = upgrade(second, tls={"dnsNames": ["kontiki.example.com"]})
    assert data(second, "authority") == data(third, "authority")
    assert data(second, "tls")["ca.crt"] == data(third, "tls")["ca.crt"]
    assert data(second, "tls")["tls.crt"] != data(third, "tls")["tls.crt"]
    del third["Secret/kontiki-tls"]
    renewed = upgrade(third, tls={"dnsNames": ["kontiki.example.com"]})
    assert data(second, "tls")["ca.crt"] == data(renewed, "tls")["ca.crt"]


def test_what_an_upgrade_cannot_change_is_said_before(tmp_path: Path) -> None:
    chart = upgradable(tmp_path)
    found = dict(render({"global": {"found": {}}}, chart))
    render({"global": {"found": found}, "settings": {"raft.heartbeat_ms": 100}}, chart)
    changes: list[Object] = [
        {"tls": {"enabled": False}},
        {"persistence": {"size": "20Gi"}},
    ]
    for values in changes:
        with pytest.raises(ValueError, match="see docs/operate/kubernetes.md"):
            render({"global": {"found": found}, **values}, chart)


def test_a_running_release_is_encrypted_step_by_step(tmp_path: Path) -> None:
    chart = upgradable(tmp_path)
    users: Object = {"access": {"enabled": True}}
    nobody: Object = {"access": {"enabled": False}}
    steps: list[Object] = [{"tls": {"enabled": False}} | nobody]
    steps += [{"tls": {"plainText": it}} | nobody for it in ["preferred", "accepted"]]
    steps += [{"tls": {"plainText": "refused"}} | users]
    found: dict[str, Object] = {}
    for number, values in enumerate(steps):
        objects = render({"global": {"found": found}, **values}, chart)
        names = [each["name"] for each in objects.node["env"]]
        assert ("KONTIKI_INSECURE" in names) == (values != steps[-1])
        for later in steps[number + 2 :]:
            policies = '"(only|preferred)" to "(accepted|refused)"'
            with pytest.raises(ValueError, match=f"{policies}: see docs/operate/kubernetes.md"):
                render({"global": {"found": dict(objects)}, **later}, chart)
        found = dict(objects)
    # Both ways, where nodes have certificates; others know each other by a secret.
    render({"global": {"found": found}, **nobody}, chart)
    plain: Object = {"tls": {"enabled": False}}
    alone = render({"global": {"found": {}}, **plain, **users}, chart)
    for values in [plain | nobody, {"tls": {"plainText": "preferred"}} | users]:
        with pytest.raises(ValueError, match="see docs/operate/kubernetes.md"):
            render({"global": {"found": dict(alone)}, **values}, chart)
    # Nodes of three kinds would not all reach each other.
    alone = render({"global": {"found": {}}, **steps[0]}, chart)
    alone["StatefulSet/kontiki"]["status"] = {
        "currentRevision": "1",
        "updateRevision": "2",
    }
    with pytest.raises(ValueError, match="previous upgrade is still in progress"):
        render({"global": {"found": dict(alone)}, **steps[1]}, chart)


def test_jobs_move_data_when_nodes_come_and_go(tmp_path: Path) -> None:
    chart = upgradable(tmp_path)

    def jobs(running: int, wanted: int) -> list[str]:
        found = dict(render({"global": {"found": {}}, "replicas": running}, chart))
        del found["Job/kontiki-scale-in"]
        objects = render({"global": {"found": found}, "replicas": wanted}, chart)
        for job in (each for each in objects.values() if each["kind"] == "Job"):
            check_commands([job["spec"]["template"]])
            assert not complaint(json.dumps(job), "1.37")
        return [
            name
            for name, each in objects.items()
            if name.startswith("Job/kontiki-scale")
            and "upgrade" in each["metadata"]["annotations"]["helm.sh/hook"]
        ]

    assert jobs(3, 3) == []
    assert jobs(3, 5) == ["Job/kontiki-scale-out"]
    assert jobs(5, 3) == ["Job/kontiki-scale-in"]


def check_commands(pods: list[Object]) -> None:
    """The program knows each command; with --help it only checks the rest of it."""
    commands = []
    for pod in pods:
        spec = pod["spec"]
        for container in spec["containers"] + spec.get("initContainers", []):
            commands.append(container["args"])
            if "lifecycle" in container:
                program, *arguments = container["lifecycle"]["preStop"]["exec"]["command"]
                assert program == "kontiki"
                commands.append(arguments)
    assert commands
    for command in commands:
        checked = subprocess.run(
            [os.environ["KONTIKI_BIN"], *command, "--help"],
            capture_output=True,
            text=True,
        )
        assert checked.returncode == 0, checked.stderr


def test_the_program_knows_its_commands() -> None:
    check_commands(render().pods())


def test_a_stop_is_over_before_the_grace_period() -> None:
    for seconds in [0, 60, 600]:
        objects = render({"stopWaitSeconds": seconds})
        # server.stop_timeout_ms is 30 s.
        assert objects.pod["spec"]["terminationGracePeriodSeconds"] >= seconds + 45


def test_rules_and_dashboards_come_with_the_chart(tmp_path: Path) -> None:
    chart = upgradable(tmp_path)
    (chart / "rules").mkdir(exist_ok=True)
    (chart / "rules/kontiki.yml").write_text("groups:\n  - name: kontiki\n    rules: []\n")
    (chart / "dashboards").mkdir(exist_ok=True)
    (chart / "dashboards/overview.json").write_text('{"title": "{{ node }}"}')
    objects = render({"global": {"found": {}}, "monitoring": {"enabled": True}}, chart)
    assert objects["PrometheusRule/kontiki-kontiki"]["spec"]["groups"][0]["name"]
    dashboard = objects["ConfigMap/kontiki-overview"]
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert dashboard["data"] == {"overview.json": '{"title": "{{ node }}"}'}


def test_services_and_budgets_are_for_nodes_only() -> None:
    objects = render({"external": {"enabled": True, "domain": "example.com"}})
    nodes = objects.pod["metadata"]["labels"] | {"statefulset.kubernetes.io/pod-name": "kontiki-0"}
    others = [each["metadata"]["labels"] for each in objects.pods() if each != objects.pod]
    assert others
    selectors = [
        each["spec"]["selector"] for each in objects.values() if each["kind"] == "Service"
    ] + [
        objects["PodDisruptionBudget/kontiki"]["spec"]["selector"]["matchLabels"],
        objects["StatefulSet/kontiki"]["spec"]["selector"]["matchLabels"],
        objects["NetworkPolicy/kontiki"]["spec"]["podSelector"]["matchLabels"],
    ]
    assert sum(selector.items() <= nodes.items() for selector in selectors) == len(selectors) - 2
    for selector in selectors:
        assert not any(selector.items() <= labels.items() for labels in others)


@pytest.mark.parametrize(
    ("tls", "offered", "listening"),
    [
        ({}, {5671}, 5671),
        ({"plainText": "accepted"}, {5671, 5672}, 5672),
        ({"enabled": False}, {5672}, 5672),
    ],
)
def test_each_port_of_a_service_leads_to_a_node(
    tls: Object, offered: set[int], listening: int
) -> None:
    external = {"enabled": True, "domain": "example.com", "protocols": ["amqp"]}
    objects = render({"tls": tls, "external": external})
    named = {each["name"]: each["containerPort"] for each in objects.node["ports"]}
    assert named["amqp"] == listening
    _, inside, outside = objects["NetworkPolicy/kontiki"]["spec"]["ingress"]
    for service, rule, others in [
        ("kontiki", inside, {9640, 9642, 9092, 9324, 15672, 2113, 8081}),
        ("kontiki-0", outside, {9650, 9092}),
    ]:
        ports = objects[f"Service/{service}"]["spec"]["ports"]
        assert {each["port"] for each in ports} == others | offered
        allowed = {each["port"] for each in rule["ports"]}
        assert {named[each["targetPort"]] for each in ports} <= allowed


@pytest.mark.parametrize("protocols", [[], ["sqs"], ["kurrentdb"]], ids=str)
def test_kurrentdb_is_advertised_only_where_exposed(protocols: list[str]) -> None:
    external = {"enabled": True, "domain": "example.com", "protocols": protocols}
    objects = render({"external": external})
    variables = {each["name"]: each.get("value") for each in objects.node["env"]}
    advertised = variables.get("KONTIKI_LISTEN__OUTSIDE_KURRENTDB__ADVERTISE")
    settings = objects.settings
    ports = objects["Service/kontiki-0"]["spec"]["ports"]
    targets = {each["port"]: each["targetPort"] for each in ports}
    if "kurrentdb" not in protocols:
        assert advertised is None and 2113 not in targets
        assert "kurrentdb" not in settings
        return
    assert advertised == "$(POD_NAME).example.com:2113"
    named = {each["name"]: each["containerPort"] for each in objects.node["ports"]}
    port = named[targets[2113]]
    assert f'listen.outside_kurrentdb.address = "0.0.0.0:{port}"' in settings
    _, inside, outside = objects["NetworkPolicy/kontiki"]["spec"]["ingress"]
    assert port in {each["port"] for each in outside["ports"]}
    assert port not in {each["port"] for each in inside["ports"]}
    assert 2113 not in {each["port"] for each in outside["ports"]}


def test_the_exposed_registry_has_a_listener_of_its_own() -> None:
    external = {"enabled": True, "domain": "example.com", "protocols": ["registry"]}
    objects = render({"external": external})
    ports = objects["Service/kontiki-0"]["spec"]["ports"]
    [target] = [each["targetPort"] for each in ports if each["port"] == 8081]
    named = {each["name"]: each["containerPort"] for each in objects.node["ports"]}
    settings = objects.settings
    assert f'listen.outside_registry.address = "0.0.0.0:{named[target]}"' in settings
    assert 'listen.outside_registry.protocol = "registry"' in settings
    _, _, outside = objects["NetworkPolicy/kontiki"]["spec"]["ingress"]
    allowed = {each["port"] for each in outside["ports"]}
    assert named[target] in allowed and 8081 not in allowed


def test_guards_are_there_when_asked_for() -> None:
    values = yaml.safe_load((CHART / "ci/guarded.yaml").read_text())
    upgrade = ["template", "kontiki", "--is-upgrade"]
    usual, guarded = render(), Objects(helm(*upgrade, CHART, values=values))
    assert guarded.keys() - usual.keys() == {"Job/kontiki-healthy"}
    check_commands([guarded["Job/kontiki-healthy"]["spec"]["template"]])
    retention = "persistentVolumeClaimRetentionPolicy"
    assert retention not in usual["StatefulSet/kontiki"]["spec"]
    assert guarded["StatefulSet/kontiki"]["spec"][retention]["whenScaled"] == "Retain"
    assert usual["NetworkPolicy/kontiki"]["spec"]["policyTypes"] == ["Ingress"]
    policy = guarded["NetworkPolicy/kontiki"]["spec"]
    monitoring = values["networkPolicy"]["monitoring"]
    page = [{"port": 9642, "protocol": "TCP"}]
    assert {"from": monitoring, "ports": page} in policy["ingress"]
    assert {"to": monitoring} in policy["egress"]
    assert {"to": [{"podSelector": policy["podSelector"]}]} in policy["egress"]


def test_pods_have_no_rights_and_need_none() -> None:
    for pod in render().pods():
        spec = pod["spec"]
        assert spec["automountServiceAccountToken"] is False
        assert spec["securityContext"]["runAsNonRoot"] is True
        assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        for container in spec["containers"] + spec.get("initContainers", []):
            context = container["securityContext"]
            assert context["allowPrivilegeEscalation"] is False
            assert context["readOnlyRootFilesystem"] is True
            assert context["capabilities"] == {"drop": ["ALL"]}
            assert "memory" in container["resources"]["limits"]


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"replica": 3}, "replica"),
        ({"replicas": 2}, "/replicas"),
        ({"settings": {"raft": {"heartbeat_ms": 100}}}, "raft"),
        ({"external": {"enabled": True}}, "/external/domain"),
        ({"tls": {"secretName": "one", "issuerRef": {"name": "two"}}}, "/tls"),
        ({"persistence": {"size": "much"}}, "/persistence/size"),
        ({"image": {"digest": "sha256:12"}}, "/image/digest"),
        ({"monitoring": {"enabled": "yes"}}, "/monitoring/enabled"),
    ],
    ids=str,
)
def test_wrong_values_are_named(values: Object, named: str) -> None:
    with pytest.raises(ValueError, match=named):
        render(values)
