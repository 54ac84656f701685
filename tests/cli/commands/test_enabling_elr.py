"""`features upgrade` enables eligible leader replicas without lowering a broker's min.insync.replicas."""

import json

import pytest

import quorate.testing
from quorate.admin.client.session import Session
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.features import (
    UpdatableFeatureResult,
    UpdateFeaturesRequest,
    UpdateFeaturesResponse,
)
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

pytestmark = pytest.mark.e2e

MIN_ISR = "min.insync.replicas"
ELR = "eligible.leader.replicas.version"
ENABLE = ("features", "upgrade", "--metadata", "4.1", "--feature", f"{ELR}=1")


class OldCluster:
    """A cluster at Kafka 3.9's level, whose brokers have min.insync.replicas=2 in their files."""

    def __init__(self, cluster):
        self.cluster = cluster

    def run(self, *args):
        return call_main(*args, "--bootstrap", self.cluster.bootstrap_controllers)

    def alter(self, *args):
        self.run("configs", "alter", *args).checked()

    def state(self):
        """Returns the feature's level and the cluster-wide value."""
        features = json.loads(self.run("features", "describe", "--output", "json").out)["features"]
        (level,) = (feature["finalized_level"] for feature in features if feature["name"] == ELR)
        lines = self.run("configs", "describe", "--broker-defaults").out.splitlines()
        return level, next((line.split()[1] for line in lines if line.startswith(MIN_ISR)), None)


@pytest.fixture
def old(request):
    with quorate.testing.cluster(
        controllers=1,
        brokers=getattr(request, "param", 2),
        controller_config={"quorate.bootstrap.release.version": "3.9"},
        broker_config={MIN_ISR: 2},
    ) as cluster:
        yield OldCluster(cluster)


def test_the_brokers_common_value_is_stored_first(old):
    dry = old.run(*ENABLE, "--dry-run").checked()
    assert (f"Would store the brokers' {MIN_ISR}=2" in dry.out, old.state()) == (True, (0, None))

    real = old.run(*ENABLE).checked()
    assert (f"Stored the brokers' {MIN_ISR}=2" in real.out, real.messages, old.state()) == (
        True,
        "",
        (1, "2"),
    )


def test_a_guardrail_judges_the_brokers_value_and_not_the_controllers(old):
    old.alter("--broker-defaults", "--add-config", f"quorate.guard.{MIN_ISR}=2")
    assert old.run(*ENABLE, "--dry-run").code == 0
    assert (old.run(*ENABLE).code, old.state()) == (0, (1, "2"))


def test_a_rejected_upgrade_stores_nothing(old):
    ran = old.run("features", "upgrade", "--feature", f"{ELR}=1")
    assert ("depends on metadata.version" in ran.err, old.state()) == (True, (0, None))


@pytest.mark.parametrize("options", [(), ("--dry-run",)])
def test_kafka_3_9s_rejection_of_the_single_feature_stores_nothing(old, monkeypatch, options):
    write = Session.write
    rejected = UpdatableFeatureResult(feature=ELR, error_code=ErrorCode.invalid_update_version)

    async def write_to_kafka_3_9(session, request, *args, **kwargs):
        if isinstance(request, UpdateFeaturesRequest):
            return UpdateFeaturesResponse(results=(rejected,))
        return await write(session, request, *args, **kwargs)

    monkeypatch.setattr(Session, "write", write_to_kafka_3_9)
    ran = old.run("features", "upgrade", "--feature", f"{ELR}=1", *options)
    assert (ran.code, old.state()) == (1, (0, None))


@pytest.mark.parametrize("stored", [None, "2"])
def test_brokers_that_differ_are_refused(old, stored):
    if stored:
        old.alter("--broker-defaults", "--add-config", f"{MIN_ISR}={stored}")
    old.alter("--broker", "102", "--add-config", f"{MIN_ISR}=3")
    describe = ("configs", "describe", "--broker", "102", "--bootstrap", old.cluster.bootstrap_servers)
    wait_until(lambda: MIN_ISR in call_main(*describe).out, "broker 102 has its value")

    ran = old.run(*ENABLE)
    assert (ran.code, old.state()) == (1, (0, stored))
    assert "2 at broker 101; 3 at broker 102" in ran.err


def test_a_stopped_broker_is_refused_until_a_value_is_stored(old):
    old.cluster.kill(102)
    ran = old.run(*ENABLE)
    assert (ran.code, old.state()) == (1, (0, None))
    assert "broker 102 did not report" in ran.err
    assert f"configs alter --broker-defaults --add-config {MIN_ISR}=N" in ran.err

    old.alter("--broker-defaults", "--add-config", f"{MIN_ISR}=3")
    assert (old.run(*ENABLE).code, old.state()) == (0, (1, "3"))


@pytest.mark.parametrize("old", [0], indirect=True)
def test_a_cluster_without_brokers_is_refused(old):
    ran = old.run(*ENABLE)
    assert (ran.code, "no broker is registered" in ran.err, old.state()) == (1, True, (0, None))
