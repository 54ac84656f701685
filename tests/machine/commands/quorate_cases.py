"""`storage format`, `restore`, `recover` and `set-aside`, on the directories of Quorate's controllers and members."""

from pathlib import Path

from quorate.disks.metadata_logs.member_log import read_state
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.set_aside import set_aside_folders
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.storage.conversion import import_tree, prepare_directory
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.records import FeatureLevelRecord
from quorate.raft.log.directory import OpenDirectory, describe_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import ENSEMBLE_FORMAT
from quorate.raft.log.layout import META_PROPERTIES
from tests.disks.directories import CLUSTER, Disk
from tests.ensemble.storage.artefacts import picture
from tests.ensemble.storage.conversion_rig import open_as_member, source
from tests.machine.commands.cases import Case, State, files_in, start_on, write_config
from tests.rigs.commands import call_main
from tests.rigs.ports import free_port

_WITHOUT_QUESTIONS = ("--yes", "--ignore-live-voters")


def _assert_is_only_voter(node: OpenDirectory) -> None:
    voters = describe_directory(node.path, form=node.meta.format).voters
    assert len(voters) == 1
    assert voters.contains(ReplicaKey(node.meta.node_id, node.meta.directory_id))


class Format(Case):
    command = "format"
    is_refused_when_finished = True

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = root / "new"
        config, _ = write_config(self.directory, 1)
        self.args = ("storage", "format", config, "-t", CLUSTER, "--standalone", "--release-version=25")

    def state(self) -> State:
        if (node := start_on(self.directory, 1)) is None:
            return State.UNFINISHED if files_in(self.directory) else State.OLD
        assert (node.meta.cluster_id, node.election.origin) == (CLUSTER, 0)
        assert FeatureLevelRecord(name="metadata.version", feature_level=25) in node.bootstrap
        _assert_is_only_voter(node)
        return State.NEW


class _ControllerCase(Case):
    """Its old state is a controller's directory with three topics."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.old = Disk(root / "old", port=free_port()).path
        self.old_files = files_in(self.old)

    def state_of_new_quorum(self) -> State:
        if (node := start_on(self.directory, 1)) is None:
            return State.UNFINISHED if files_in(self.directory) else State.OLD
        image = LogFiles.at(self.directory).image()
        assert sorted(topic.name for topic in image.topics) == ["a", "b", "c"]
        assert (node.meta.cluster_id, node.meta.recovery_id) == (CLUSTER, image.recoveries[-1].recovery_id)
        assert node.election.epoch == image.recoveries[-1].epoch
        _assert_is_only_voter(node)
        return State.NEW


class RestoreController(_ControllerCase):
    command = "restore"
    is_refused_when_finished = True

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        call_main("snapshot", "save", root / "backup", "--directory", self.old).checked()
        self.directory = root / "new"
        self.args = ("storage", "restore", root / "backup", write_config(self.directory, 1)[0])

    def state(self) -> State:
        return self.state_of_new_quorum()


class RecoverController(_ControllerCase):
    command = "recover"

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = self.old
        self.args = ("storage", "recover", self.old, *_WITHOUT_QUESTIONS)

    def state(self) -> State:
        if files_in(self.old) == self.old_files:
            return State.OLD
        assert self.old_files in map(files_in, self.root.glob("old.before-*")), "the old log is lost"
        if not self.old.exists():
            return State.UNFINISHED
        assert self.state_of_new_quorum() is State.NEW, "an unfinished directory has replaced the old one"
        return State.NEW


class RecoverControllerElsewhere(_ControllerCase):
    command = "recover"
    is_refused_when_finished = True

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = root / "new"
        self.args = ("storage", "recover", self.old, "--into", self.directory, *_WITHOUT_QUESTIONS)

    def state(self) -> State:
        assert files_in(self.old) == self.old_files
        return self.state_of_new_quorum()


class SetAsideController(_ControllerCase):
    command = "set-aside"

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = self.old
        self.args = ("storage", "set-aside", write_config(self.old, 1)[0])

    def state(self) -> State:
        files, folders = files_in(self.old), set_aside_folders(self.old)
        if start_on(self.old, 1) is not None:
            assert (files, folders) == (self.old_files, [])
            return State.OLD
        if not folders:
            return State.UNFINISHED
        assert (files, [*map(files_in, folders)]) == ({}, [self.old_files])
        return State.NEW


class _MemberCase(Case):
    """Its old state is the directory of a ZooKeeper member that has run."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.old = root / "old"
        import_tree(MemberConfig(directory=self.old), source)
        open_as_member(self.old)
        self.old_files, self.tree = files_in(self.old), picture(read_state(self.old))
        self.old_id = describe_directory(self.old, form=ENSEMBLE_FORMAT).meta.cluster_id

    def member_state(self) -> State:
        is_empty = not files_in(self.directory)
        try:
            prepare_directory(MemberConfig(directory=self.directory))
        except StorageRefused:
            return State.UNFINISHED
        if is_empty and self.directory != self.old:
            return State.OLD
        assert (self.directory / META_PROPERTIES).exists(), "the member would serve an empty tree"
        node = start_on(self.directory, 1, ENSEMBLE_FORMAT)
        assert node is not None
        assert picture(read_state(self.directory)) == self.tree
        _assert_is_only_voter(node)
        return State.OLD if node.meta.cluster_id == self.old_id else State.NEW


class RestoreMember(_MemberCase):
    command = "restore"
    is_refused_when_finished = True

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        call_main("snapshot", "save", root / "backup", "--directory", self.old).checked()
        self.directory = root / "new"
        (root / "zoo.cfg").write_text(f"dataDir={self.directory}\nclientPort={free_port()}\n")
        self.args = ("storage", "restore", root / "backup", root / "zoo.cfg")

    def state(self) -> State:
        return self.member_state()


class RecoverMember(_MemberCase):
    command = "recover"

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = self.old
        self.args = ("storage", "recover", self.old, *_WITHOUT_QUESTIONS)

    def state(self) -> State:
        copies = [files_in(folder) for folder in (self.old, *self.old.glob("*/"))]
        log = {name: content for name, content in self.old_files.items() if name.startswith("0")}
        assert any(copy.items() >= log.items() for copy in copies), "the old log is lost"
        return self.member_state()
