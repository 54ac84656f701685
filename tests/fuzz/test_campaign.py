"""A campaign tells a parser's own errors from faults."""

from pathlib import Path

from tests.fuzz.campaign import Campaign
from tests.fuzz.target import Parser, Target


def second_digit(data: bytes, _: Path) -> None:
    while data == b"loop":
        pass
    int(chr(data.strip()[1]))


def campaign_after(directory: Path, *inputs: bytes, max_cpu_s: float = 60) -> Campaign:
    campaign = Campaign(
        "digits", Target((Parser(second_digit, (ValueError,), list),), ()), directory, max_cpu_s
    )
    for data in inputs:
        campaign.run(b"\0" + data)
    return campaign


def test_an_unexpected_exception_is_kept_with_its_shortest_input(tmp_path: Path) -> None:
    campaign = campaign_after(tmp_path, b"12", b"xy", b"1  ", b"1", b"1 ")

    assert (campaign.inputs, campaign.accepted) == (5, 1)
    assert [(one.fault, one.data) for one, _ in campaign.faults.values()] == [
        ("IndexError in test_campaign.second_digit", b"1")
    ]


def test_an_endless_loop_is_a_fault(tmp_path: Path) -> None:
    campaign = campaign_after(tmp_path, b"loop", max_cpu_s=0.05)

    assert [*campaign.faults] == ["digits second_digit TooCostly in test_campaign.second_digit"]
