"""Every kind of fault, by the name that `--only` takes."""

from collections.abc import Mapping, Sequence
from typing import Final

from tests.e2e.faults.disk_faults import FSYNC_FAULTS, LOSS_FAULTS, ROOM_FAULTS
from tests.e2e.faults.host_faults import HOST_FAULTS
from tests.e2e.faults.nemesis import Deed, Nemesis
from tests.e2e.faults.network_faults import NETWORK_FAULTS
from tests.e2e.faults.process_faults import PROCESS_FAULTS
from tests.e2e.faults.silent_faults import FIREWALL_FAULTS

FAULTS: Final[Mapping[str, Deed]] = {
    **PROCESS_FAULTS,
    **HOST_FAULTS,
    **LOSS_FAULTS,
    **FSYNC_FAULTS,
    **ROOM_FAULTS,
    **NETWORK_FAULTS,
    **FIREWALL_FAULTS,
}


def possible(kinds: Sequence[str], nemesis: Nemesis) -> list[str]:
    """The faults that this machine can inject."""
    absent = set(FSYNC_FAULTS) if nemesis.disks.fsync is None else set()
    absent |= set() if nemesis.disks.small else set(ROOM_FAULTS)
    absent |= set() if nemesis.firewall else set(FIREWALL_FAULTS)
    return [kind for kind in kinds if kind not in absent]
