"""A secured file of Kafka, the file that is written from it, and each mistake in that: what the comparison says."""

import pathlib
import subprocess

import attrs
import pytest
from immutables import Map

from quorate.controller.mixed.compared_settings import ComparedSettings, NodeReport, with_dynamic
from quorate.controller.mixed.settings_check import settings_findings
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.security import AclsImage, CredentialsImage
from quorate.procedures.mixed_quorum.file_check import Verdict, load_file
from quorate.procedures.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from
from quorate.procedures.mixed_quorum.spellings import spelling_findings
from quorate.procedures.mixed_quorum.stores import settings_with_stores
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.rigs.pki import authority, issue

JAAS = "listener.name.b.plain.sasl.jaas.config"
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_a="hush";'
TRUST = "ssl.truststore.location"
PER_IP = "max.connections.per.ip"
KAFKA = {
    "process.roles": "controller",
    "node.id": "1",
    "listeners": "C://127.0.0.1:9093,B://127.0.0.1:9094",
    "controller.listener.names": "C,B",
    "listener.security.protocol.map": "C:SSL,B:SASL_SSL",
    "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:CN=node",
    "ssl.client.auth": "required",
    "ssl.keystore.location": "node.pem",
    TRUST: "both.pem",
    "sasl.enabled.mechanisms": "PLAIN",
    JAAS: LOGIN,
    "connections.max.reauth.ms": "60000",
    PER_IP: "0",
    f"{PER_IP}.overrides": "127.0.0.1:50,127.0.0.2:50",
    "max.connections": "500",
    "socket.request.max.bytes": "104857600",
    "delete.topic.enable": "false",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
}
ADMISSION, LOST, INVALID = "no-vote admission", "no-vote lost-protection", "refused invalid-file"


@pytest.fixture(autouse=True)
def _stores(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    old, new = authority("old"), authority("new")
    stores = {
        "old.pem": old.pem,
        "new.pem": new.pem,
        "both.pem": old.pem + new.pem,
        "reordered.pem": new.pem + old.pem,
        "namesake.pem": old.pem + authority("new").pem,
        "node.pem": issue("node", old).keystore(),
        "foreign.pem": issue("node", authority("foreign")).keystore(),
        "not-signing.pem": issue("node", old, signs=False).keystore(),
    }
    for name, text in stores.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "cut.jks").write_bytes(bytes.fromhex("feedfeed 00000002 ffffffff"))


def save(name, values):
    path = pathlib.Path(name)
    path.write_text("".join(f"{key}={value}\n" for key, value in values.items() if value is not None))
    return path


def written(mistakes, accepted=()):
    """Loads the file that is written from `KAFKA`, after these edits. None removes a key."""
    path = pathlib.Path("written.properties")
    write_from(
        read_kafka_file(save("kafka.properties", KAFKA)),
        path,
        ControllerLocation(directory=pathlib.Path("log")),
        accepted,
    )
    return load_file(save("edited.properties", {**read_kafka_file(path).written, **mistakes}))


def found(mistakes, of_kafka, accepted=()):
    file = written(mistakes, accepted)
    if isinstance(file, Verdict):
        findings = file.findings
    else:
        texts = {key: text for key, text in (KAFKA | of_kafka).items() if text is not None}
        kafka = settings_with_stores(1, texts, is_kafka=True)
        findings = [*settings_findings(file.settings, [kafka]), *file.certificate_findings]
    assert "hush" not in str(findings)
    return {f"{finding.severity} {finding.code}" for finding in findings}


@pytest.mark.parametrize(
    "edits",
    [
        {},
        {TRUST: "reordered.pem"},
        {"ssl.client.auth": None, "listener.name.c.ssl.client.auth": "required"},
        {"ssl.enabled.protocols": "TLSv1.3, TLSv1.2,TLSv1.1"},
        {"listener.name.b.ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/"},
        {f"{PER_IP}.overrides": "127.0.0.2:50, 127.0.0.1:50"},
        {JAAS: None, "sasl.jaas.config": LOGIN},
    ],
)
def test_a_file_that_does_the_same_has_no_finding(edits):
    assert found(edits, {}) == set()


@pytest.mark.parametrize(
    ("key", "value", "expected"),
    [
        ("super.users", "User:CN=node;User:guest", "no-vote super-users"),
        (TRUST, "old.pem", ADMISSION),
        (TRUST, "namesake.pem", ADMISSION),
        ("listener.name.b.ssl.keystore.location", "foreign.pem", ADMISSION),
        ("listener.name.c.ssl.keystore.location", "foreign.pem", "no-vote certificate"),
        (JAAS, LOGIN.replace("hush", "hush2"), ADMISSION),
        ("ssl.principal.mapping.rules", "RULE:^.*$/CN=node/", ADMISSION),
        ("ssl.client.auth", "requested", ADMISSION),
        ("ssl.enabled.protocols", "TLSv1.3", ADMISSION),
        ("ssl.endpoint.identification.algorithm", "", LOST),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256", "no-vote sasl-mechanism"),
        ("connections.max.reauth.ms", None, LOST),
        ("connection.failed.authentication.delay.ms", "0", LOST),
        (PER_IP, None, ADMISSION),
        (f"{PER_IP}.overrides", "127.0.0.1:50", ADMISSION),
        (f"{PER_IP}.overrides", None, INVALID),
        ("quorate.max.connections", None, LOST),
        ("broker.session.timeout.ms", "8999", ADMISSION),
        ("delete.topic.enable", None, LOST),
        ("default.replication.factor", None, LOST),
        ("default.replication.factor", "4", "warning setting-differs"),
        ("min.insync.replicas", None, LOST),
        ("unclean.leader.election.enable", "true", LOST),
        ("delegation.token.max.lifetime.ms", "999999999999", LOST),
    ],
)
def test_a_mistake_in_the_written_file_is_found(key, value, expected):
    assert found({key: value}, {}) == {expected}


@pytest.mark.parametrize(
    ("of_kafka", "expected"),
    [
        ({"listener.name.b.max.connections": "10"}, LOST),
        ({"client.quota.callback.class": "com.example.Quotas"}, "no-vote java-plugin"),
        ({"controller.listener.names": "C"}, ADMISSION),
        ({TRUST: "missing.pem"}, "unknown hidden-settings"),
        ({TRUST: "cut.jks"}, "unknown hidden-settings"),
        ({JAAS: None, "sasl.jaas.config": LOGIN}, "unknown hidden-settings"),
    ],
)
def test_what_only_kafka_does_blocks_or_is_listed_as_not_checked(of_kafka, expected):
    assert found({}, of_kafka) == {expected}


def test_a_dynamic_truststore_counts_on_kafka_and_a_dynamic_default_on_both():
    kafkas = with_dynamic(
        {TRUST: "old.pem"},
        of_cluster={"min.insync.replicas": "2"},
        of_node={f"listener.name.c.{TRUST}": "both.pem"},
    )

    assert found({TRUST: "old.pem", "min.insync.replicas": None}, kafkas) == {
        ADMISSION,
        "unknown dynamic-configs",
    }


def test_only_the_accepted_key_is_lowered_to_a_warning():
    mistakes = {"delete.topic.enable": None, TRUST: "old.pem"}

    assert found(mistakes, {}, ["delete.topic.enable"]) == {"warning lost-protection", ADMISSION}


def test_a_key_that_an_earlier_release_does_not_report_is_not_checked():
    own = ComparedSettings.of(1, {"controller.listener.names": "C"}, is_kafka=False)
    withdrawn = {"quorate.former.principal.spelling.enable": "false"}  # 0.8.0 reports it
    listener = attrs.evolve(own.listeners["C"], values={**own.listeners["C"].values, **withdrawn})
    earlier = attrs.evolve(
        own,
        listeners={"C": listener},
        values={key: value for key, value in own.values.items() if key != PER_IP},
    )
    reported = NodeReport.parse(NodeReport(settings=earlier, findings=()).text()).settings

    for findings in (settings_findings(own, [reported]), settings_findings(reported, [own])):
        assert [(one.code, PER_IP in one.what) for one in findings] == [("hidden-settings", True)]


@pytest.mark.slow
def test_kafkas_truststore_may_be_in_javas_format():
    store = ["-keystore", "old.jks", "-storetype", "JKS", "-storepass", "changeit"]
    subprocess.run(["keytool", "-importcert", "-noprompt", "-file", "old.pem", *store], check=True)

    assert found({TRUST: "old.pem"}, {TRUST: "old.jks"}) == set()


RULES = {
    "keystores": ({"ssl.keystore.location": "cut.jks"}, {}, INVALID),
    "certificates of peers": ({"ssl.keystore.location": "not-signing.pem"}, {}, "no-vote certificate"),
    "`ssl.client.auth` on a SASL_SSL listener": ({"listener.name.b.ssl.client.auth": None}, {}, ADMISSION),
    "`ssl.cipher.suites`": ({}, {"ssl.cipher.suites": "TLS_AES_256_GCM_SHA384"}, LOST),
    "OAUTHBEARER": ({}, {"sasl.enabled.mechanisms": "OAUTHBEARER"}, "no-vote sasl-mechanism"),
    "`sasl.jaas.config` without a listener and a mechanism": (
        {},
        {JAAS: None, "sasl.jaas.config": LOGIN},
        "unknown hidden-settings",
    ),
    "limits of connections": ({}, {"listener.name.b.max.connection.creation.rate": "5"}, LOST),
    "plug-ins": ({}, {"ssl.engine.factory.class": "com.example.Engines"}, "no-vote java-plugin"),
}
"""For a row of docs/differences.md: an edit of Quorate's file, one of Kafka's, and the finding."""
OF_THE_LOG = {"IPv6 host of an ACL": "acl-host", "SCRAM names and passwords": "scram-name"}
WITHOUT_COMPARISON = {
    "`super.users` and `allow.everyone.if.no.acl.found` in DescribeConfigs": "no setting changes it",
    "a client that rejects a controller's reloaded certificate": "no setting changes it, and it admits nobody else",
    "SCRAM between voters": "the finding scram-login judges the controller's own login",
    "SCRAM credential with an empty salt or salted password": "it rejects a request, whatever the settings",
    "other requests during reauthentication": "no setting changes it; the sessions' lifetime is compared",
    "new DENY for a host name or a malformed network": "it rejects a request, whatever the settings",
    "new ACL with an unknown type or operation": "it rejects a request, whatever the settings",
    "requests before the ACLs are loaded": "only the error differs; the super users are compared",
}


@pytest.mark.parametrize("subject", RULES)
def test_a_documented_difference_in_security_is_found(subject):
    mistakes, of_kafka, expected = RULES[subject]

    assert found(mistakes, of_kafka) == {expected}


def test_hosts_and_users_that_only_one_kind_matches_are_named():
    hosts = ("*", "10.0.0.1", "0:0:0:0:0:0:0:1", "fd00::/8", "::2")
    acls = Map(
        enumerate(
            Acl(
                resource_type=2,
                resource_name="orders",
                pattern_type=3,
                principal="User:a",
                host=host,
                operation=3,
                permission_type=3,
            )
            for host in hosts
        )
    )
    image = attrs.evolve(
        MetadataImage.EMPTY,
        acls=attrs.evolve(AclsImage.EMPTY, by_id=acls),
        credentials=CredentialsImage(Map({("alice", 1): None, ("bob²", 1): None})),
    )

    findings = list(spelling_findings(image))

    assert [one.code for one in findings] == list(OF_THE_LOG.values())
    assert [one.what.partition(": ")[2] for one in findings] == ["::2.", "bob\\xb2."]


def test_each_documented_difference_in_security_has_a_rule_or_a_reason():
    page = (pathlib.Path(__file__).parents[3] / "docs/differences.md").read_text()
    section = page.partition("\n## Security\n")[2].partition("\n## ")[0]
    subjects = [line.split("|")[1].strip() for line in section.splitlines() if line.startswith("| ")]

    assert set(subjects[1:]) == {*RULES, *OF_THE_LOG, *WITHOUT_COMPARISON}


SUITES, AES_128, AES_256 = "ssl.cipher.suites", "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"


@pytest.mark.parametrize(
    ("edits", "expected"),
    [({}, set()), ({SUITES: f"{AES_256}, {AES_128}"}, set()), ({f"listener.name.b.{SUITES}": ""}, {LOST})],
)
def test_written_file_keeps_kafkas_cipher_suites(monkeypatch, edits, expected):
    monkeypatch.setitem(KAFKA, SUITES, f"{AES_128},{AES_256}")

    assert found(edits, {}) == expected


@pytest.mark.parametrize(
    ("own", "of_kafka", "allows_more"),
    [
        ("", AES_256, True),
        (AES_128, AES_256, True),
        (AES_256, "", False),
        (AES_256, f"{AES_128},{AES_256}", False),
    ],
)
def test_other_cipher_suites_block_a_take_over(own, of_kafka, allows_more):
    kafka = settings_with_stores(1, KAFKA | {SUITES: of_kafka}, is_kafka=True)

    findings = settings_findings(written({SUITES: own}).settings, [kafka])

    assert {(f"{one.severity} {one.code}", one.allows_more) for one in findings} == {(LOST, allows_more)}
