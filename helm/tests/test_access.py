"""Credentials in the chart's pods, and values with which a node would not start."""

import json
from pathlib import Path

import pytest
from chart import Object, Objects, render
from test_chart import run_in_pod

EVERYTHING: Object = {
    "monitoring": {"enabled": True},
    "link": {"enabled": True, "file": "# links"},
    "apply": {"enabled": True, "file": "# definitions"},
    "backup": {"enabled": True, "claimName": "backups"},
    "restore": {"enabled": True},
    "checkSettings": True,
}
PLAIN: Object = {"tls": {"enabled": False}}


def variables(container: Object) -> dict[str, str]:
    return {it["name"]: it.get("value", "") for it in container["env"]}


def with_variables(**given: str) -> Object:
    return {"containerSpec": {"env": [{"name": it, "value": given[it]} for it in given]}}


def source(pod: Object, path: str) -> Object:
    """Returns the Secret and the entry that a pod has at a path."""
    folder, _, file = path.rpartition("/")
    [mount] = [it for it in pod["containers"][0]["volumeMounts"] if it["mountPath"] == folder]
    [secret] = [it["secret"] for it in pod["volumes"] if it["name"] == mount["name"]]
    [key] = [it["key"] for it in secret["items"] if it["path"] == file]
    return {"name": secret["secretName"], "key": key}


def link_pod(objects: Objects) -> Object:
    pod: Object = objects["Deployment/kontiki-link"]["spec"]["template"]["spec"]
    return pod


@pytest.mark.parametrize("own", ["", "own"])
def test_monitors_send_the_token_that_nodes_and_links_expect(own: str, tmp_path: Path) -> None:
    objects = render(EVERYTHING | {"monitoring": {"enabled": True, "secretName": own}})
    token = {"name": own or "kontiki-metrics", "key": "token"}
    assert ("Secret/kontiki-metrics" in objects) != bool(own)
    config = json.loads(run_in_pod(objects, tmp_path, "config", "print", "--output=json").stdout)
    assert source(objects.pod["spec"], config["access"]["metrics_token_file"]) == token
    link = link_pod(objects)
    assert source(link, variables(*link["containers"])["KONTIKI_LINK_METRICS_TOKEN_FILE"]) == token
    [nodes] = objects["ServiceMonitor/kontiki"]["spec"]["endpoints"]
    [links] = objects["PodMonitor/kontiki-link"]["spec"]["podMetricsEndpoints"]
    assert nodes["authorization"] == links["authorization"] == {"credentials": token}
    assert (links["scheme"], links["tlsConfig"]) == ("https", nodes["tlsConfig"])


def test_without_logins_nodes_need_no_token() -> None:
    objects = render({"access": {"enabled": False}, "monitoring": {"enabled": True}})
    assert "kontiki-metrics" not in str(objects)


@pytest.mark.parametrize("is_plain", [False, True])
def test_plain_text_is_permitted_only_without_tls(is_plain: bool) -> None:
    objects = render(EVERYTHING | (PLAIN if is_plain else {}))
    # With the apply job, a link has no readiness probe.
    link = link_pod(render({"link": EVERYTHING["link"]} | (PLAIN if is_plain else {})))
    backup = objects["CronJob/kontiki-backup"]["spec"]["jobTemplate"]["spec"]["template"]
    for pod in link, backup["spec"], *(it["spec"] for it in objects.pods()):
        for container in pod["containers"] + pod.get("initContainers", []):
            assert variables(container).get("KONTIKI_TLS") == ("false" if is_plain else None)
    [container] = link["containers"]
    assert ("KONTIKI_INSECURE" in variables(container)) == is_plain
    assert ("KONTIKI_LINK_LISTEN_CERT" in variables(container)) != is_plain
    for probe in "livenessProbe", "readinessProbe":
        assert container[probe]["httpGet"]["scheme"] == ("HTTP" if is_plain else "HTTPS")


@pytest.mark.parametrize(
    "values",
    [
        {"settings": {"access.certificate_administrators": False}},
        {"settings": {"access.token_split_roles": False}},
        {"settings": {"access.issuers.k8s": {"audience": "a", "split_roles": False}}},
        {"settings": {"access.issuers": {"k8s": {"split_roles": True}}}},
        with_variables(KONTIKI_CERTIFICATE_ADMINISTRATORS="false"),
        with_variables(KONTIKI_ACCESS__ISSUERS__K8S__SPLIT_ROLES="false"),
        with_variables(KONTIKI_ACCESS__ISSUERS__K8S="{ split_roles = false }"),
        {"containerSpec": {"args": ["--set", "access.token_split_roles=false"]}},
        {"containerSpec": {"args": ["--set=access.certificate_administrators=true"]}},
        {"containerSpec": {"args": ["--certificate-administrators", "false"]}},
    ],
    ids=str,
)
def test_a_deleted_setting_fails_the_rendering(values: Object) -> None:
    with pytest.raises(ValueError, match="(_roles|_administrators).* remove it .* same upgrade"):
        render(values)


def test_a_deleted_setting_is_removed_with_null() -> None:
    settings = {"access.token_split_roles": None, "access.issuers.k8s": {"split_roles": None}}
    assert render({"settings": settings}).pod == render().pod
    render({"settings": {"node.labels": {"split_roles": "yes"}}})


@pytest.mark.parametrize(
    "values",
    [
        {"settings": {"access.enabled": False, "node.client_listen": "127.0.0.1:9640"}},
        {"settings": {"tls.plain_text": "accepted"}},
        with_variables(KONTIKI_ACCESS__ENABLED="false"),
        with_variables(KONTIKI_INSECURE="false") | PLAIN,
    ],
    ids=str,
)
def test_an_unprotected_port_fails_the_rendering(values: Object) -> None:
    with pytest.raises(ValueError, match="would not start.* same upgrade"):
        render(values)
    render(values | {"containerSpec": values.get("containerSpec", {}) | {"args": ["--insecure"]}})


def test_the_image_of_an_earlier_release_fails_the_rendering() -> None:
    with pytest.raises(ValueError, match="set image.tag in the same upgrade"):
        render({"image": {"tag": "0.3.0"}})


@pytest.mark.parametrize(
    "setting", [{"storage.key_file": "/k"}, {"storage.volume_encrypted": True}]
)
def test_encrypted_nodes_get_plain_backups_only_on_request(setting: Object) -> None:
    def job(**backup: object) -> str:
        objects = render({"settings": setting, "backup": EVERYTHING["backup"] | backup})
        return str(objects["CronJob/kontiki-backup"])

    with pytest.raises(ValueError, match="same upgrade, set backup.keySecretName"):
        job()
    assert "--allow-unencrypted" in job(allowUnencrypted=True)
    assert "--key-file" in job(keySecretName="key")
