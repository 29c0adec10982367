"""The Deployment that runs `kontiki link`."""

import pytest
from chart import render

FILE = '[push.a]\nqueue = "{{ in }}"\n'
LINK = {"enabled": True, "file": FILE}


def test_the_pod_has_its_file_and_secrets_and_is_scraped() -> None:
    link = LINK | {"secretName": "secrets", "envSecretName": "s3", "replicas": 2}
    objects = render({"link": link, "monitoring": {"enabled": True}})
    spec = objects["Deployment/kontiki-link"]["spec"]
    pod = spec["template"]["spec"]
    [container] = pod["containers"]
    assert (spec["replicas"], pod["restartPolicy"]) == (2, "Always")
    assert container["envFrom"] == [{"secretRef": {"name": "s3"}}]
    [mount] = [it for it in container["volumeMounts"] if it["name"] == "link"]
    assert container["args"] == ["link", "run", f"{mount['mountPath']}/links.toml"]
    [volume] = [it for it in pod["volumes"] if it["name"] == "link"]
    file, secret = volume["projected"]["sources"]
    assert file["downwardAPI"]["items"][0]["path"] == "links.toml"
    assert spec["template"]["metadata"]["annotations"] == {"kontiki/config": FILE}
    assert secret == {"secret": {"name": "secrets"}}
    assert container["readinessProbe"]["httpGet"]["path"] == "/status?ready"
    monitor = objects["PodMonitor/kontiki-link"]["spec"]
    assert monitor["selector"] == spec["selector"]
    assert monitor["podMetricsEndpoints"][0]["port"] == container["ports"][0]["name"]
    labels = spec["template"]["metadata"]["labels"]
    assert spec["selector"]["matchLabels"].items() <= labels.items()
    assert not objects["Service/kontiki"]["spec"]["selector"].items() <= labels.items()


def test_a_new_file_restarts_the_link_and_no_node() -> None:
    first, second = (render({"link": LINK | {"file": it}}) for it in (FILE, "# other"))
    assert first["Deployment/kontiki-link"] != second["Deployment/kontiki-link"]
    assert first.pod == second.pod == render().pod


def test_a_link_needs_a_file() -> None:
    assert "Deployment/kontiki-link" not in render()
    with pytest.raises(Exception, match="requires link.file"):
        render({"link": {"enabled": True}})
