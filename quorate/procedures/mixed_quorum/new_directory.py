"""Chooses the metadata directory of a Quorate controller whose configuration is derived from a Kafka controller's.

The default stays on Kafka's volume, because a sibling of a mount point is on the root disk or in a container's
writable layer. It is never inside a broker's log directory, where every folder is treated as a partition.
"""

import os
from pathlib import Path

from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.system import mount_point
from quorate.procedures.mixed_quorum.systemd_unit import UNIT_DIRECTORY, UNIT_FILE


def choose_directory(kafka_dir: Path, file: Path, node_id: int, *, has_partitions: bool) -> Path:
    """Chooses a directory on the same volume as Kafka's metadata log. `file` is the new controller's configuration.

    Raises:
        WrongUsage: there is none.
    """
    kafka_dir = Path(os.path.realpath(kafka_dir))
    sibling = Path(f"{kafka_dir}-quorate-{node_id}")
    is_for_unit = file.absolute() == UNIT_FILE
    if not os.path.isdir(kafka_dir):
        return UNIT_DIRECTORY if is_for_unit else sibling
    volume = mount_point(kafka_dir)
    if is_for_unit:
        if mount_point(UNIT_DIRECTORY) == volume:
            return UNIT_DIRECTORY
        why = f"the unit quorate@controller writes only in {UNIT_DIRECTORY}, which is on another volume"
    elif mount_point(sibling) == volume and (
        has_partitions or os.path.isdir(sibling) or not _is_confined_to(kafka_dir)
    ):
        return sibling
    elif has_partitions:
        why = "it is a mount point, and the Kafka broker would take a folder inside it for a partition"
    else:
        return kafka_dir / f"quorate-{node_id}"
    raise WrongUsage(
        "There is no default for the new directory on the volume of Kafka's log.",
        where=str(kafka_dir),
        why=why,
        remedy="add --metadata-log-dir with a new directory on a durable volume",
    )


def _is_confined_to(directory: Path) -> bool:
    """Tells whether this user can write in the directory but not beside it, as Kafka's user in /var/lib/kafka."""
    return os.access(directory, os.W_OK) and not os.access(directory.parent, os.W_OK)
