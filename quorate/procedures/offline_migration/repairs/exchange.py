"""Reads and writes the folder through which `migrate offline repair` passes reports and replica copies between
broker hosts. The operator shares the folder, or copies it around.

    broker-ID/report.json   what that broker lacks, and what it supplies
    broker-ID/TOPIC-N/      its copy of a partition that another broker lacks

A broker writes only its own subfolder, so copies of the folder can be merged.
"""

import os
import pathlib
from collections.abc import Collection, Mapping
from typing import Final

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.metadata.command_errors import Refused
from quorate.metadata.path_checks import exists, is_dir
from quorate.procedures.offline_migration.formats import (
    Manifest,
    RepairReport,
    read_repair_report,
    write_repair_report,
)
from quorate.procedures.offline_migration.repairs.damage import Log, PartitionLogs, read_log
from quorate.procedures.offline_migration.repairs.replacement import copy_log

_REPORT: Final = "report.json"


class Exchange:
    """The shared folder of repair reports and replica copies.

    Opening it raises `Refused` if a report is damaged or belongs to another conversion.
    """

    def __init__(self, folder: pathlib.Path, manifest: Manifest) -> None:
        self._folder = folder
        self._digest = content_digest(manifest)
        self.reports: dict[int, RepairReport] = {}
        for broker in manifest.brokers:
            path = self._broker_folder(broker.id) / _REPORT
            if not exists(path):
                continue
            self.reports[broker.id] = read_repair_report(path)
            if self.reports[broker.id].manifest != self._digest:
                raise Refused(
                    "The report is of another conversion.",
                    where=str(path),
                    remedy="use the same manifest on all hosts, and a new folder for --exchange",
                )

    def source_of(self, holding: PartitionLogs) -> Log | None:
        """Returns another broker's copy of a partition, if any. It verifies all checksums, since transfers can
        fail.

        Raises:
            Refused: the copy is incomplete.
            Unreadable
        """
        for id, report in self.reports.items():
            if holding.name not in report.supplies:
                continue
            path = self._broker_folder(id) / holding.name
            if is_dir(path) and _sizes(path) == report.supplies[holding.name]:
                log = read_log(str(path), holding.expected, recovery_point=0)
                if log.old_end == holding.expected.end_offset:
                    return log
            raise Refused(
                "The copy of a replica is incomplete or damaged.",
                where=str(path),
                remedy=f"copy it again from the host of broker {id}, or remove it there and run this command there",
            )
        return None

    def publish(self, broker_id: int, lacks: Collection[str], sources: Mapping[str, str]) -> None:
        """Writes a broker's report, with copies of those of its `sources` that others still wait for."""
        broker_folder = self._broker_folder(broker_id)
        broker_folder.mkdir(mode=0o750, parents=True, exist_ok=True)
        others = [report for id, report in self.reports.items() if id != broker_id]
        requested = {name for report in others for name in report.lacks}
        supplied = {name for report in others for name in report.supplies}
        earlier = self.reports[broker_id].supplies if broker_id in self.reports else {}
        supplies = {name: sizes for name, sizes in earlier.items() if exists(broker_folder / name)}
        for name in sorted(requested.intersection(sources).difference(supplied, supplies)):
            if not exists(broker_folder / name):
                copy_log(sources[name], str(broker_folder / name), broker_folder.stat())
            supplies[name] = _sizes(broker_folder / name)
        report = RepairReport(manifest=self._digest, lacks=tuple(sorted(lacks)), supplies=supplies)
        write_repair_report(broker_folder / _REPORT, report)
        self.reports[broker_id] = report

    def _broker_folder(self, broker_id: int) -> pathlib.Path:
        return self._folder / f"broker-{broker_id}"


def _sizes(replica: pathlib.Path) -> dict[str, int]:
    return {name: os.path.getsize(replica / name) for name in os.listdir(replica)}
