"""Every exception is translated to an exit code and a text."""

import errno

import pytest

from quorate.cli.terminal.exit_codes import EXIT_CODES
from quorate.cli.terminal.explain import translate
from quorate.metadata import command_errors as errors
from quorate.metadata.errors import ErrorCode, RemoteProtocolError, RequestRejected
from quorate.metadata.explained import ErrorKind
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.connection import ConnectFailed, FailureKind
from quorate.raft.log.errors import NotFormatted
from quorate.server.config.settings import InvalidSettings, SettingProblem
from quorate.zookeeper import znodes

_SILENT = NoResponse(
    "Metadata: no response within 5 ms", {Address("a", 1): "refused", Address("b", 2): "refused"}
)


@pytest.mark.parametrize(
    ("error", "code", "words"),
    [
        (errors.WrongUsage("No."), 2, "No."),
        (errors.Unhealthy("Bad."), 10, "Bad."),
        (_SILENT, 3, "where: a:1, b:2\n  why: refused"),
        (ConnectFailed(FailureKind.REFUSED, "nothing listens there"), 3, "nothing listens there"),
        (ConnectFailed(FailureKind.NOT_KAFKA, "an HTTP server"), 1, "an HTTP server"),
        (RequestRejected(ErrorCode.invalid_config, "no such key"), 1, "INVALID_CONFIG: no such key"),
        (RemoteProtocolError("garbage"), 1, "why: garbage"),
        (NotFormatted("Empty.", where="/d", why="nothing", remedy="format it"), 1, "what to do: format it"),
        (InvalidSettings([SettingProblem(origin="f", key="node.id", why="It is missing.")]), 1, "f: node.id"),
        (OSError(errno.ENOSPC, "No space left on device", "/d/x"), 1, "what to do: free space on that disk"),
        (RuntimeError("can't start new thread"), 1, "ulimit -u"),
        (RuntimeError("x"), 1, "this is a bug in quorate"),
        (MemoryError(), 1, "out of memory"),
        (OSError(errno.EDQUOT, "Exceeded"), 1, "disk quota"),
        (znodes.ZooKeeperError(znodes.ErrorCode.QUOTA_EXCEEDED), 1, "quorate.free.space.floor.bytes"),
        (znodes.ReadFailed(znodes.ErrorCode.CONNECTION_LOSS), 3, "a read got no response"),
        (KeyboardInterrupt(), 130, ""),
        (ZeroDivisionError("x"), 1, "this is a bug in quorate"),
    ],
)
def test_translate_gives_each_exception_its_exit_code_and_text(error, code, words):
    ending = translate(error)

    assert EXIT_CODES[ending.kind] == code
    assert words in ending.text()
    assert "Traceback" not in ending.text()


def test_an_exception_group_is_translated_as_its_first_cause():
    group = BaseExceptionGroup("g", [ExceptionGroup("h", [errors.TimedOut("Silence.")]), ValueError("x")])

    assert translate(group).what == "Silence."


def test_ctrl_c_takes_precedence_in_an_exception_group():
    group = BaseExceptionGroup("g", [ValueError("x"), BaseExceptionGroup("h", [KeyboardInterrupt()])])

    assert EXIT_CODES[translate(group).kind] == 130


def test_continuation_lines_of_an_error_are_indented():
    text = errors.Refused("What.", where="here", why="one\ntwo").text()

    assert text == "What.\n  where: here\n  why: one\n    two"


def test_the_error_document_has_a_member_for_each_part():
    assert errors.Refused("What.", where="here", why="why", remedy="do").document() == {
        "kind": "refused",
        "what": "What.",
        "where": "here",
        "why": "why",
        "what_to_do": "do",
    }


def test_every_kind_of_error_has_an_exit_code():
    assert set(ErrorKind) == EXIT_CODES.keys()


def test_unusable_settings_are_reported_as_refused_with_their_parts():
    document = InvalidSettings([SettingProblem(origin="f:1", key="node.id", why="It is missing.")]).document()

    assert (document["kind"], document["where"]) == ("refused", "f:1")
    assert document["what"] == "This configuration cannot be used (1 problem)."
    assert "node.id" in document["why"]
