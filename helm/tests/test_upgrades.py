"""Old pods keep working during an upgrade, or the chart refuses it."""

import base64
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from chart import NAMESPACE, Object, Objects, helm, hook, render, upgradable

Upgrade = Callable[..., Objects]
MISSPELLED = {"telemetry.log_level": "debug"}
ROLLING = {"currentRevision": "1", "updateRevision": "2"}


@pytest.fixture
def upgrade(tmp_path: Path) -> Upgrade:
    chart = upgradable(tmp_path)
    return lambda found, **values: render({"global": {"found": found}} | values, chart)


def secret(issuer: str = "", /, **entries: str) -> Object:
    data = {key: base64.b64encode(text.encode()).decode() for key, text in entries.items()}
    annotations = {"cert-manager.io/issuer-name": issuer} if issuer else {}
    return {"metadata": {"annotations": annotations}, "data": data}


def authority(text: str) -> str:
    return f"-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"


@pytest.mark.parametrize(("settings", "is_valid"), [({}, True), (MISSPELLED, False)])
def test_the_check_job_gets_the_settings_of_the_nodes(
    tmp_path: Path, settings: Object, is_valid: bool
) -> None:
    objects = render({"settings": settings, "checkSettings": True})
    pod = objects["Job/kontiki-check"]["spec"]["template"]
    assert pod["metadata"]["annotations"].items() >= objects.pod["metadata"]["annotations"].items()
    assert pod["spec"]["volumes"] == objects.pod["spec"]["volumes"][:1]
    (container,) = pod["spec"]["containers"]
    (tmp_path / "file").write_text(pod["metadata"]["annotations"]["kontiki/config"])
    values = {it["name"]: it.get("value", "") for it in container["env"]}
    env = {name: it.replace("$(POD_NAME)", values["POD_NAME"]) for name, it in values.items()}
    env["KONTIKI_CONFIG"] = str(tmp_path / "file")
    done = subprocess.run([os.environ["KONTIKI_BIN"], *container["args"]], env=env)
    assert (done.returncode == 0) == is_valid


def test_the_check_job_does_not_wait_for_secrets_that_the_upgrade_creates() -> None:
    variable = {"name": "A", "valueFrom": {"secretKeyRef": {"name": "a", "key": "a"}}}
    objects = render(
        {
            "checkSettings": True,
            "containerSpec": {"env": [variable], "envFrom": [{"secretRef": {"name": "b"}}]},
        }
    )
    (container,) = objects["Job/kontiki-check"]["spec"]["template"]["spec"]["containers"]
    assert container["env"][-1]["valueFrom"]["secretKeyRef"]["optional"]
    assert container["envFrom"][0]["secretRef"]["optional"]
    assert objects.node["env"][-1] == variable


def test_the_check_job_runs_only_if_its_pod_can_start(upgrade: Upgrade) -> None:
    job, found, private = "Job/kontiki-check", upgrade({}), {"pullSecrets": ["registry"]}
    assert job not in found and job in upgrade(found)
    assert job not in upgrade(found, checkSettings=False)
    assert job not in upgrade(found, image=private)
    assert job in upgrade(found | {"Secret/registry": secret()}, image=private)


def running(chart: str, image: str, replicas: int = 3, **status: object) -> Object:
    """Returns the objects of a release with this chart version and image."""
    pod = {"spec": {"containers": [{"name": "kontiki", "image": image}]}}
    nodes = {
        "metadata": {"labels": {"app.kubernetes.io/version": chart}},
        "spec": {"replicas": replicas, "template": pod},
        "status": {"replicas": replicas} | status,
    }
    return {"StatefulSet/kontiki": nodes}


@pytest.mark.parametrize(
    ("chart", "image"),
    [("0.1.0", "kontiki:0.3.0"), ("0.2.0", "kontiki@sha256:0"), ("0.3.0", "host:5000/a:0.2.0")],
)
def test_old_nodes_must_stop_first(upgrade: Upgrade, chart: str, image: str) -> None:
    stopping = running(chart, image, 0)
    stopping["StatefulSet/kontiki"]["status"]["replicas"] = 1
    for found in running(chart, image), stopping:
        with pytest.raises(ValueError, match="of 0.3.0 first, or stop all nodes"):
            upgrade(found)
    spec = upgrade(running(chart, image, 0))["StatefulSet/kontiki"]["spec"]
    assert (spec["replicas"], spec["podManagementPolicy"]) == (3, "Parallel")


@pytest.mark.parametrize("image", ["kontiki:0.3.0", "kontiki:own", "kontiki@sha256:0"])
def test_the_previous_release_rolls(upgrade: Upgrade, image: str) -> None:
    found = running("0.3.0", image)
    sidecar = {"name": "proxy", "image": "proxy:0.1.0"}
    found["StatefulSet/kontiki"]["spec"]["template"]["spec"]["containers"].append(sidecar)
    upgrade(found)


def test_the_rollout_of_the_previous_release_must_finish(upgrade: Upgrade) -> None:
    found = running("0.3.0", "kontiki:0.3.0", 3, **ROLLING)
    upgrade(found)
    found["Pod/kontiki-0"] = {"spec": {"containers": [{"name": "kontiki", "image": "a:0.2.0"}]}}
    with pytest.raises(ValueError, match="stop all nodes"):
        upgrade(found)


def test_no_hook_needs_a_node_after_a_full_stop(tmp_path: Path) -> None:
    found = running("0.2.0", "kontiki:0.2.0", 0) | {"ServiceAccount/kontiki": {"kind": "any"}}
    values = {"global": {"found": found}, "upgradeOnlyIfHealthy": True}
    command = "template", "kontiki", upgradable(tmp_path), "-n", NAMESPACE, "--is-upgrade"
    objects = Objects(helm(*command, values=values))
    assert [name for name, it in objects.items() if "upgrade" in hook(it)] == ["Job/kontiki-check"]


def test_the_deleted_amqp_setting_is_named() -> None:
    variable = {"name": "KONTIKI_AMQP__LINGER_MS", "value": "5"}
    for values in {"settings": {"amqp.linger_ms": 5}}, {"containerSpec": {"env": [variable]}}:
        with pytest.raises(ValueError, match="amqp.linger_ms no longer exists"):
            render(dict(values))


def test_an_authority_that_is_not_generated_yet_is_not_trusted(upgrade: Upgrade) -> None:
    found = dict(upgrade({}, tls={"issuerRef": {"name": "company"}, "caSecretName": "both"}))
    found["Secret/both"] = found["Secret/kontiki-tls"] = secret(
        "company", **{"ca.crt": authority("A")}
    )
    with pytest.raises(ValueError, match="three upgrades"):
        upgrade(found, tls={"caSecretName": "both"})


@pytest.mark.parametrize(
    "own", [{"secretName": "own"}, {"issuerRef": {"name": "company"}}], ids=str
)
def test_the_authority_changes_in_three_upgrades(upgrade: Upgrade, own: Object) -> None:
    found = dict(upgrade({}))
    old = base64.b64decode(found["Secret/kontiki-tls"]["data"]["ca.crt"]).decode()
    found["Secret/own"] = secret(**{"ca.crt": authority("bmV3")})
    found["Secret/both"] = secret(**{"ca.crt": authority("bmV3") + old})
    trusting = {"caSecretName": "both"}
    for tls in own, own | trusting, {"caSecretName": "own"}, {"caSecretName": "missing"}:
        with pytest.raises(ValueError, match="three upgrades"):
            upgrade(found, tls=tls)

    found |= upgrade(found, tls=trusting)
    with pytest.raises(ValueError, match="three upgrades"):
        upgrade(found, tls=own)
    rolling = {"StatefulSet/kontiki": found["StatefulSet/kontiki"] | {"status": ROLLING}}
    with pytest.raises(ValueError, match="still in progress"):
        upgrade(found | rolling, tls=own | trusting)

    found |= upgrade(found, tls=own | trusting)
    if "issuerRef" in own:
        with pytest.raises(ValueError, match="three upgrades"):
            upgrade(found, tls=own)
        found["Secret/kontiki-tls"] = secret("company", **{"ca.crt": authority("bmV3")})
    found |= upgrade(found, tls=own)
    with pytest.raises(ValueError, match="three upgrades"):
        upgrade(found)


def test_another_secret_with_the_same_authority_or_peer_secret_is_accepted(
    upgrade: Upgrade,
) -> None:
    found = dict(upgrade({}))
    found["Secret/other"] = secret(**{"peer-secret": "other"})
    for name in "other", "missing":
        with pytest.raises(ValueError, match="have the peer-secret of kontiki-access"):
            upgrade(found, access={"secretName": name})
    found |= {f"Secret/{it}": found[f"Secret/kontiki-{it}"] for it in ("tls", "access")}
    upgrade(found, tls={"secretName": "tls"}, access={"secretName": "access"})


def test_supplied_secrets_make_the_rendering_repeatable() -> None:
    values = {it: {"secretName": it} for it in ("tls", "access", "monitoring")}
    assert render(values) == render(values)
