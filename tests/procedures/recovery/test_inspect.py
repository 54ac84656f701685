"""How much of a killed broker's segments `storage inspect` reads, and how it shows its progress."""

import itertools
import os
import struct

import pytest

from quorate.cli.commands.storage import inspect
from quorate.cli.entry import main
from quorate.disks.kafka_disks import segments
from quorate.disks.kafka_disks.inventory import read_inventory
from tests.procedures.offline_migration.hosts import FIRST, batch

SIZE = len(batch(0))


def end_of(site, *options):
    out = site.root / "inventory.json"
    site.run("storage", "inspect", site.broker_config(1), "--out", out, *options)
    return read_inventory(out, "storage inspect").directories[0].replicas[0].end_offset


def test_only_the_end_is_read_if_the_host_has_stayed_up_since_the_last_write(site):
    segment = site.store(1, "orders-0", end=100) / FIRST
    segment.with_suffix(".index").write_bytes(struct.pack(">II", 90, 90 * SIZE) + bytes(80))
    data = segment.read_bytes()
    segment.write_bytes(data[: 10 * SIZE] + bytes(SIZE) + data[11 * SIZE : -1])

    assert (end_of(site), end_of(site, "--host-stayed-up")) == (10, 99)
    os.utime(segment, (1, 1))
    assert end_of(site, "--host-stayed-up") == 10


def test_runs_of_batches_give_the_same_end_as_single_batches(tmp_path, monkeypatch):
    data = b"".join(batch(at, epoch=at // 2, producer=at * 5 % 7) for at in range(7))
    monkeypatch.setattr(segments, "_CHUNK", 3 * SIZE + 5)

    def result():
        try:
            return segments.read_log_end(str(tmp_path), [FIRST], 0)
        except segments.Unreadable as error:
            return str(error)

    for at in range(len(data)):
        (tmp_path / FIRST).write_bytes(data[:at] + bytes([data[at] ^ 0x81]) + data[at + 1 :])
        with pytest.MonkeyPatch.context() as plain:
            plain.setattr(segments, "_summarize_batches", lambda *_: None)
            expected = result()
        assert result() == expected, at


def test_progress_is_printed_without_a_terminal(site, capsys, monkeypatch):
    for index in range(4):
        site.store(1, f"orders-{index}")
    monkeypatch.setattr(inspect, "wall_ms", itertools.count(step=6_000).__next__)

    main(["storage", "inspect", str(site.broker_config(1)), "--out", str(site.root / "inventory.json")])

    assert "2 of 4 replicas after 12 s" in capsys.readouterr().err
