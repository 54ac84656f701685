"""`storage take-over`, `hand-back`, `import-kraft` and `set-aside`, on a directory that Kafka 3.9.2 has written."""

import shutil
from pathlib import Path
from typing import ClassVar

from quorate.admin.text.config_text import properties_text
from quorate.disks.metadata_logs import kraft_import, kraft_log
from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.set_aside import set_aside_folders
from quorate.disks.metadata_logs.swap_steps import readable_identity
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.writer import digest
from quorate.raft.log.directory import describe_directory
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER
from tests.disks.metadata_logs.swap_rig import ID, Host, contents, vote_in
from tests.machine.commands import kafka_start
from tests.machine.commands.cases import Case, State, files_in, start_on, write_config

BOTH_START = "Kafka and Quorate can both start"


class SwapCase(Case):
    """Moves a voter that has voted in epoch 9. Its earlier swaps decide whether the target is new or retired."""

    earlier_swaps: ClassVar[tuple[str, ...]]
    is_target_new: ClassVar[bool]

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        host = self.host = Host(root)
        host.set_kafka_vote(leaderEpoch=9, leaderId=-1, votedId=3002)
        self._records, self._vote = contents(host.kafka), vote_in(host, host.kafka)
        for command in self.earlier_swaps:
            host.swap(command)
        if self.command == TAKE_OVER:
            self._source, self.directory = host.kafka, host.quorate
            host.config.write_text(properties_text(host.settings | {"metadata.log.dir": str(host.quorate)}))
            self.args = ("storage", TAKE_OVER, host.kafka, "--config", host.config, "--offline")
        else:
            self._source, self.directory = host.quorate, host.kafka
            self.args = ("storage", HAND_BACK, host.quorate, "--into", host.kafka)
        if self.is_target_new and self.directory.exists():
            shutil.rmtree(self.directory)

    def _starts(self, directory: Path) -> bool:
        if directory == self.host.kafka:
            return not kafka_start.obstacles(directory)
        return start_on(directory, self.host.meta.node_id) is not None

    def _starts_late(self, directory: Path) -> bool:
        """Tells whether a process starts that has read meta.properties before the command replaced that file."""
        if directory == self.host.kafka:
            return kafka_start.obstacles(directory) <= {kafka_start.Obstacle.IDENTITY}
        return vote_in(self.host, directory) is not None

    def state(self) -> State:
        source, target = self._source, self.directory
        assert contents(source) == self._records
        if self._starts(target):
            assert not self._starts(source), BOTH_START
            assert not self._starts_late(source), "a process that was starting can still use the source"
            assert (contents(target), vote_in(self.host, target)) == (self._records, self._vote)
            assert readable_identity(target).directory_id == self.host.meta.directory_id
            old_logs = [*map(contents, target.glob(".retired-*"))]
            assert old_logs == ([] if self.is_target_new else [self._records])
            return State.NEW
        if self._starts(source):
            assert vote_in(self.host, source) == self._vote
            return State.OLD
        return State.UNFINISHED


class TakeOver(SwapCase):
    command, earlier_swaps, is_target_new = TAKE_OVER, (), True


class TakeOverAgain(SwapCase):
    command, earlier_swaps, is_target_new = TAKE_OVER, (TAKE_OVER, HAND_BACK), False


class HandBack(SwapCase):
    command, earlier_swaps, is_target_new = HAND_BACK, (TAKE_OVER,), False


class HandBackElsewhere(SwapCase):
    command, earlier_swaps, is_target_new = HAND_BACK, (TAKE_OVER,), True


class ImportKraft(Case):
    """The new voter has another id, and the Kafka controllers' directories stay as they are."""

    command = "import-kraft"
    is_refused_when_finished = True

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._sources = [Host(root / name).kafka for name in ("first", "second")]
        meta = self._sources[1] / "meta.properties"
        meta.write_text(meta.read_text().replace("node.id=3001", "node.id=3002"))
        self._old_files = [*map(files_in, self._sources)]
        self._digest = digest(kraft_import.read_source(self._sources).image)
        self.directory = root / "new"
        config, address = write_config(self.directory, 11)
        voters = f"--initial-controllers=11@{address}:{uuid_to_text(ID)}"
        options = ("--config", config, voters, "--accept=authorizer.class.name")
        self.args = ("storage", "import-kraft", *self._sources, *options)

    def state(self) -> State:
        assert [*map(files_in, self._sources)] == self._old_files
        if (node := start_on(self.directory, 11)) is None:
            return State.UNFINISHED if files_in(self.directory) else State.OLD
        assert digest(LogFiles.at(self.directory).image()) == self._digest
        assert (node.election.epoch, node.election.origin) == (node.report.end.epoch, node.report.end.offset)
        assert (node.meta.directory_id, describe_directory(self.directory).voters.ids) == (ID, (11,))
        return State.NEW


class SetAsideKafkaBroker(Case):
    command = "set-aside"
    _EPOCH = 1003

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = Host(root).kafka
        self._log = self.directory / PARTITION
        self._old_files = files_in(self._log)
        config = root / "broker.properties"
        config.write_text(f"process.roles=broker\nnode.id=3001\nlog.dirs={self.directory}\n")
        self.args = ("storage", "set-aside", config, "--epoch", self._EPOCH)

    def state(self) -> State:
        if kafka_start.obstacles(self.directory):
            return State.UNFINISHED
        files = files_in(self._log)
        if files.items() >= self._old_files.items():
            return State.OLD
        assert ([*files], kraft_log.read_election(self._log)[0].epoch) == (["quorum-state"], self._EPOCH)
        kept = [files_in(folder / PARTITION) for folder in set_aside_folders(self.directory)]
        assert kept == [self._old_files]
        return State.NEW
