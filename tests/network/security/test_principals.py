"""Distinguished names as Java writes them, and the rules that make principals of them."""

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from quorate.metadata.acls.spellings import all_spellings
from quorate.network.security.distinguished_names import distinguished_name
from quorate.network.security.principals import ClientName, parse_rules
from quorate.network.security.settings import StoreSource, TlsSettings
from quorate.network.security.tls import make_context, read_stores
from quorate.network.security.tls_stream import client_name
from tests.network.security.java_cases import (
    CA,
    CN,
    KEPT_RULES,
    KEPT_SUBJECTS,
    RULES,
    SUBJECTS,
    Type,
    subject,
)
from tests.rigs.pki import handshake, issue


def name_at_server(name):
    keystore = StoreSource(text=issue(name, CA).keystore())
    tls = TlsSettings(identity=keystore, trusted=StoreSource(text=CA.pem), client_auth="required")
    _, server = handshake(*(make_context(tls, read_stores(tls), serves=serves) for serves in (False, True)))
    return client_name(server)


@pytest.mark.parametrize(("name", "java", "former"), SUBJECTS, ids=[repr(one[1][:40]) for one in SUBJECTS])
def test_certificate_gives_javas_principal_and_keeps_its_former_spelling(name, java, former):
    principal = parse_rules("DEFAULT").principal(name_at_server(name))

    assert all_spellings(principal) == tuple(f"User:{one}" for one in (java, former) if one is not None)
    assert principal == f"User:{java}"


@pytest.mark.parametrize(("name", "kept"), [one[:2] for one in KEPT_SUBJECTS])
def test_strings_of_every_type_are_read_as_utf_8(name, kept):
    assert parse_rules("DEFAULT").principal(name_at_server(name)) == f"User:{kept}"


def test_former_spelling_of_a_bmp_string_is_its_text():
    principal = parse_rules("DEFAULT").principal(name_at_server(subject((CN, "jo", Type.BMPString))))

    assert all_spellings(principal) == (r"User:CN=\00j\00o", "User:CN=jo")


@pytest.mark.parametrize("name", ["CN=a\u0301", "CN=ª"])
def test_name_for_which_javas_result_is_not_known_does_not_reach_a_later_rule(name):
    assert (
        parse_rules(r"RULE:^CN=(\p{IsAlphabetic}+)$/$1/,DEFAULT").kafka_principal(ClientName(name, name))
        is None
    )


def test_certificate_that_is_cut_off_raises_value_error():
    der = CA.certificate.public_bytes(Encoding.DER)

    for length in range(len(der)):
        with pytest.raises(ValueError):
            distinguished_name(der[:length])


@pytest.mark.parametrize(("rules", "name", "user"), [*RULES, *(one[:3] for one in KEPT_RULES)])
def test_rules_give_the_user_that_kafka_gives(rules, name, user):
    assert parse_rules(rules).kafka_principal(ClientName(name, name)) == (
        None if user is None else f"User:{user}"
    )


POSTAL = ClientName("CN=jo,2.5.4.17=#0c0431323334", "CN=jo,postalCode=1234")
UMLAUT = ClientName("CN=jürgen", "CN=jürgen")


@pytest.mark.parametrize(
    ("rules", "name", "users"),
    [
        ("RULE:^CN=(.*?),.*$/$1/", POSTAL, ["jo"]),
        (r"RULE:^CN=(.*),postalCode=.*$/$1/,DEFAULT", POSTAL, [POSTAL.text, "jo"]),
        (r"RULE:^CN=(.*),2\.5\.4\.17=.*$/$1/", POSTAL, ["jo"]),
        (r"RULE:^OU=(?<unit>.*)$/$1/,DEFAULT", POSTAL, [POSTAL.text, POSTAL.former]),
        (r"RULE:^CN=(\w+)$/$1/,DEFAULT", UMLAUT, ["CN=jürgen", "jürgen"]),
    ],
)
def test_rules_also_give_the_former_spelling_that_a_deny_matches(rules, name, users):
    principal = parse_rules(rules).principal(name)

    assert all_spellings(principal) == tuple(f"User:{user}" for user in users)


def test_former_spelling_of_a_unit_does_not_give_another_user():
    rules = parse_rules("RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L,DEFAULT")

    principal = rules.principal(ClientName(r"CN=guest,OU=cn\=admin", "CN=guest,OU=cn=admin"))

    assert (principal, principal.former) == ("User:guest", "User:admin")


def test_rule_for_the_former_spelling_gives_no_principal():
    assert parse_rules(r"RULE:^CN=(.*),postalCode=(\d+)$/$1/").principal(POSTAL) is None


def test_name_that_no_rule_matches_in_either_spelling_has_no_principal():
    assert parse_rules("RULE:^CN=bob,.*$/bob/").principal(POSTAL) is None


@pytest.mark.parametrize(
    ("rules", "why"),
    [
        ("RULE:^CN=(.*?)$/$1", "not a rule"),
        ("RULE:^CN=(.*?)$/$1/X", "not a rule"),
        ("DEFAULT,nonsense", "nonsense"),
        ("RULE:^CN=(.*?$/$1/", r"not a valid regular expression: a \( has no \)"),
        ("RULE:^CN=.*)$/x/", r"a \) has no \("),
        ("RULE:^CN=[a-z$/x/", r"a \[ has no \]"),
        ("RULE:^CN=[z-a]$/x/", "bad character range"),
        (r"RULE:^CN=\p{IsGreek}$/x/", "IsGreek} is not supported"),
        (r"RULE:^CN=\y$/x/", r"\\y is not supported"),
        (r"RULE:^CN=(?P<who>.*)$/$1/", "not a valid regular expression"),
        ("RULE:^CN=(.*)$/$1$/", "without a meaning"),
        ("RULE:^CN=(?!(a)x).*$/$1/", "depends on failed attempts"),
        ("RULE:^CN=(?=(a))x|.*$/$1/", "depends on failed attempts"),
        ("RULE:a{99999999999}/x/", "too large"),
        pytest.param(f"RULE:{'(' * 2000}/x/", "nested too deeply", id="deep"),
        ("RULE:^CN=.*$/$1/", r"uses \$1"),
        ("RULE:^CN=(?<who>.*)$/${whom}/", r"uses \$\{whom\}"),
    ],
)
def test_parse_rules_rejects_malformed_rules(rules: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_rules(rules)
