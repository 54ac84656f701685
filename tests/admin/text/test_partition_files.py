"""The JSON files of Kafka's tools: valid ones are read, and invalid ones get a reason."""

import json

import pytest

from quorate.admin.text.partition_files import (
    assignments_document,
    read_partitions_file,
    read_plan,
    read_topics,
)
from quorate.metadata.command_errors import WrongUsage


def read_assignments(path):
    return read_plan(path).assignments


@pytest.fixture
def write(tmp_path):
    def write_one(document):
        path = tmp_path / "file.json"
        path.write_text(document if isinstance(document, str) else json.dumps(document))
        return path

    return write_one


def test_a_written_assignment_file_is_read_back_unchanged(write):
    assignments = {("a", 0): (1, 2), ("a", 10): (3,), ("b", 2): (2, 1)}
    document = assignments_document(assignments)

    assert [one["log_dirs"] for one in document["partitions"]] == [["any", "any"], ["any"], ["any", "any"]]
    assert read_assignments(write(document)) == assignments


def test_repeated_topics_and_partitions_are_read_once(write):
    assert read_topics(write({"version": 1, "topics": [{"topic": "b"}, {"topic": "a"}, {"topic": "b"}]})) == [
        "b",
        "a",
    ]
    place = {"topic": "t", "partition": 3}
    assert read_partitions_file(write({"partitions": [place, place]})) == [("t", 3)]


ONE = {"topic": "t", "partition": 0, "replicas": [1, 2]}
NOW = json.dumps({"version": 1, "partitions": [ONE]})
THEN = json.dumps({"version": 1, "partitions": [{**ONE, "replicas": [2, 3]}]})


@pytest.mark.parametrize(
    ("text", "replicas"),
    [
        (f"\ufeff{NOW}", (1, 2)),
        (
            f"Current partition replica assignment\n{NOW}\n\nProposed partition reassignment configuration\n{THEN}",
            (2, 3),
        ),
        (f'{{"current": {NOW}, "proposed": {THEN}}}', (2, 3)),
        (
            f"Current partition replica assignment\n\n{NOW}\n\nSave this to use as the --reassignment-json-file",
            (1, 2),
        ),
        (f'{{"previous": {NOW}, "partitions": []}}', (1, 2)),
    ],
    ids=["mark", "generate", "generate-json", "execute", "execute-json"],
)
def test_the_whole_output_of_generate_and_execute_is_accepted(write, text, replicas):
    assert read_assignments(write(text)) == {("t", 0): replicas}


@pytest.mark.parametrize(
    ("document", "why"),
    [
        ("{", "not valid JSON"),
        ([], 'no list "partitions"'),
        ({"version": 2, "partitions": []}, "has version 2"),
        ({"version": 1, "partitions": ["t-0"]}, "is not an object"),
        ({"version": 1, "partitions": [{"topic": "t", "replicas": [1]}]}, 'has no "partition"'),
        ({"version": 1, "partitions": [{**ONE, "partition": -1}]}, "is -1; it must be"),
        ({"version": 1, "partitions": [{**ONE, "replicas": []}]}, "no list of broker ids"),
        ({"version": 1, "partitions": [{**ONE, "replicas": [True]}]}, "is true; it must be"),
        ({"version": 1, "partitions": [{**ONE, "replicas": [1, 1]}]}, "names a broker twice"),
        ({"version": 1, "partitions": [ONE, ONE]}, "is listed twice"),
        ({"version": 1, "partitions": [{**ONE, "log_dirs": ["any", "d"]}]}, "or an absolute path"),
        (
            {"version": 1, "partitions": [{**ONE, "log_dirs": ["any"]}]},
            "one entry of log_dirs for each replica",
        ),
        ({"version": 1, "partitions": [{**ONE, "log_dirs": None}]}, "one entry of log_dirs for each replica"),
        ({"version": 1, "partitions": [{**ONE, "log_dirs": 2}]}, "one entry of log_dirs for each replica"),
        ({"version": 1, "partitions": [{**ONE, "replicas": [2**31]}]}, "is 2147483648; it must be"),
        ({"version": 1, "partitions": [{**ONE, "partition": 2**31}]}, "is 2147483648; it must be"),
    ],
)
def test_a_malformed_assignment_file_is_a_usage_error_with_a_reason(write, document, why):
    with pytest.raises(WrongUsage) as caught:
        read_assignments(write(document))
    assert why in caught.value.why


def test_a_missing_json_file_is_a_usage_error(tmp_path):
    with pytest.raises(WrongUsage, match="No such file"):
        read_topics(tmp_path / "none.json")


@pytest.mark.parametrize(
    ("top", "entry", "why"),
    [
        ({"version": "1"}, {}, '"version" is "1"; it must be a number, without quotation marks'),
        (
            {},
            {"partition": "0"},
            '"partition" of topic "t" is "0"; it must be a number, without quotation marks',
        ),
        ({}, {"replicas": [1, "2"]}, 'of t-0 is "2"; it must be a number, without quotation marks'),
        ({}, {"replicas": "1,2"}, 'no list of broker ids in "replicas"; it is "1,2"'),
        ({}, {"partition": 0.0}, "is 0.0; it must be a whole number"),
        ({}, {"partition": None}, "is null; it must be a whole number"),
        ({}, {"partition": [0, 1]}, "is a list; it must be a whole number"),
        ({}, {"topic": 2024}, '"topic" is 2024; it must be a name in quotation marks'),
        ({"partitions": [{"Topic": "t"}]}, {}, 'has no "topic"; it has "Topic"'),
        ({"partitions": [{"topic": "t", "partitions": 0}]}, {}, 'has no "partition"; it has "partitions"'),
        ({"partitions": ONE}, {}, 'no list "partitions"; it is an object'),
    ],
)
def test_error_names_the_member_its_value_and_the_right_form(write, top, entry, why):
    with pytest.raises(WrongUsage) as caught:
        read_assignments(write({"version": 1, "partitions": [ONE | entry]} | top))

    assert why in caught.value.why


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("\n", "the file is empty"),
        (f"// plan\n{NOW}", "no comments"),
        (f"```json\n{NOW}\n```", "backticks"),
        (NOW.replace('"', "'"), "straight double quotation marks"),
        (NOW.replace("2]", "2, ]"), "remove the comma"),
        (NOW.replace("2]", "$ID]"), "a variable was not replaced"),
    ],
)
def test_syntax_error_names_its_usual_cause(write, text, why):
    with pytest.raises(WrongUsage, match=why):
        read_assignments(write(text))


GENERATED = f"Current partition replica assignment\n{NOW}\n\nProposed partition reassignment configuration\n"


@pytest.mark.parametrize("proposal", [f" {THEN}", json.dumps(json.loads(THEN), indent=2)])
def test_an_indented_proposal_is_read_instead_of_the_current_assignment(write, proposal):
    assert read_assignments(write(GENERATED + proposal)) == {("t", 0): (2, 3)}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (f"{GENERATED}{THEN}\n" * 2, "several commands"),
        (f"{GENERATED}{THEN}\n{NOW}", "line 6 has more JSON"),
        (GENERATED, "no assignment follows"),
        (GENERATED + THEN[:-2], "not valid JSON"),
        (f"{NOW}\n{THEN}", "merge the plans"),
        (f"{NOW[:-1]}, {THEN[1:]}", "twice"),
        (f'{NOW[:-1]}, "proposed": {THEN}}}', "another plan"),
        (f'{NOW[:-1]}, "previous": {THEN}}}', "another plan"),
    ],
)
def test_a_plan_file_is_never_read_in_part(write, text, why):
    with pytest.raises(WrongUsage, match=why):
        read_plan(write(text))


def test_generate_output_that_ends_within_its_second_heading_is_rejected(write):
    current = json.dumps({"partitions": [ONE]})
    with pytest.raises(WrongUsage, match="no assignment follows"):
        read_assignments(write(f"Current partition replica assignment\n{current}\n\nProposed parti"))
