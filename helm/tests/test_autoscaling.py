"""With an autoscaler, no upgrade or rollback stops a node that holds data."""

from __future__ import annotations

from pathlib import Path

import pytest
from chart import Object, render
from test_scaling import Release, scale_in, scale_out

AUTOSCALER = "HorizontalPodAutoscaler/kontiki"
NODES = "StatefulSet/kontiki"
ON = {"enabled": True, "omitReplicas": False}


def size(release: Release) -> int:
    return int(release.found[NODES]["spec"].get("replicas", 1))


def grow(release: Release, nodes: int) -> Release:
    """Acts as the autoscaler, without changing the stored revisions."""
    found, status = release.found, {"currentReplicas": nodes, "desiredReplicas": nodes}
    found[NODES] = found[NODES] | {"spec": found[NODES]["spec"] | {"replicas": nodes}}
    found[AUTOSCALER] = found[AUTOSCALER] | {"status": status}
    return release


def test_only_the_external_services_depend_on_the_maximum() -> None:
    values = {
        "external": {"enabled": True, "domain": "example.com"},
        "tls": {"issuerRef": {"name": "internal"}},
        "access": {"secretName": "administrator"},
        "monitoring": {"secretName": "token"},
    }
    fixed = render(values)
    scaled = render(values | {"autoscaling": ON | {"maxReplicas": 5}})
    # In particular, the member list must not grow: bootstrap waits for every member.
    del fixed["ConfigMap/kontiki"]["data"]["size"]
    changed = {name for name in scaled if scaled[name] != fixed.get(name)}
    assert changed == {AUTOSCALER, NODES, "Service/kontiki-3", "Service/kontiki-4"}
    assert scaled[NODES]["spec"] == fixed[NODES]["spec"]
    (certificate,) = (it for it in scaled.values() if it["kind"] == "Certificate")
    names = set(certificate["spec"]["dnsNames"])
    assert {"*.example.com", "*.kontiki-nodes.queues.svc"} <= names
    spec = scaled[AUTOSCALER]["spec"]
    assert (spec["minReplicas"], spec["maxReplicas"]) == (3, 5)
    assert spec["behavior"]["scaleDown"] == {"selectPolicy": "Disabled"}


def test_given_metrics_replace_the_cpu_target() -> None:
    metrics = [{"type": "Pods", "pods": {"metric": {"name": "load"}}}]
    objects = render({"autoscaling": ON | {"metrics": metrics}})
    assert objects[AUTOSCALER]["spec"]["metrics"] == metrics


def test_argo_cd_neither_sets_the_size_nor_removes_nodes() -> None:
    objects = render({"autoscaling": ON | {"omitReplicas": True}})
    assert "replicas" not in objects[NODES]["spec"]
    assert "Job/kontiki-scale-in" not in objects


@pytest.mark.parametrize("values", [{}, {"omitReplicas": True}])
def test_without_autoscaling_the_size_is_fixed(values: Object) -> None:
    objects = render({"autoscaling": values})
    assert AUTOSCALER not in objects and objects[NODES]["spec"]["replicas"] == 3


def test_upgrades_keep_the_size_and_add_no_shards(tmp_path: Path) -> None:
    release = Release(tmp_path, replicas=5)
    assert release.upgrade(autoscaling={"enabled": True}) == ["apply"]
    assert size(release) == 5
    steps = grow(release, 6).upgrade(autoscaling=ON, scaleOutShardsPerNode=2)
    assert (steps, size(release)) == (["apply"], 6)


def test_raising_the_minimum_runs_the_jobs(tmp_path: Path) -> None:
    release = grow(Release(tmp_path, autoscaling=ON), 4)
    steps = release.upgrade(autoscaling=ON, replicas=5, scaleOutShardsPerNode=2)
    assert steps == ["apply", *scale_out(5), "add-shards --per-node 2"]


def test_enlarging_the_volumes_keeps_the_size(tmp_path: Path) -> None:
    release = grow(Release(tmp_path, autoscaling=ON), 6)
    del release.found[NODES]
    release.upgrade(autoscaling=ON, persistence={"size": "50Gi"})
    assert size(release) == 6


def test_a_rollback_first_moves_the_data_off_newer_nodes(tmp_path: Path) -> None:
    release = grow(Release(tmp_path, autoscaling=ON), 4)
    release.upgrade(autoscaling=ON)
    for revision, nodes in [(2, 4), (1, 3)]:
        assert grow(release, 6).rollback(revision) == scale_in(nodes) + scale_out(nodes)
        assert size(release) == nodes


def test_turning_it_off_scales_down_only_without_the_autoscaler(tmp_path: Path) -> None:
    release = grow(Release(tmp_path, autoscaling=ON), 5)
    release.render({"replicas": 5})
    with pytest.raises(ValueError, match="from 5 to 3 nodes.*kubectl delete hpa"):
        release.upgrade()
    del release.found[AUTOSCALER]
    assert release.upgrade() == scale_in(3)


def test_upgrades_that_would_stop_nodes_are_refused(tmp_path: Path) -> None:
    release = grow(Release(tmp_path, autoscaling=ON), 6)
    with pytest.raises(ValueError, match="at least the number of nodes, 6"):
        release.upgrade(autoscaling=ON | {"maxReplicas": 5})
    with pytest.raises(ValueError, match="omitReplicas must be false"):
        release.upgrade(autoscaling=ON | {"omitReplicas": True})


def test_invalid_installations_are_refused() -> None:
    with pytest.raises(ValueError, match="set autoscaling.omitReplicas"):
        render({"autoscaling": {"enabled": True}})
    with pytest.raises(ValueError, match="at least 3 replicas"):
        render({"autoscaling": ON, "replicas": 1})
    with pytest.raises(ValueError, match="cpuPerNode"):
        render({"autoscaling": ON | {"cpuPerNode": "80%"}})
    with pytest.raises(ValueError, match="Kubernetes 1.23"):
        render({"autoscaling": ON}, kubernetes="1.22")
