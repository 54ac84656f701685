"""Plans the `history restore` command that the console prints, as the command itself would."""

import socket

import attrs
import pytest

from quorate.cli.commands.history import restore
from quorate.cli.commands.history.restore_report import Report
from quorate.history.reader import LoadedState
from quorate.history.search import OffsetSearch, Search
from quorate.history.single_change import ChangeSearch
from quorate.metadata.command_errors import Refused
from quorate.procedures.undo.plan import plan_restore
from quorate.procedures.undo.unknown_selectors import unknown_selectors
from tests.rigs.commands import call_main


def _selection(words):
    selections, select = [], restore._Selectors.selection

    def stop(*arguments, **keywords):
        selections.append(select(*arguments, **keywords))
        raise Refused("parsed")

    with socket.create_server(("127.0.0.1", 0)) as unused, pytest.MonkeyPatch.context() as patch:
        patch.setattr(restore._Selectors, "selection", stop)
        assert "parsed" in call_main(*words[1:], f"--bootstrap=127.0.0.1:{unused.getsockname()[1]}").err
    return selections[0]


def _read(search, batches):
    all(map(search.take, batches))
    return search


def report_of(words, batches, settings, *, accepts_risks=False):
    """Returns the report, with its plan, of a command's words on the log of these batches."""
    selection = attrs.evolve(_selection(words), accepts_risks=accepts_risks)
    option, _, offset = words[3].partition("=")
    if option == "--change":
        search = _read(ChangeSearch(int(offset)), batches)
        earlier, current, change = search.earlier, search.current, search.change
    else:
        earlier = _read(OffsetSearch(int(offset)), batches).image
        current, change = _read(Search(), batches).builder.image(), None
    assert not [*unknown_selectors(selection, (earlier, current), change.subjects if change else set())]
    plan = plan_restore(earlier, current, selection, settings, change)
    return Report(plan, selection, LoadedState(earlier, "id"), current, change, dry_run=False)
