"""The Job that runs `kontiki apply`."""

import pytest
from chart import Object, render

FILE = '[[queue]]\r\nname = "{{ in }}"\n'
APPLY = {"enabled": True, "file": FILE}


def test_the_job_applies_the_file_as_administrator_and_restarts_no_node() -> None:
    objects, plain = render({"apply": APPLY}), render()
    assert "Job/kontiki-apply" not in plain and objects.pod == plain.pod
    assert objects["ConfigMap/kontiki-apply"]["data"] == {"definitions.toml": FILE}
    job = objects["Job/kontiki-apply"]
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "post-install,post-upgrade"
    pod = job["spec"]["template"]["spec"]
    [container] = pod["containers"]
    [mount] = [it for it in container["volumeMounts"] if it["name"] == "apply"]
    path = f"{mount['mountPath']}/definitions.toml"
    assert container["args"] == ["apply", path, "--timeout=10min", "--default-owner=kontiki"]
    assert {"name": "apply", "configMap": {"name": "kontiki-apply"}} in pod["volumes"]
    [other] = plain["Job/kontiki-scale-out"]["spec"]["template"]["spec"]["containers"]
    assert container["env"] == other["env"]
    assert container["volumeMounts"] == [*other["volumeMounts"], mount]


def test_the_job_deletes_as_asked_and_reads_an_existing_config_map() -> None:
    apply: Object = {"enabled": True, "configMapName": "mine"}
    apply |= {"prune": True, "prefix": "a.", "kinds": ["queue", "feed"]}
    objects = render({"apply": apply | {"allowDataLossInRevision": 1}})
    assert "ConfigMap/kontiki-apply" not in objects
    pod = objects["Job/kontiki-apply"]["spec"]["template"]["spec"]
    assert {"name": "apply", "configMap": {"name": "mine"}} in pod["volumes"]
    flags = ["--prune", "--prefix=a.", "--kind=queue,feed", "--allow-data-loss"]
    assert pod["containers"][0]["args"][4:] == flags
    other = render({"apply": apply | {"allowDataLossInRevision": 2}})
    assert flags[-1] not in str(other)


@pytest.mark.parametrize("change", [{"file": ""}, {"configMapName": "mine"}, {"prefix": "a."}])
def test_contradictory_values_are_refused(change: Object) -> None:
    with pytest.raises(ValueError, match=r"requires? (either )?apply\."):
        render({"apply": APPLY | change})
