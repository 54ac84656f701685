"""Resolves the import paths of earlier releases to the modules that have moved, so that old programs keep working.

Each package that begins an old name imports this module, so the old name works as a program's first import.
`quorate` itself does not, because pytest loads it in every project.
"""

import importlib.util
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType

_SAFEGUARDS = "addresses duplicates history_ids participants recovery_ids remedies reverted_log"
MOVED = {
    "metadata.network": "network",
    "metadata.raft": "raft",
    "metadata.server": "server",
    "metadata.zookeeper": "zookeeper",
    "admin.directories": "admin.metadata_logs",
    "admin.metadata_logs.backup": "admin.backups.backup",
    "admin.metadata_logs.stored_log": "admin.console.stored_log",
    "admin.recovery.backup_source": "admin.backups.source",
    "admin.recovery.member_backup": "admin.recovery.new_ensemble",
    "admin.recovery.rotation": "admin.backups.rotation",
    "controller.migration.finalize_request": "controller.migration.driver",
    "controller.migration.live_brokers": "controller.migration.driver",
    "lab.sim": "sim",
    "library.cluster": "cluster",
    "library.coordination.zookeeper_settings": "cluster.zookeeper_settings",
    "library.reporting": "metadata.reporting",
    "network.arrival": "network.connection",
    "raft.single_partition": "raft.messages_codec",
    "network.security.kerberos.names": "network.security.kerberos_names",
    "raft.log.files": "metadata.files",
    "raft.log.ownership": "metadata.ownership",
    "zookeeper.connect_string": "metadata.configs.connect_string",
    **{f"raft.core.{name}": f"raft.core.safeguards.{name}" for name in _SAFEGUARDS.split()},
    **{f"raft.core.{name}": f"raft.core.flow_control.{name}" for name in ("holds", "pacing", "transfers")},
}
"""The old and the new name below `quorate`. The entries apply in order, and also to the modules of a package."""
_OLD_PREFIXES = tuple(f"quorate.{old}." for old in MOVED)


def _new_name(name: str) -> str:
    for old, new in MOVED.items():
        if f"{name}.".startswith(f"quorate.{old}."):
            name = name.replace(old, new, 1)
    return name


class _AliasImporter:
    """A finder and loader that puts the moved module itself under its old name. A copy would have other classes."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not f"{name}.".startswith(_OLD_PREFIXES) or importlib.util.find_spec(_new_name(name)) is None:
            return None
        return ModuleSpec(name, self)  # type: ignore[arg-type]  # importlib.abc would delay every command

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(_new_name(module.__name__))


sys.meta_path.insert(0, _AliasImporter())
