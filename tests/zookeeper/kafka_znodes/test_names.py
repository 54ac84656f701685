"""Names in paths, and which names ZooKeeper accepts."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError


@pytest.mark.parametrize(
    ("name", "node"),
    [
        ("alice", "alice"),
        ("CN=alice,OU=x", "CN%3Dalice%2COU%3Dx"),
        ("user/1@prod", "user%2F1%40prod"),
        ("<default>", "%3Cdefault%3E"),
        ("a b+c*d~e", "a%20b%2Bc%2Ad%7Ee"),
        ("ü", "%C3%BC"),
        ("😀", "%F0%9F%98%80"),
        ("a%2Fb", "a%252Fb"),
        ("-_.", "-_."),
        ("!'()", "%21%27%28%29"),
    ],
)
def test_names_are_sanitized_as_java_does(name: str, node: str) -> None:
    assert paths.sanitized(name) == node
    assert paths.desanitized(node) == name


@given(st.text(st.characters(exclude_categories=["Cs"])))
def test_sanitized_name_survives_a_round_trip(name: str) -> None:
    assert paths.desanitized(paths.sanitized(name)) == name
    assert paths.entity_name(paths.entity_node(name)) == name


@given(st.text(st.characters(exclude_categories=["Cs"]), min_size=1))
def test_sanitized_names_are_valid_znode_names_except_dots(name: str) -> None:
    assert (paths.why_invalid_name(paths.sanitized(name)) is None) == (name not in (".", ".."))


def test_default_entity_differs_from_a_user_named_default() -> None:
    assert paths.entity_node(None) == "<default>"
    assert paths.entity_name("<default>") is None
    assert paths.entity_name("%3Cdefault%3E") == "<default>"


@pytest.mark.parametrize("node", ["%", "50%", "%2", "%zz", "%2G", "a%-1", "%FF", "%C3"])
def test_a_malformed_escape_is_an_error(node: str) -> None:
    with pytest.raises(ZnodeFormatError):
        paths.desanitized(node)


def test_plus_is_decoded_as_a_space() -> None:
    assert paths.desanitized("a+b") == "a b"


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "a\0b", "a\x7fb", "\ue000", "\ufff9"])
def test_invalid_znode_names_are_detected(name: str) -> None:
    assert paths.why_invalid_name(name) is not None
