"""No printer of records or images shows a secret of the sample log. `test_live_secrets.py` searches running nodes."""

import base64
import gc
import json
import re
import types

import attrs
import pytest

from quorate.cli.entry import main
from quorate.controller.audit.changes import changes_of
from quorate.controller.migration.verify import VerifyOptions, verify
from quorate.disks.metadata_logs.image_differences import image_differences
from quorate.history.replay import History
from quorate.library.feed.replay import Replay
from quorate.metadata import records as r
from quorate.metadata.image.redaction import image_without_secrets
from quorate.metadata.records import declare
from quorate.metadata.records.codec import MalformedRecord, encode_payload
from quorate.metadata.records.redaction import without_secrets
from tests.completeness.sample_log import ADDITIONS, RECORDS, batches_of, steps
from tests.history.logs import Log
from tests.metadata.records.building import image_of
from tests.rigs.planted_secrets import MARK, assert_no_secret, secret

NO_SECRETS = {"ClientQuotaRecord.key", "QuorumRecoveryRecord.digest", "SnapshotFooterRecord.digest"}
"""The fields that only look like secrets."""


def _with_other_secrets(records):
    return [without_secrets(record, lambda _secret: secret("other")) for record in records]


def _texts_in_memory(root: object) -> str:
    """Returns all strings and bytes that an object refers to, however indirectly."""
    seen = {}
    waiting = [root]
    while waiting:
        value = waiting.pop()
        if id(value) not in seen and not isinstance(value, type | types.ModuleType | types.FunctionType):
            seen[id(value)] = value
            waiting += gc.get_referents(value)
            waiting += value if isinstance(value, dict) else ()  # the collector skips keys that are strings
    return repr([value for value in seen.values() if isinstance(value, str | bytes)])


@pytest.mark.parametrize("encode", [repr, bytes.hex, list, base64.b64encode, base64.b16encode])
@pytest.mark.parametrize("prefix", [b"", b"a", b"ab"])
def test_the_search_finds_an_encoded_secret(encode, prefix):
    with pytest.raises(AssertionError):
        assert_no_secret(str(encode(prefix + secret("x").encode())), "")


def test_a_field_that_looks_like_a_secret_is_declared_as_one():
    for record_class in r.ALL_RECORDS:
        for field in record_class.fields():
            name = f"{record_class.__name__}.{field.name}"
            is_named_so = re.search("secret|pass|key|token|salt|hmac|credential", field.name)
            if (is_named_so or field.declared.kind is declare.BYTES) and name not in NO_SECRETS:
                assert field.declared.secret, (
                    f"declare {name} with secret=SECRET, or add it to NO_SECRETS here"
                )


def test_the_planted_secrets_are_the_declared_ones():
    for record in RECORDS:
        planted = {field.name for field in record.fields() if MARK in repr(getattr(record, field.name))}
        declared = {field.name for field in record.secret_fields()}

        assert planted <= declared, (
            f"declare {planted - declared} of {type(record).__name__} with secret=SECRET"
        )
        assert declared <= planted, (
            f"use secret(…) for {declared - planted} in tests/completeness/sample_log.py"
        )


def test_a_secret_that_could_not_be_hidden_cannot_be_declared():
    with pytest.raises(TypeError, match="STRING, BYTES"):
        declare.quorate_only(declare.INT32, "A pin.", secret=declare.SECRET)
    with pytest.raises(TypeError, match="write secret=SECRET"):
        declare.quorate_only(declare.STRING, "A password.", secret=True)
    with pytest.raises(TypeError, match="make it a field of the record"):
        declare.struct_of(
            dict, password=declare.quorate_only(declare.STRING, "A password.", secret=declare.SECRET)
        )


def test_repr_shows_no_secret():
    for step in steps():
        assert_no_secret(f"{step.record!r} {step.changes!r}", "see __repr__ in metadata/records/declare.py")
        assert_no_secret(
            repr(step.after), f"give the field that holds the secret in {step.changed_parts} repr=False"
        )


def test_the_error_for_an_invalid_record_does_not_quote_its_secret():
    for record in RECORDS:
        for field in record.secret_fields():
            for invalid in (secret("\ud800"), [secret("list")]):
                with pytest.raises(MalformedRecord) as raised:
                    encode_payload([attrs.evolve(record, **{field.name: invalid})])
                assert_no_secret(str(raised.value), "see metadata/records/cbor_rows.py")


def test_an_image_without_secrets_has_everything_else():
    for step in steps():
        shown = image_without_secrets(step.after)

        assert_no_secret(_texts_in_memory(shown), "see metadata/image/redaction.py")
        assert shown == image_of(map(without_secrets, RECORDS[: step.offset + 1])), (
            "see metadata/image/writer.py"
        )


@pytest.mark.parametrize(
    ("file", "make"),
    [("history/replay.py", lambda: History(1 << 30)), ("library/feed/replay.py", Replay)],
)
def test_the_console_and_the_feed_keep_no_secret_in_memory(file, make):
    reader = make()
    for batch in batches_of(ADDITIONS):
        reader.add(batch)

    assert "123456789" in _texts_in_memory(reader)
    assert_no_secret(_texts_in_memory(reader), f"{file} must replay records without_secrets")


def test_the_audit_log_has_no_secret():
    for step in steps():
        changes = list(changes_of([step.record], step.before, step.after, with_partitions=True))

        assert_no_secret(
            repr(changes), "controller/audit/changes.py must take it from a record without_secrets"
        )


def test_secrets_that_differ_are_reported_but_not_shown():
    pairs = [(step.before, step.after) for step in steps()]
    pairs.append((image_of(ADDITIONS), image_of(_with_other_secrets(ADDITIONS))))
    lines = [line for pair in pairs for line in image_differences(*pair)]

    assert "config 'ssl.key.password' of broker '1' differs" in lines
    assert_no_secret("\n".join(lines), "see disks/metadata_logs/image_differences.py")


def test_the_evidence_of_a_migration_has_no_secret():
    evidence = json.dumps(verify({}, image_of(ADDITIONS), VerifyOptions()).evidence())

    assert "of.a.plugin" in evidence
    assert_no_secret(evidence, "see _without_secrets in controller/migration/verify.py")


@pytest.fixture(scope="module")
def directories(tmp_path_factory):
    """A folder with the directories of three logs."""
    home = tmp_path_factory.mktemp("secrets")
    for name, records in {
        "full": ADDITIONS,
        "emptied": RECORDS,
        "other": _with_other_secrets(ADDITIONS),
    }.items():
        log = Log()
        log.write(*records)
        log.save(home / name)
    return home


@pytest.mark.parametrize("output", [[], ["--output", "json"]], ids=["text", "json"])
@pytest.mark.parametrize(
    "line",
    [
        "log dump emptied",
        "log dump emptied --show-data",
        "log tail -n 100 -d emptied",
        "log export emptied",
        "log diff full other",
        "history show --routine --limit 1000 -d emptied",
        "history diff --at 1 -d full",
        "image cat / -d full",
        "image tree -d full",
        "image ls /* -d full",
        "image cat /delegationToken/missing -d full",
    ],
)
def test_a_command_that_reads_a_directory_prints_no_secret(directories, line, output, capsys, monkeypatch):
    monkeypatch.chdir(directories)
    main([*line.split(), *output])
    printed = "".join(capsys.readouterr())

    assert_no_secret(printed, f"`quorate {line}` must print records without_secrets")
    assert declare.REDACTED in printed
