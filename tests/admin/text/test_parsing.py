"""Parsing of option values."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.admin.text import parsing
from quorate.metadata.command_errors import WrongUsage


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        (["a=b=c", "d="], {"a": "b=c", "d": ""}),
        (["cleanup.policy=compact,delete"], {"cleanup.policy": "compact,delete"}),
        (["cleanup.policy = compact, delete"], {"cleanup.policy": "compact, delete"}),
        (["cleanup.policy=[compact,delete]"], {"cleanup.policy": "compact,delete"}),
        (['cleanup.policy="compact,delete"'], {"cleanup.policy": "compact,delete"}),
        (["a=x[y"], {"a": "x[y"}),
    ],
)
def test_one_pair_each_keeps_commas_in_the_value(texts, expected):
    assert parsing.one_pair_each("--config", texts) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a=1,b=2", {"a": "1", "b": "2"}),
        (" a = 1 , b = 2 ", {"a": "1", "b": "2"}),
        ("a=,b=", {"a": "", "b": ""}),
        ("a=1,p=[compact,delete],b=2", {"a": "1", "p": "compact,delete", "b": "2"}),
        ('a=1,p="compact,delete",b=2', {"a": "1", "p": "compact,delete", "b": "2"}),
        ("p=[compact, delete], a = 1", {"p": "compact, delete", "a": "1"}),
        ("p=[],a=1", {"p": "", "a": "1"}),
        ("p=[x=[a-c],y=2],a=1", {"p": "x=[a-c],y=2", "a": "1"}),
        ("p=id=[a,b],a=1", {"p": "id=[a,b]", "a": "1"}),
        ("p=[ab]x[cd],a=1", {"p": "[ab]x[cd]", "a": "1"}),
        # No comma separates anything here, so every letter is text.
        ("a=x[y", {"a": "x[y"}),
        ("a=[x]y]", {"a": "x]y"}),
        ("a=b=c", {"a": "b=c"}),
        # Quotation marks that hold no comma together are text, as to Kafka's tools.
        ('a="1",b=x"y', {"a": '"1"', "b": 'x"y'}),
        ('a=["x,y"]', {"a": '"x,y"'}),
        ("a=it's", {"a": "it's"}),
    ],
)
def test_many_pairs_splits_at_commas_outside_brackets_and_quotes(text, expected):
    assert parsing.many_pairs("--add-config", [text]) == expected


@pytest.mark.parametrize(
    ("texts", "why", "what_to_type"),
    [
        (["nothing"], "'nothing' is not of the form key=value", None),
        (["ssl.key.password:secret"], "the value is not of the form key=value", None),
        (["=1"], "'=1' is not of the form key=value", None),
        (["a=1", "a=2"], "a is given twice", None),
        (["cleanup.policy=compact,delete,"], "'delete' is not", "write 'cleanup.policy=[compact,delete]'"),
        (["a=1,listeners=x,y,z,b=2"], "'y' is not", "write 'listeners=[x,y,z]'"),
        (["ssl.key.password=x,y"], "the text after a comma is not", "write 'ssl.key.password=[VALUE]'"),
        (["ssl.key.password=x,"], "the text after a comma is not", "otherwise remove the last comma"),
        (
            ["listeners=x[y,z"],
            "brackets in 'listeners=x[y,z' do not match",
            "repeat --add-config for each key",
        ),
        (["a=x]y[,b=2"], "brackets in the value do not match", "repeat --add-config for each key"),
    ],
)
def test_ambiguous_or_malformed_pairs_are_usage_errors(texts, why, what_to_type):
    with pytest.raises(WrongUsage) as caught:
        parsing.many_pairs("--add-config", texts)

    assert why in (caught.value.why or "")
    assert what_to_type is None or what_to_type in (caught.value.remedy or "")


@given(st.dictionaries(st.text("abc.", min_size=1), st.text("xy=,. "), min_size=1, max_size=4))
def test_any_bracketed_value_is_parsed_unchanged(configs):
    text = ",".join(f"{key}=[{value}]" for key, value in configs.items())

    assert parsing.many_pairs("--x", [text]) == configs


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        (["b, a", "a", ",c,"], ["b", "a", "c"]),
        (['"a,b",c'], ["a,b", "c"]),
        (["x[1,2"], ["x[1", "2"]),
        (['"a"'], ['"a"']),
        ([], []),
    ],
)
def test_names_are_split_at_commas_and_deduplicated(texts, expected):
    assert parsing.names(texts) == expected


def test_broker_ids_accepts_only_decimal_numbers():
    assert parsing.broker_ids("--id", ["101, 102", "103"]) == [101, 102, 103]
    for text in ("x", "-1", "101-103", "²"):
        with pytest.raises(WrongUsage, match="is not a broker id"):
            parsing.broker_ids("--id", [text])


def test_principal_keeps_commas_and_colons_in_the_name():
    assert parsing.principal("--x", "User:CN=a,OU=b:c") == ("User", "CN=a,OU=b:c")
    with pytest.raises(WrongUsage, match="write --x 'User:CN=a,OU=b'"):
        parsing.principal("--x", "CN=a,OU=b")
    for text in ("User:", ":a", ""):
        with pytest.raises(WrongUsage, match="is not a principal"):
            parsing.principal("--x", text)


def test_an_assignment_lists_the_brokers_of_each_partition():
    assert parsing.replica_assignment("--replica-assignment", "1:2,2:3, 3:1") == [(1, 2), (2, 3), (3, 1)]
    assert parsing.replica_assignment("--replica-assignment", None) == []


@pytest.mark.parametrize("text", ["1:x", "1,,2", "", "-1", "1:1", "1:²"])
def test_a_malformed_replica_assignment_is_a_usage_error(text):
    with pytest.raises(WrongUsage, match="--replica-assignment"):
        parsing.replica_assignment("--replica-assignment", text)


@given(st.lists(st.lists(st.integers(0, 9999), min_size=1, max_size=4, unique=True), min_size=1, max_size=5))
def test_any_valid_replica_assignment_is_parsed_unchanged(partitions):
    text = ",".join(":".join(map(str, brokers)) for brokers in partitions)

    assert parsing.replica_assignment("--x", text) == [tuple(brokers) for brokers in partitions]


def test_empty_entries_between_pairs_are_skipped():
    texts = [",retention.ms=1,,cleanup.policy=, ", "producer_byte_rate=2,", "ssl.key.password=[x,],"]
    assert list(parsing.many_pairs("--add-config", texts).values()) == ["1", "", "2", "x,"]


def test_a_principal_is_trimmed_as_java_trims_it():
    assert parsing.principal("--p", " User: a\xa0\r\n") == ("User", " a\xa0")
