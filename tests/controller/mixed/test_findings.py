"""The rules for a controller beside Kafka's: what the log rules out, and which settings must be equal."""

import json

import attrs
import pytest
from immutables import Map

from quorate.controller.findings import HealthProblem
from quorate.controller.mixed.compared_settings import ComparedSettings, NodeReport
from quorate.controller.mixed.findings import VoterSeverity, image_findings, static_voters
from quorate.controller.mixed.settings_check import settings_findings
from quorate.metadata.ids import ZERO_UUID, Endpoint, NodeId
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.settings import FeaturesImage
from quorate.metadata.records import MigrationState
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.server.access.authorizer import STANDARD_AUTHORIZER

JAAS = "listener.name.c.plain.sasl.jaas.config"
COMMON = {
    "controller.listener.names": "C",
    "listener.security.protocol.map": "C:SASL_SSL",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:a;User:b",
    "sasl.enabled.mechanisms": "PLAIN",
    "delegation.token.secret.key": "hush",
}


def login(name, password="hush"):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    return f'{module} required username="{name}" password="hush" user_a="{password}";'


def settings(node_id, changes):
    """Node 3 is Quorate's. All nodes trust one authority."""
    found = ComparedSettings.of(node_id, {**COMMON, JAAS: login("a"), **changes}, is_kafka=node_id != 3)
    for listener in found.listeners.values():
        listener.values["ssl.truststore"] = "CN=authority"
    return found


def brief(findings):
    return [f"{finding.severity} {finding.code}" for finding in findings]


@pytest.mark.parametrize(
    ("ours", "kafkas", "expected"),
    [
        ({"super.users": " User:b; User:a", "delete.topic.enable": "TRUE", JAAS: login("b")}, {}, None),
        ({"log.retention.hours": "1"}, {"log.retention.ms": "3600000"}, None),
        ({"log.retention.hours": "1"}, {}, "warning setting-differs"),
        ({}, {"broker.session.timeout.ms": "18000"}, "no-vote admission"),
        ({"broker.session.timeout.ms": "18000"}, {}, "warning setting-differs"),
        ({}, {"allow.everyone.if.no.acl.found": "true"}, "no-vote authorizer"),
        ({}, {"allow.everyone.if.no.acl.found": None}, "unknown hidden-settings"),
        ({"super.users": ""}, {"super.users": None}, "no-vote super-users"),
        ({"super.users": "User:a;User:B"}, {}, "no-vote super-users"),
        ({"super.users": "User:a;User:b;User:c"}, {}, "no-vote super-users"),
        ({}, {JAAS: login("a", "hush2")}, "no-vote admission"),
        ({}, {JAAS: ""}, "unknown hidden-settings"),
        ({}, {"listener.name.c.ssl.client.auth": "required"}, "no-vote admission"),
        ({}, {"delegation.token.secret.key": "hush2"}, "no-vote token-secret"),
        ({"delegation.token.secret.key": ""}, {"delegation.token.secret.key": None}, "no-vote token-secret"),
        ({"authorizer.class.name": ""}, {}, "no-vote authorizer"),
        ({"authorizer.class.name": "site:Authorizer"}, {}, "no-vote python-plugin"),
        ({}, {"authorizer.class.name": "com.example.Authorizer"}, "no-vote java-plugin"),
        ({}, {"alter.config.policy.class.name": "com.example.Policy"}, "no-vote java-plugin"),
        ({}, {"listener.name.c.principal.builder.class": "com.example.Builder"}, "no-vote java-plugin"),
        ({}, {"listener.name.c.plain.sasl.server.callback.handler.class": "com.X"}, "no-vote java-plugin"),
        ({}, {"listener.name.client.principal.builder.class": "com.example.Builder"}, None),
        ({}, {"listener.name.c.sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER"}, "no-vote sasl-mechanism"),
        ({}, {"listener.security.protocol.map": "C:SSL"}, "refused security-protocol"),
        ({}, {"controller.listener.names": "D,C"}, "refused listener-name"),
        ({}, {"controller.listener.names": "c,D"}, "no-vote listener-name"),
    ],
)
def test_settings_are_compared_by_their_meaning_and_no_secret_is_shown(ours, kafkas, expected):
    findings = settings_findings(settings(3, ours), [settings(1, kafkas)])

    assert brief(findings) == ([] if expected is None else [expected])
    assert "hush" not in str(findings)


def test_a_finding_names_all_controllers_that_it_holds_for():
    kafkas = [
        settings(node_id, {"num.partitions": count}) for node_id, count in ((1, "2"), (2, "1"), (4, "2"))
    ]

    (finding,) = settings_findings(settings(3, {}), kafkas)

    assert finding.what == "num.partitions is 1 on Quorate controller 3, and 2 on Kafka controllers 1, 4."


def test_a_report_of_a_later_release_is_read_without_what_is_unknown():
    report = NodeReport(
        settings=settings(3, {}).without_secrets(),
        findings=(attrs.evolve(static_voters(), severity=VoterSeverity.UNKNOWN),),
        advertised=(Endpoint("CONTROLLER", "host", 9093),),
        lockout=HealthProblem("lockout", "Any wording.", is_outage=True),
    )
    document = json.loads(report.text())
    for part in (document, document["settings"], document["lockout"], document["findings"][0]):
        part["later"] = 1
    document["advertised"][0].append("later")
    document["findings"][0]["severity"] = "later"

    assert NodeReport.parse(json.dumps(document)) == report


def test_a_report_arrives_whole_except_for_its_secrets():
    report = NodeReport(
        settings=settings(3, {"log.retention.hours": "1"}), findings=(static_voters(),), unmarked_voters=(1,)
    )

    assert "hush" not in report.text()
    assert NodeReport.parse(report.text()) == attrs.evolve(report, settings=report.settings.without_secrets())


def with_levels(**levels):
    named = {name.replace("_", "."): level for name, level in levels.items()}
    return {"features": FeaturesImage(Map({"metadata.version": 21, **named}))}


def with_broker(broker_id, *marks):
    broker = BrokerRegistration(
        id=NodeId(broker_id),
        epoch=1,
        incarnation_id=ZERO_UUID,
        listeners=(),
        features=Map(dict.fromkeys(marks)),
    )
    return {"cluster": ClusterImage(Map({broker.id: broker}), Map())}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (with_broker(4) | {"migration": MigrationState.POST_MIGRATION}, None),
        (with_levels(metadata_version=20), "no-vote feature-level"),
        (with_levels(metadata_version=99), "no-vote feature-level"),
        (with_levels(future_version=1), "no-vote feature-level"),
        ({"migration": MigrationState.MIGRATION}, "no-vote zookeeper-migration"),
        (with_broker(4, LIGHTWEIGHT), "no-vote lightweight-brokers"),
        (with_broker(3), "refused broker-id"),
    ],
)
def test_the_log_rules_out_levels_migrations_and_brokers(changes, expected):
    image = attrs.evolve(MetadataImage.EMPTY, **(with_levels() | changes))

    assert brief(image_findings(image, 3)) == ([] if expected is None else [expected])


def test_the_advice_to_raise_metadata_version_says_that_it_is_final():
    (finding,) = image_findings(attrs.evolve(MetadataImage.EMPTY, **with_levels(metadata_version=7)), 3)

    assert finding.remedy.endswith("--feature metadata.version=21`, which cannot be undone")
