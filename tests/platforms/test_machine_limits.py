"""Nodes and commands on a machine with an unusual disk or locale, or without threads."""

import io
import json
import os
import subprocess
import sys

import trio

from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.ensemble.main import running_server
from quorate.metadata.files import UNKNOWN_FREE_BYTES, RealFiles


def test_a_file_system_without_a_size_is_told_from_a_full_one(tmp_path, monkeypatch):
    def free_bytes(blocks):
        result = os.statvfs_result((4096, 4096, blocks, 0, 0, 0, 0, 0, 0, 255))
        monkeypatch.setattr(os, "statvfs", lambda _: result)
        return RealFiles().free_bytes(tmp_path)

    assert free_bytes(blocks=0) == UNKNOWN_FREE_BYTES
    assert free_bytes(blocks=100) == 0


async def test_a_member_stops_in_order_when_no_thread_can_be_started(tmp_path, monkeypatch):
    refused = []

    async def no_thread(work, *_, **__):
        refused.append(work)
        raise RuntimeError("can't start new thread")

    async with running_server(tmp_path):
        monkeypatch.setattr(trio.to_thread, "run_sync", no_thread)

    assert refused


def test_json_keeps_its_meaning_in_latin_1(monkeypatch):
    document = {"name": "é\u6771\U0001f600"}
    stream = io.TextIOWrapper(io.BytesIO(), encoding="latin-1", errors="backslashreplace")
    monkeypatch.setattr(sys, "stdout", stream)

    Printer(OutputFormat.JSON).show(document)
    Printer(OutputFormat.JSON).line(document, "")

    stream.seek(0)
    *indented, compact = stream.readlines()
    assert json.loads("".join(indented)) == json.loads(compact) == document


def test_the_command_prints_its_help_in_latin_1():
    words = [sys.executable, "-m", "quorate", "zookeeper", "lock", "--help"]

    done = subprocess.run(
        words, env=os.environ | {"PYTHONIOENCODING": "latin-1"}, capture_output=True, check=True
    )

    assert b"\\u2026" in done.stdout
