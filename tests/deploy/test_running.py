"""The deploy files at work: the manifests' nodes under faults, watched by a real Prometheus."""

import contextlib
import pathlib
import re
import shutil
from collections.abc import Iterator

import pytest
from kazoo.client import KazooClient

from quorate.disks.metadata_logs.backup_file import read_backup_file
from tests.deploy.files import CONTROLLERS, MEMBERS, alerts
from tests.deploy.site import PODS, WITHIN_S, Site, wait_for_site
from tests.e2e.conftest import full, needs
from tests.rigs.sizes import size

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

OF_THE_OTHER_KIND = {
    CONTROLLERS: ("quorate_zookeeper_",),
    MEMBERS: ("quorate_controller_", "quorate_metadata_"),
}


@pytest.fixture
def site(tmp_path: pathlib.Path) -> Iterator[Site]:
    with contextlib.ExitStack() as stack:
        yield Site(tmp_path, stack)


@pytest.fixture
def ensemble(tmp_path: pathlib.Path) -> Iterator[Site]:
    with contextlib.ExitStack() as stack:
        yield Site(tmp_path, stack, MEMBERS)


def start_ready(site: Site, *pods: int) -> None:
    site.start(*pods)
    wait_for_site(lambda: all(site.passes(pod, "readinessProbe") for pod in pods))


def shown(site: Site, title: str) -> list[str]:
    return [series["value"][1] for series in site.query(site.of.panels[title][0])]


def raised(site: Site) -> set[str]:
    """Alerts that are pending or firing."""
    return {series["metric"]["alertname"].removeprefix("Quorate") for series in site.query("ALERTS")}


def check_every_query_has_data(site: Site) -> None:
    variable = site.of.dashboard["templating"]["list"][1]["query"]
    selectors = re.findall(r"quorate_\w+(?:\{.*?\})?", " ".join([variable, *alerts().values()]))
    # This site has no TLS; tests/server/test_node_certificates.py scrapes a node that has.
    # The metrics of backups are in a file, which test_files.py reads. test_monitoring.py has a migration.
    selectors = [
        one
        for one in selectors
        if not one.startswith(
            ("quorate_certificate_", "quorate_backup_", "quorate_migration_", *OF_THE_OTHER_KIND[site.of])
        )
    ]
    for query in [*(query for queries in site.of.panels.values() for query in queries), *selectors]:
        wait_for_site(lambda query=query: any(series["value"][1] != "NaN" for series in site.query(query)))


def check_the_cron_job_saves_a_confirmed_backup(site: Site) -> None:
    pod = len(PODS)
    site.volume(pod).mkdir()
    assert site.execute(pod, "quorate", *site.of.backup_pod["spec"]["containers"][0]["args"]) == 0
    (backup,) = site.volume(pod).glob("*.backup")
    assert read_backup_file(backup).leader_confirmed
    wait_for_site(lambda: "BackupTooOld" in raised(site))  # no kube-state-metrics reports that job


def check_a_new_volume_joins_as_a_new_voter(site: Site, pod: int) -> None:
    site.kill(pod)
    meta = site.volume(pod) / "controller" / "meta.properties"
    (old_id,) = re.findall("directory.id=.*", meta.read_text())
    shutil.rmtree(site.volume(pod))
    start_ready(site, pod)
    assert old_id not in meta.read_text()


def test_a_quorum_loses_its_majority_and_a_volume_and_recovers(site: Site) -> None:
    needs("prometheus")
    site.start_prometheus()
    start_ready(site, *PODS)
    wait_for_site(lambda: shown(site, "Nodes down") == ["0"] and shown(site, "Active controllers") == ["1"])
    wait_for_site(lambda: not raised(site) & {"NodeDown", "NoActiveController", "VoterMissing"})

    site.kill(0)
    wait_for_site(lambda: shown(site, "Nodes down") == ["1"] and shown(site, "Leader") in (["1"], ["2"]))
    check_every_query_has_data(site)
    check_the_cron_job_saves_a_confirmed_backup(site)
    if full():
        wait_for_site(lambda: "VoterMissing" in raised(site))

    site.kill(1)
    wait_for_site(lambda: not site.passes(2, "readinessProbe"))
    assert site.passes(2, "livenessProbe")
    assert (site.health_check(2), site.health_check(1)) == (0, 1)
    wait_for_site(lambda: {"NodeDown", "NoActiveController"} <= raised(site))
    wait_for_site(lambda: shown(site, "Active controllers") == ["0"])

    start_ready(site, 1)
    check_a_new_volume_joins_as_a_new_voter(site, 0)
    if full():
        check_a_new_volume_joins_as_a_new_voter(site, 1)

    site.processes[2].terminate()
    assert site.processes[2].wait(WITHIN_S) == 0


@pytest.mark.full  # the gate has these steps in e2e/test_membership.py and e2e/test_auto_join.py
def test_a_quorum_that_was_scaled_up_and_down_survives_the_loss_of_a_pod(site: Site) -> None:
    """The steps of docs/kubernetes.md."""
    added = range(len(PODS), size(4, full=5))
    start_ready(site, *PODS)
    start_ready(site, *added)

    def quorum(*words: str) -> None:
        assert site.execute(0, "quorate", "quorum", *words, "--bootstrap=quorate:9093", "--timeout=120") == 0

    for pod in reversed(added):
        quorum("remove-controller", str(pod))
    site.kill(added[0])
    site.start(added[0])  # auto-join is on
    wait_for_site(lambda: "stays an observer" in site.log(added[0]))
    assert not site.passes(added[0], "readinessProbe")
    for pod in added:
        site.kill(pod)
        quorum("unregister-controller", f"--id={pod}")

    site.kill(2)
    committed = site.metric(0, "quorate_quorum_high_watermark")
    wait_for_site(lambda: site.metric(0, "quorate_quorum_high_watermark") > committed + 2)
    assert site.metric(0, "quorate_quorum_voters") == len(PODS)


@contextlib.contextmanager
def client_of(site: Site, pod: int) -> Iterator[KazooClient]:
    client = KazooClient(str(site.clients[pod]), timeout=40)
    client.start(WITHIN_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def test_an_ensemble_keeps_its_tree_while_each_pod_loses_its_volume_in_turn(ensemble: Site) -> None:
    needs("prometheus")
    site, data, paths = ensemble, bytes(1_000_000), [f"/{number}" for number in range(size(3, full=60))]
    site.start_prometheus()
    site.start(0)
    wait_for_site(lambda: site.passes(0, "livenessProbe"))
    assert (site.passes(0, "readinessProbe"), site.health_check(0)) == (False, 0)
    wait_for_site(lambda: {"EnsembleNoLeader", "EnsembleMemberNotServing"} <= raised(site))
    start_ready(site, 1, 2)
    wait_for_site(lambda: shown(site, "Members that serve") == ["3"] and shown(site, "Leaders") == ["1"])
    wait_for_site(
        lambda: (
            not {
                name for name in raised(site) if not name.startswith(("Backup", "Disk", "FrequentElections"))
            }
        )
    )
    with client_of(site, 0) as client:
        for path in paths:
            client.create(path, data)
    check_every_query_has_data(site)
    check_the_cron_job_saves_a_confirmed_backup(site)

    for pod in PODS[: size(2, full=3)]:
        site.kill(pod)
        shutil.rmtree(site.volume(pod))
        start_ready(site, pod)

    with client_of(site, 0) as client:
        assert all(client.get(path)[0] == data for path in paths)
    wait_for_site(lambda: site.execute(0, "quorate", "quorum", "status", "--bootstrap=localhost:2888") == 0)
    site.processes[2].terminate()
    assert site.processes[2].wait(WITHIN_S) == 0
