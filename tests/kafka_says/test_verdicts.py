"""What a controller accepts without a warning, Kafka's validators and a broker's parsers accept. `-s` prints counts."""

import re
from collections import Counter

import pytest

from quorate.metadata.configs.releases import (
    KAFKA_3_9,
)
from tests.controller.cluster_state import ClusterState
from tests.e2e.conftest import needs
from tests.kafka_says.compare import kafka_says
from tests.kafka_says.ours import config_facts
from tests.kafka_says.values import Case, cases, cases_of_3_9
from tests.kafka_says.verdicts import Verdict, of_kafka, of_quorate

_ONLY_A_BROKER_KNOWS = re.compile(
    r"could not be found|max\.assignment\.interval|per cleaner thread|can be set to zero only"
    r"|No security protocol defined|not found in listener\.security|inter\.broker\.listener\.name must be"
    r"|Look-behind|Unknown character|Stack overflow|Illegal client matching pattern: .*Nosuch"
)
_STRICTER = {
    "Not a number": r"[^\x00-\x7f]|NaN|Infinity|0[xX]|[0-9]{21}|[eE][+-]?[0-9]{5}",
    "true or false": "\u017f",
    "by_duration:<": r"[+-]|Dt",
    "must be a whole number": "1e-320",
    "not a valid IP address": r"^ip=[0-9]+(\.[0-9]+){0,2} |\[|[=.:]0[0-9a-fA-F]|%|[^\x00-\x7f]",
    "then = and": "=.*=",
    "list of replicas": r"[0-9]{10}|[^ -~]|, | ,",
    "name of a class": r"^1 .*[^a-zA-Z,]",  # a broker loads reporters later
    "port from 0 to 65535": r":-[0-9]|[0-9]{5}",  # a broker binds it later
    "Each entry must be host:count": r"[^\x00-\x7f]",
}
"""Spellings that only Kafka accepts, by our error."""


def outcome(case: Case, ours: Verdict, kafkas: str | None) -> str:
    text = " ".join((case.name, *(value for _, value in case.values)))
    has_comments = case.kind == "PATTERN" and "(?x" in text  # Java then allows blanks even within an escape
    if bool(ours.error) == bool(kafkas):
        return "both reject" if kafkas else "both accept"
    if ours.error:
        is_known = any(error in ours.error and re.search(form, text) for error, form in _STRICTER.items())
        return "stricter" if is_known or (has_comments and re.search(r"[\s#]", text)) else "wrong"
    assert kafkas is not None
    if "cordoned.log.dirs" in kafkas and "requirement failed" in kafkas:
        return "left to the broker"  # the handler takes new directories only from the broker, which has checked them
    is_unknowable = (
        _ONLY_A_BROKER_KNOWS.search(kafkas) or "${" in text or re.search(r"\[.*&|\\N\{", text, re.DOTALL)
    )
    return "warned" if ours.warning and is_unknowable else "wrong"


@pytest.mark.full
def test_verdicts_on_generated_values_differ_from_kafkas_only_as_listed() -> None:
    needs("java")
    needs("mvn")
    drawn, cluster = cases(), ClusterState()
    judged = [
        (case, of_quorate(case, cluster), said) for case, said in zip(drawn, of_kafka(drawn), strict=True)
    ]
    outcomes = [outcome(*one) for one in judged]
    print(f"{len(drawn)} values: {dict(Counter(outcomes))}")  # noqa: T201

    wrong = [ascii(one)[:400] for one, result in zip(judged, outcomes, strict=True) if result == "wrong"]
    assert not wrong, "\n".join(wrong[:60])
    by_kind = Counter(zip((case.kind for case in drawn), outcomes, strict=True))
    assert all(by_kind[kind, both] > 20 for kind, _ in by_kind for both in ("both accept", "both reject"))


@pytest.mark.slow
def test_a_cluster_of_3_9_gets_the_verdicts_of_3_9() -> None:
    needs("java")
    needs("mvn")
    drawn, cluster = cases_of_3_9(), ClusterState()
    cluster.add_broker(1, features={"metadata.version": (1, 21)})
    kafkas = of_kafka(drawn, "3.9.2", "Verdicts39.java")
    judged = [(case, of_quorate(case, cluster), said) for case, said in zip(drawn, kafkas, strict=True)]
    counts = Counter(outcome(*verdicts) for verdicts in judged)
    print(f"{len(drawn)} values: {dict(counts)}")  # noqa: T201

    wrong = [ascii(verdicts)[:400] for verdicts in judged if outcome(*verdicts) == "wrong"]
    assert not wrong, "\n".join(wrong[:60])
    assert min(counts["both accept"], counts["both reject"]) > 500


@pytest.mark.full
def test_the_tables_of_3_9_have_its_keys_types_and_defaults() -> None:
    needs("java")
    needs("mvn")
    inherited = {synonym.name for key in KAFKA_3_9.topic_keys.values() for synonym in key.synonyms}
    tables = {
        "topic": KAFKA_3_9.topic_keys,
        "broker": {name: KAFKA_3_9.broker_keys[name] for name in inherited},
    }
    ours = dict(config_facts(tables))

    said = kafka_says("3.9.2")

    assert ours == {
        fact: text for fact, text in said.items() if fact in ours or fact.startswith("config topic ")
    }
