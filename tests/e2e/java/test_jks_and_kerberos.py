"""Compares the users of Kerberos principals with Kafka's, and the choice among a JKS store's keys with Java's."""

import itertools
import os
import pathlib
import random
import subprocess

import pytest
import trustme
from cryptography import x509

from quorate.metadata.configs.keys import BROKER_KEYS, InvalidConfigValue
from quorate.network.security.jks import JavaStore
from quorate.network.security.kerberos_names import KafkaNames, parse_kafka_rules
from quorate.network.security.settings import KERBEROS_RULES, StoreSource
from tests.e2e.conftest import WITHIN_S, needs
from tests.e2e.java.artifacts import QUICK_START, VERSIONS, class_path
from tests.rigs.jks_stores import jks
from tests.rigs.jvms import compiled
from tests.rigs.pki import issue

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

PRINCIPALS = ("Anna@A.COM", "anna@B.COM", "anna@a.com", "kafka/Host.a@A.COM", "a/b/c@A.COM", "Straße$@A.COM")
RULE_PARTS = (
    ("RULE:[1:$1]", "RULE:[1:$1@$0]", "RULE:[2:$2-$1@$0]", "RULE:[2:$1/$2]", "RULE:[:$1]", "DEFAULT"),
    ("", "()", "(.*@A.COM)", "(an)", "(a|A.*)", "(.{1,9})"),
    ("", "s/@.*//", "s/n/x/", "s/n*/-/g", "s/(.)(.*)@.*/$2$1/", r"s/\W/\$/g", "s/.*//"),
    ("", "/", "L", "/L", "/U", "/l", " DEFAULT"),
    ("", " , DEFAULT"),
)
ODD_RULES = (
    "",
    "default",
    "DEFAULT,",
    "DEFAULT,DEFAULT",
    "RULE:[1:$2]",
    "RULE:[1:$]",
    "RULE:[1:$1]s/(.)/$2/",
)


def in_java(lines):
    needs("java")
    jars = class_path(VERSIONS[-1])
    classes = compiled(pathlib.Path(__file__).with_name("Identities.java"), jars)
    command = ["java", *QUICK_START, "-cp", f"{classes}{os.pathsep}{jars}", "Identities"]
    return subprocess.check_output(
        command, input="\n".join(lines), encoding="utf-8", timeout=WITHIN_S
    ).splitlines()


def user(text, principal):
    try:
        rules = parse_kafka_rules(BROKER_KEYS.by_name[KERBEROS_RULES].parse(text))
        return KafkaNames("A.COM", rules).identity(principal)
    except ValueError, InvalidConfigValue:
        return "(rejected)"


def test_kerberos_rules_give_kafkas_users():
    cases = list(itertools.product([*map("".join, itertools.product(*RULE_PARTS)), *ODD_RULES], PRINCIPALS))

    expected = in_java(map("\t".join, cases))

    assert len(set(expected)) > 40
    assert [(case, name) for case, name in zip(cases, expected, strict=True) if user(*case) != name] == []


def test_store_with_several_keys_gives_the_one_that_java_presents(tmp_path):
    aliases = ("node", "old", "new", "kafka-1.example.com", "localhost", "caroot", "a", "q", "schlüssel")
    keys = {alias: issue(alias).keystore() for alias in aliases}
    rsa = trustme.CA().issue_cert("localhost", key_type=trustme.KeyType.RSA)
    keys["0"] = rsa.private_key_and_cert_chain_pem.bytes().decode()
    paths = [tmp_path / f"{seed}.jks" for seed in range(20)]
    for seed, path in enumerate(paths):
        path.write_bytes(jks(dict(random.Random(seed).sample(sorted(keys.items()), 3))))

    expected = in_java(map(str, paths))

    stores = [JavaStore(path.read_bytes(), StoreSource(store_password="sesame")) for path in paths]
    chosen = [x509.load_pem_x509_certificate(store.pem(with_key=True)) for store in stores]
    assert [certificate.subject.rfc4514_string() for certificate in chosen] == expected
