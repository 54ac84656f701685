"""Today's code has the interfaces that the previous release's manual shows, apart from those in removed.toml."""

import re

import pytest

from quorate import __version__
from quorate.disks.metadata_logs import earlier_releases
from tests import ROOT
from tests.compatibility import interfaces
from tests.compatibility.releases import COMMITS, PREVIOUS, RELEASES, REMOVED

pytestmark = pytest.mark.slow  # they need git

CHANGELOG = re.split(r"^## (\d+\.\d+\.\d+).*", (ROOT / "CHANGELOG.md").read_text(), flags=re.MULTILINE)
"""The introduction, and then the number and the text of each release, newest first."""


def test_each_earlier_release_of_the_changelog_is_recorded_and_downgrade_knows_the_last():
    assert CHANGELOG[1::2][:2] == [__version__, PREVIOUS]
    assert set(CHANGELOG[3::2]) <= set(RELEASES)
    assert earlier_releases.PREVIOUS.number == PREVIOUS


@pytest.mark.parametrize(
    ("kind", "example"),
    [
        ("options", "topics list --bootstrap-server"),
        ("json_members", "acls list .acls[].host"),
        ("metrics", "quorate_build_info{version, python}"),
        ("keys", "broker.session.timeout.ms"),
    ],
)
def test_the_manual_keeps_what_the_previous_one_shows(previous, kind, example):
    """Other tests compare today's manual with the code."""
    shown_in = getattr(interfaces, kind)

    assert example in shown_in(previous)
    assert sorted(shown_in(previous) - shown_in(ROOT)) == sorted(REMOVED[kind])


def test_configuration_keys_keep_their_defaults(previous):
    released, today = interfaces.defaults(previous), interfaces.defaults(ROOT)

    assert released["broker.session.timeout.ms"] == "9000"
    changed = [key for key in released.keys() & today.keys() if released[key] not in ("", today[key])]
    assert sorted(changed) == sorted(REMOVED["defaults"])


@pytest.mark.parametrize("name", [PREVIOUS, COMMITS[PREVIOUS]])
def test_downgrade_names_exactly_the_own_keys_that_the_previous_release_lacks(previous, name):
    today = interfaces.keys(ROOT) | {"quorate.future.key"}
    lacking = {key for key in today - interfaces.keys(previous) if key.startswith("quorate.")}

    assert set(filter(earlier_releases.RELEASES[name].rejects, today)) == lacking


def _name(kind, entry):
    """The part of an entry that users would search for."""
    if kind == "command_lines":
        return " ".join(entry.split()[1:3])
    name = entry.partition("{")[0].split()[-1]
    return name.rpartition(".")[2] if kind == "json_members" else name


def test_the_changelog_names_each_removed_interface():
    names = {_name(kind, entry) for kind, entries in REMOVED.items() for entry in entries}

    assert {name for name in names if name not in CHANGELOG[2]} == set()
