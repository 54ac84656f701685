"""The list of initial controllers: parsing, errors and warnings."""

import re
import uuid

import pytest

from quorate.metadata.ids import Endpoint, NodeId, uuid_to_text
from quorate.raft.log.errors import FormatRefused
from quorate.raft.log.initial_voters import InitialVoter, initial_voter_warnings, own_entry

A, B, C = (uuid_to_text(uuid.UUID(int=12345678901234567890 + number)) for number in range(3))
TWO = f"1@one.example.org:9093:{A},2@two.example.org:9093:{B}"


def voters(text: str) -> list[InitialVoter]:
    return [InitialVoter.parse(part) for part in text.split(",") if part]


def advertised(text: str) -> Endpoint | None:
    host, _, port = text.rpartition(":")
    return Endpoint("CONTROLLER", host, int(port)) if text else None


def test_an_initial_voter_round_trips_through_its_text() -> None:
    found = InitialVoter.parse(f" 7@[::1]:9093:{A} ")

    assert found == InitialVoter(
        id=NodeId(7), host="::1", port=9093, directory_id=uuid.UUID(int=12345678901234567890)
    )
    assert str(found) == f"7@[::1]:9093:{A}"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "7",
        f"7@host:{A}",
        f"x@host:9093:{A}",
        f"7@host:0:{A}",
        f"7@0.0.0.0:9093:{A}",
        f"7@[::]:9093:{A}",
        f"7@:9093:{A}",
        f"7@CONTROLLER://host:9093:{A}",
        f"7@::1:9093:{A}",
        "7@host:9093:zz",
        "7@:1:",
    ],
)
def test_parsing_rejects_malformed_initial_voters(text: str) -> None:
    with pytest.raises(ValueError):
        InitialVoter.parse(text)


@pytest.mark.parametrize(
    ("text", "own", "why"),
    [
        ("", "", "it does not name this node, 1; it names no controller"),
        (f"2@b:1:{B},3@c:1:{C}", "", "it does not name this node, 1; it names 2, 3"),
        (f"1@a:1:{A},1@b:1:{B}", "", "names controller 1 twice"),
        (f"1@a:1:{A},2@b:1:{A}", "", f"controllers 1 and 2 have the same directory id, {A}"),
        (f"1@a:1:{A},2@A.:1:{B}", "", "controllers 1 and 2 have the same address"),
        (f"1@localhost:1:{A},3@127.0.0.1:1:{C}", "", "controllers 1 and 3 have the same address"),
        (f"1@[::1]:1:{A},2@[0:0::1]:1:{B}", "", "controllers 1 and 2 have the same address"),
        (f"1@a:1:{A},2@b:1:AAAAAAAAAAAAAAAAAAAAAA", "", "controller 2 is reserved"),
        (
            TWO,
            "one.example.org:9094",
            "names this node, 1, at one.example.org:9093, and .* one.example.org:9094",
        ),
        (TWO, "two.example.org:9093", "which is controller 2 in the list"),
        (f"1@10.0.0.1:9093:{A}", "10.0.0.2:9093", "advertises 10.0.0.2:9093"),
    ],
)
def test_a_list_that_can_never_elect_this_node_is_refused(text: str, own: str, why: str) -> None:
    with pytest.raises(FormatRefused) as refused:
        own_entry(voters(text), NodeId(1), advertised(own))

    assert re.search(why, refused.value.why), refused.value.why


@pytest.mark.parametrize(
    ("text", "own", "warnings"),
    [
        (TWO, "", ()),
        (TWO, "ONE.example.org:9093", ()),
        (f"1@localhost:1:{A},2@localhost:2:{B}", "127.0.0.1:1", ()),
        (TWO, "one:9093", ("one.example.org:9093, and the configuration advertises one:9093",)),
        (TWO, "10.0.0.1:9093", ("both must lead to this node",)),
        (f"1@127.0.0.1:1:{A},2@b:1:{B}", "127.0.0.1:1", ("controller 1 has a loopback address",)),
    ],
)
def test_a_plausible_list_is_accepted_with_warnings_at_most(
    text: str, own: str, warnings: tuple[str, ...]
) -> None:
    found = own_entry(voters(text), NodeId(1), advertised(own))
    found_warnings = initial_voter_warnings(voters(text), NodeId(1), advertised(own))

    assert found == voters(text)[0]
    assert len(found_warnings) == len(warnings)
    assert all(part in text for part, text in zip(warnings, found_warnings, strict=True))
