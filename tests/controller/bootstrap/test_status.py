"""When `quorum status` warns about a configured cluster id, or about the brokers of another cluster."""

import attrs
import pytest

from quorate.controller.bootstrap.status import FORGET_AFTER_MS, NEW_QUORUM_MS, BootstrapWarnings
from quorate.controller.config import ControllerConfig
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.records.control import Endpoint
from quorate.raft.core.voters import VoterSet, voter_entry
from quorate.server.config.settings import RawSettings

RECOVERY_ID = "abcdefghijklmnopqrstuA"


def tracker(
    *,
    voters="1@localhost:9093",
    cluster_id="",
    is_recovered=False,
    servers="localhost:9093",
    default_id=None,
    more=(),
):
    settings = {
        "process.roles": "controller",
        "node.id": "1",
        "metadata.log.dir": "unused",
        "listeners": "CONTROLLER://localhost:9093",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": servers,
        "quorate.bootstrap.voters": voters,
        "quorate.bootstrap.cluster.id": cluster_id,
    }
    raw = attrs.evolve(RawSettings.of(settings | dict(more)), default_cluster_id=default_id)
    return BootstrapWarnings(ControllerConfig.from_raw(raw)[0], "new", is_recovered=is_recovered)


def texts(warnings, now_ms=0, *, log_age_ms=0, has_brokers=False):
    findings = list(warnings.findings(now_ms, log_age_ms=log_age_ms, has_brokers=has_brokers))
    assert not any(finding.is_outage for finding in findings)
    return [finding.text for finding in findings]


def test_a_configured_id_is_reported_only_while_bootstrapping_is_on():
    (text,) = texts(tracker(cluster_id="new"), log_age_ms=NEW_QUORUM_MS, has_brokers=True)

    assert "remove quorate.bootstrap.cluster.id" in text
    assert texts(tracker(cluster_id="new", voters="")) == texts(tracker()) == []


def test_the_images_default_id_is_reported_while_a_new_quorum_would_get_it_again():
    (text,) = texts(tracker(default_id="new"))

    assert "Set CLUSTER_ID=new and BOOTSTRAP_QUORUM=false" in text
    assert texts(tracker(default_id="other")) == texts(tracker(default_id="new", voters="")) == []
    assert texts(tracker(default_id="new", more={"cluster.id": "new"})) == []


def test_old_brokers_are_reported_while_they_fetch_from_a_new_quorum():
    warnings = tracker()
    for broker_id, quorum in (
        (5, "old"),
        (4, f"old/{RECOVERY_ID}"),
        (-1, "old"),
        (6, f"new/{RECOVERY_ID}"),
        (7, None),
    ):
        warnings.on_rejected_fetch(broker_id, quorum, 0)

    (text,) = texts(warnings)
    assert "broker 4, 5 of cluster 'old'" in text
    assert texts(warnings, has_brokers=True) == texts(warnings, log_age_ms=NEW_QUORUM_MS) == [text]
    assert texts(warnings, log_age_ms=NEW_QUORUM_MS, has_brokers=True) == []
    assert texts(warnings, FORGET_AFTER_MS) == []


@pytest.mark.parametrize("options", [{"voters": ""}, {"is_recovered": True}])
def test_a_quorum_that_was_not_bootstrapped_reports_no_other_cluster(options):
    warnings = tracker(**options)
    warnings.on_rejected_fetch(4, "old", 0)

    assert texts(warnings) == []


def test_many_long_cluster_ids_give_a_few_short_lines():
    warnings = tracker()
    for number in range(1_000):
        warnings.on_rejected_fetch(number, f"{number}\n\x1b" + "x" * 1_000, 0)

    assert [text.isprintable() and len(text) < 600 for text in texts(warnings)] == [True] * 3


@pytest.mark.parametrize(
    ("options", "size", "warns"),
    [
        ({}, 0, False),
        ({}, 1, False),
        ({}, 3, True),
        ({"voters": ""}, 3, False),
        ({"servers": "c2:9093,c3:9093"}, 3, False),
        ({"voters": "1@c1:9093,2@c2:9093,3@c3:9093"}, 5, False),
    ],
)
def test_a_list_is_outdated_if_a_bootstrap_would_ask_no_majority(options, size, warns):
    voters = VoterSet.of(
        voter_entry(ReplicaKey(node_id, None), (Endpoint("CONTROLLER", f"c{node_id}", 9093),), (0, 1))
        for node_id in range(1, size + 1)
    )

    assert any(tracker(**options).outdated_voter_list_findings(voters)) == warns


def test_the_default_id_of_kafkas_image_is_recognized():
    warnings = tracker()
    warnings.on_rejected_fetch(4, "5L6g3nShT-eMCtK--X86sw", 0)

    (text,) = texts(warnings)
    assert (
        text.index("CLUSTER_ID is probably not set")
        < text.index("served before")
        < text.index("CLUSTER_ID=new")
    )
