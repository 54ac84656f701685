"""Checks the `log_dirs` of a reassignment JSON file against the brokers' log directories, and reports those that a
reassignment cannot honor.

Kafka's rollback file names the directory of every replica. That is harmless, unless it asks for a move between the
directories of one broker, which only Kafka's tool performs.
"""

import attrs

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import PlanFile, TopicPartition
from quorate.procedures.replicas.checks import partition_names
from quorate.procedures.replicas.disks import Disks, read_disks


@attrs.frozen(kw_only=True)
class DirectoryCheck:
    """The partitions whose requested log directories cannot be honored, and warnings about uncertain ones."""

    conflicts: dict[TopicPartition, str]
    """The reason for each partition whose directories cannot be reached by a reassignment."""
    warnings: list[str]


async def check_directories(session: Session, plan: PlanFile) -> DirectoryCheck:
    """Checks whether a reassignment can put each replica into the log directory that the plan names."""
    if not plan.directories:
        return DirectoryCheck(conflicts={}, warnings=[])
    running = (await read_brokers(session)).running_with_data
    addresses = {broker: running[broker] for _, broker in plan.directories if broker in running}
    disks = await read_disks(session, addresses, with_replicas=True)
    conflicts: dict[TopicPartition, str] = {}
    uncertain: set[TopicPartition] = set()
    for (partition, broker), directory in plan.directories.items():
        contents = disks.get(broker, Disks()).contents
        current = [path for path, partitions in contents.items() if partition in partitions]
        requested_dir = directory.rstrip("/")
        if contents and requested_dir not in contents:
            conflicts[partition] = f"broker {broker} has no working log directory {directory}"
        elif current and requested_dir not in current:
            conflicts[partition] = f"broker {broker} has the replica in {current[0]}, and not in {directory}"
        elif not current and len(contents) != 1:
            uncertain.add(partition)
    warning = f"the log_dirs of {partition_names(sorted(uncertain))} are not enforced: the broker chooses the directory"
    return DirectoryCheck(conflicts=conflicts, warnings=[warning] if uncertain else [])
