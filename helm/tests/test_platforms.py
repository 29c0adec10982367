"""The chart on different platforms, as a subchart, and with scheduled backups."""

from __future__ import annotations

import json
import shutil
import tomllib
from pathlib import Path

import pytest
import yaml
from chart import (
    CHART,
    NAMESPACE,
    VALUE_SETS,
    Object,
    Objects,
    helm,
    render,
    upgradable,
)
from test_chart import check_commands, run_in_pod

IDS = {"runAsUser", "runAsGroup", "fsGroup"}
OPENSHIFT = ["--api-versions", "security.openshift.io/v1"]
EXTERNAL: Object = {"enabled": True, "domain": "example.com", "protocols": ["sqs"]}
VOLUME: Object = {"enabled": True, "claimName": "backups"}


def template(values: Object, *flags: str, chart: Path = CHART) -> Objects:
    command = ["template", "kontiki", str(chart), "-n", NAMESPACE, *flags]
    return Objects(helm(*command, values=values))


def with_every_job(folder: Path, values: Object, *flags: str) -> Objects:
    """The objects of two upgrades, which together have all kinds of jobs."""
    chart = upgradable(folder)
    objects = Objects("")
    for running in [1, 5]:
        found = {"StatefulSet/kontiki": {"spec": {"replicas": running}}}
        jobs = {"upgradeOnlyIfHealthy": True, "backup": VOLUME}
        given = {"global": {"found": found}} | jobs | values
        objects.update(template(given, "--is-upgrade", *flags, chart=chart))
    names = {"Job/kontiki-healthy", "Job/kontiki-scale-in", "Job/kontiki-scale-out"}
    assert names <= objects.keys()
    return objects


def backup_job(objects: Objects) -> Object:
    job: Object = objects["CronJob/kontiki-backup"]["spec"]["jobTemplate"]
    return job


def all_pods(objects: Objects) -> list[Object]:
    return [*objects.pods(), backup_job(objects)["spec"]["template"]]


def containers(pod: Object) -> list[Object]:
    return [*pod["spec"]["containers"], *pod["spec"].get("initContainers", [])]


def settings(objects: Objects) -> Object:
    return tomllib.loads(objects.settings)


def effective(objects: Objects, folder: Path) -> Object:
    """The configuration that a node reads from its file and its variables."""
    printed = run_in_pod(objects, folder, "config", "print", "--output=json")
    assert printed.returncode == 0, printed.stderr
    config: Object = json.loads(printed.stdout)
    return config


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("cluster.rejoin", False),
        ("segments.preallocate", False),
        ("server.worker_threads", 0),
        ("raft.log_bytes_keep", 2**33 + 1),
        ("access.bytes_per_s_max", 2**63 - 1),
        ("telemetry.otlp_sampling_ratio", 0.00001),
        ("telemetry.otlp_sampling_ratio", 1.0),
        ("sqs.account", "000000000012"),
        ("access.token_issuer", 'a "b" \\ <c>\n#ü'),
        ("tls.node_names", []),
        ("tls.node_names", ["*.a.example", "b.example"]),
        ("node.labels", {}),
        ("node.labels", {"tier": "gold", "example.com/team": "a"}),
    ],
    ids=str,
)
def test_a_setting_reaches_the_node(key: str, value: object, tmp_path: Path) -> None:
    section, name = key.split(".")
    found = effective(render({"settings": {key: value}}), tmp_path)[section][name]
    assert found == value


def test_a_table_overrides_only_the_settings_that_it_names() -> None:
    given = {"listen.forwarded": {"advertise": ""}, "a.b": {"c": {"d": [2**40]}}}
    found = settings(render({"settings": given | {"cluster.rejoin": None}}))
    assert found["listen"]["forwarded"] == {
        "address": "127.0.0.1:9093",
        "advertise": "",
        "protocol": "kafka",
    }
    assert repr(found["a"]) == repr({"b": {"c": {"d": [2**40]}}})
    assert found["cluster"]["rejoin"] is True


def test_large_integers_are_exact_on_the_command_line_and_never_overflow() -> None:
    exact = template({}, "--set", rf"settings.raft\.log_bytes_keep={2**53 + 1}")
    assert settings(exact)["raft"]["log_bytes_keep"] == 2**53 + 1
    with pytest.raises(ValueError, match="raft.log_bytes_keep = .* is out of range"):
        render({"settings": {"raft.log_bytes_keep": 2**64}})


def test_console_hosts_can_be_a_list(tmp_path: Path) -> None:
    objects = render({"settings": {"console.allowed_hosts": ["a.example", "b"]}})
    hosts = effective(objects, tmp_path)["console"]["allowed_hosts"]
    assert (hosts[0], hosts[-2:]) == ("kontiki", ["a.example", "b"])


@pytest.mark.parametrize("path", VALUE_SETS, ids=lambda path: path.stem)
def test_every_object_names_its_namespace(path: Path) -> None:
    # Without quotes, YAML would read these names as a number and a boolean.
    text = helm("template", "true", CHART, "-n", "2024", "-f", path)
    for each in Objects(text).values():
        assert each["metadata"]["namespace"] == "2024"
        assert each["metadata"]["labels"]["app.kubernetes.io/instance"] == "true"


def parent(folder: Path, *aliases: str) -> Path:
    """A chart that depends on this one under each alias."""
    shutil.copytree(CHART, folder / "charts/kontiki")
    dependencies = [
        {"name": "kontiki", "version": "*", "alias": it, "condition": f"{it}.enabled"}
        for it in aliases
    ]
    about = {"apiVersion": "v2", "name": "shop", "version": "1.0.0"}
    (folder / "Chart.yaml").write_text(json.dumps(about | {"dependencies": dependencies}))
    return folder


def test_a_subchart_has_the_same_workload_under_any_alias(tmp_path: Path) -> None:
    chart = parent(tmp_path, "orders")
    values = {"global": {"imageRegistry": "other"}, "orders": {"enabled": True}}
    name = "StatefulSet/kontiki"
    assert render(values, chart)[name]["spec"] == render()[name]["spec"]
    assert not render({"orders": {"enabled": False}}, chart)
    with pytest.raises(ValueError, match="replica"):
        render({"orders": {"replica": 3}}, chart)


def test_two_aliases_share_no_names_and_no_pods(tmp_path: Path) -> None:
    chart = parent(tmp_path, "orders", "audit")
    for audit in [{}, {"fullnameOverride": "audit"}]:
        with pytest.raises(ValueError, match="set a different nameOverride"):
            render({"audit": audit}, chart)
    more = {"monitoring": {"enabled": True}, "backup": VOLUME, "external": EXTERNAL}
    values = {"orders": more, "audit": more | {"nameOverride": "audit"}}
    objects = render(values, chart)
    assert len(objects) == 2 * len(render(more))
    for name in ["kontiki", "kontiki-audit"]:
        selector = objects[f"Service/{name}"]["spec"]["selector"].items()
        pods = [it for it in objects.pods() if selector <= labels(it).items()]
        assert pods == [objects[f"StatefulSet/{name}"]["spec"]["template"]]
    [endpoint] = objects["ServiceMonitor/kontiki-audit"]["spec"]["endpoints"]
    assert endpoint["relabelings"][0]["replacement"] == "kontiki"


def labels(owner: Object) -> Object:
    found: Object = owner["metadata"]["labels"]
    return found


@pytest.mark.parametrize(
    ("values", "flags", "expected"),
    [
        ({}, [], IDS),
        ({}, OPENSHIFT, set()),
        ({"openshift": True}, [], set()),
        ({"openshift": False}, OPENSHIFT, IDS),
        ({"podSpec": {"securityContext": dict.fromkeys(sorted(IDS))}}, [], set()),
    ],
)
def test_all_pods_have_fixed_ids_or_none_has(
    values: Object, flags: list[str], expected: set[str], tmp_path: Path
) -> None:
    for pod in all_pods(with_every_job(tmp_path, values, *flags)):
        assert pod["spec"]["securityContext"].keys() & IDS == expected
        assert pod["spec"]["securityContext"]["runAsNonRoot"] is True


@pytest.mark.parametrize("installed", [True, False])
def test_an_upgrade_on_openshift_keeps_the_ids(installed: bool, tmp_path: Path) -> None:
    first = render({"openshift": installed})
    values = {"global": {"found": dict(first)}}
    assert template(values, *OPENSHIFT, chart=upgradable(tmp_path)).pod == first.pod


def test_restricted_nodes_reach_the_dns_of_openshift() -> None:
    policy = render({"networkPolicy": {"restrictEgress": True}})
    rules = policy["NetworkPolicy/kontiki"]["spec"]["egress"]
    namespace = {"matchLabels": {"kubernetes.io/metadata.name": "openshift-dns"}}
    ports = [{"port": 5353, "protocol": it} for it in ["UDP", "TCP"]]
    assert {"ports": ports, "to": [{"namespaceSelector": namespace}]} in rules


def test_jobs_get_the_security_context_but_not_the_sidecars(tmp_path: Path) -> None:
    sidecar = {"name": "shipper", "image": "shipper:1"}
    values = {
        "podSpec": {"securityContext": {"fsGroup": 0}, "containers": [sidecar]},
        "containerSpec": {"securityContext": {"readOnlyRootFilesystem": False}},
        "jobs": {"podSpec": {"hostname": "a"}, "containerSpec": {"workingDir": "/"}},
    }
    objects = with_every_job(tmp_path, values)
    for pod in all_pods(objects):
        is_job = pod != objects.pod
        assert pod["spec"]["securityContext"]["fsGroup"] == 0
        assert (sidecar not in containers(pod)) == ("hostname" in pod["spec"]) == is_job
        for each in (it for it in containers(pod) if it != sidecar):
            assert each["securityContext"]["readOnlyRootFilesystem"] is False
            assert each["securityContext"]["capabilities"] == {"drop": ["ALL"]}
            assert ("workingDir" in each) == is_job


def test_the_pods_of_jobs_get_labels_and_annotations(tmp_path: Path) -> None:
    common = {"team": "a", "inject": "true"}
    own = {"inject": "false", "app.kubernetes.io/component": "node"}
    values: Object = {"podLabels": common, "podAnnotations": common}
    values["jobs"] = {"podLabels": own, "podAnnotations": own}
    objects = with_every_job(tmp_path, values)
    for pod in all_pods(objects):
        is_node = pod == objects.pod
        expected = common if is_node else common | {"inject": "false"}
        assert expected.items() <= labels(pod).items()
        assert expected.items() <= pod["metadata"]["annotations"].items()
        assert (labels(pod)["app.kubernetes.io/component"] == "node") == is_node


@pytest.mark.parametrize(
    ("values", "host", "fields"),
    [
        ({}, "0.0.0.0", [None, None]),
        ({"ipFamilies": ["IPv4"]}, "0.0.0.0", [["IPv4"], None]),
        ({"ipFamilies": ["IPv6"]}, "[::]", [["IPv6"], None]),
        ({"ipFamilyPolicy": "PreferDualStack"}, "[::]", [None, "PreferDualStack"]),
        (
            {"ipFamilies": ["IPv4", "IPv6"]},
            "[::]",
            [["IPv4", "IPv6"], "RequireDualStack"],
        ),
    ],
)
def test_listeners_and_services_follow_the_ip_families(
    values: Object, host: str, fields: list[object], tmp_path: Path
) -> None:
    objects = render(values | {"external": EXTERNAL})
    config = effective(objects, tmp_path)
    del config["listen"]["forwarded"]
    addresses = [config["node"][f"{it}_listen"] for it in ["client", "peer", "http"]]
    addresses += [each["address"] for each in config["listen"].values()]
    assert [each.rpartition(":")[0] for each in addresses] == [host] * 6
    services = [each["spec"] for each in objects.values() if each["kind"] == "Service"]
    found = [[it.get("ipFamilies"), it.get("ipFamilyPolicy")] for it in services]
    assert found == [fields] * 5


def test_argo_cd_renders_the_same_objects_twice_and_runs_no_hook() -> None:
    values = yaml.safe_load((CHART / "ci/given-secrets.yaml").read_text())
    objects = render(values | {"backup": VOLUME})
    assert objects == render(values | {"backup": VOLUME})
    for each in objects.values():
        hooks = each["metadata"].get("annotations", {}).get("helm.sh/hook", "")
        assert "install" not in hooks and "upgrade" not in hooks


def test_backups_go_to_s3_and_set_the_threshold_of_the_alert(tmp_path: Path) -> None:
    assert not [name for name in render() if name.startswith("CronJob/")]
    backup = {"enabled": True, "s3Url": "s3://bucket/a", "secretName": "s3"}
    objects = render({"backup": backup | {"keep": 1000000, "alertAfter": "2h"}})
    assert objects["CronJob/kontiki-backup"]["spec"]["concurrencyPolicy"] == "Forbid"
    pod = backup_job(objects)["spec"]["template"]
    [container] = containers(pod)
    assert container["args"][2:] == ["s3://bucket/a", "--keep", "1000000"]
    assert container["envFrom"] == [{"secretRef": {"name": "s3"}}]
    check_commands([pod])
    assert effective(objects, tmp_path)["cluster"]["backup_age_ms_max"] == 7_200_000


def test_backups_go_to_a_volume() -> None:
    objects = render({"backup": VOLUME | {"keep": 0, "alertAfter": ""}})
    assert objects.pod == render().pod
    pod = backup_job(objects)["spec"]["template"]
    [container] = containers(pod)
    assert container["args"] == ["backup", "create", "/backups"]
    assert {"name": "backups", "mountPath": "/backups"} in container["volumeMounts"]
    claim = {"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}
    assert claim in pod["spec"]["volumes"]


@pytest.mark.parametrize(("own", "used"), [("", "nodes"), ("backups", "backups")])
def test_nodes_and_backups_get_their_key_files(own: str, used: str) -> None:
    backup = VOLUME | {"incremental": True, "keySecretName": own}
    objects = render({"encryption": {"secretName": "nodes"}, "backup": backup})
    job, path = backup_job(objects)["spec"]["template"], "/etc/kontiki/encryption"
    for pod, secret in (objects.pod, "nodes"), (job, used):
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        assert volumes["encryption"]["secret"]["secretName"] == secret
        assert volumes["encryption"]["secret"]["defaultMode"] == 0o440
        mount = {"name": "encryption", "mountPath": path, "readOnly": True}
        assert mount in containers(pod)[0]["volumeMounts"]
    settings = objects.settings
    assert f'storage.key_file = "{path}/keys"' in settings
    flags = f"--incremental --full-every 7d --key-file {path}/keys".split()
    assert containers(job)[0]["args"][-5:] == flags
    check_commands([job])


def test_the_cron_job_suits_long_names_and_old_clusters() -> None:
    objects = render({"backup": VOLUME, "fullnameOverride": "a" * 52}, CHART, "1.20")
    assert objects[f"CronJob/{'a' * 45}-backup"]["apiVersion"] == "batch/v1beta1"


@pytest.mark.parametrize(
    ("backup", "named"),
    [
        ({"enabled": True}, "exactly one of"),
        (VOLUME | {"s3Url": "s3://bucket"}, "exactly one of"),
        ({"s3Url": "bucket"}, "/backup/s3Url"),
        ({"keep": -1}, "/backup/keep"),
        ({"alertAfter": "soon"}, "/backup/alertAfter"),
    ],
    ids=str,
)
def test_wrong_backup_values_are_named(backup: Object, named: str) -> None:
    with pytest.raises(ValueError, match=named):
        render({"backup": backup})


@pytest.mark.parametrize(("gateway", "port"), [("kurrentdb", 2113), ("registry", 8081)])
def test_the_external_port_replaces_a_gateway_with_its_number(gateway: str, port: int) -> None:
    """Server-side apply rejects a container that lists a port twice."""
    external: Object = {"enabled": True, "domain": "example.com", "port": port}
    objects = render({"external": external})
    ports = objects.node["ports"]
    assert [each["name"] for each in ports if each["containerPort"] == port] == ["outside"]
    served = objects["Service/kontiki"]["spec"]["ports"]
    assert {each["targetPort"] for each in served} <= {each["name"] for each in ports}
    install = ["install", "kontiki", str(CHART), "--dry-run=client"]
    notes = helm(*install, values={"external": external}).partition("NOTES:")[2]
    assert ".svc:9324" in notes and f".svc:{port}" not in notes
    with pytest.raises(ValueError, match=f"also the port of {gateway}"):
        render({"external": external | {"protocols": [gateway]}})


def test_jobs_get_a_namespace_labels_and_annotations(tmp_path: Path) -> None:
    jobs = {"labels": {"team": "a"}, "annotations": {"owner": "b"}}
    objects = with_every_job(tmp_path, {"jobs": jobs})
    owners = [each for each in objects.values() if each["kind"].endswith("Job")]
    assert {each["metadata"]["namespace"] for each in owners} == {NAMESPACE}
    for each in [*owners, backup_job(objects)]:
        assert labels(each)["team"] == "a"
        assert each["metadata"]["annotations"]["owner"] == "b"
