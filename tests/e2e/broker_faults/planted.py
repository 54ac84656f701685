"""`python planted.py WORD…` is `quorate WORD…` with the replacement of release 0.7.0, which the suite must notice.

That release removed a replaced leader from the ISR. If the followers were the sick ones, it lost messages.
It also elected any last ISR member. The wait for the operator would otherwise save the messages even so.
"""

import sys
from typing import Final
from unittest import mock

from quorate.admin.entry import main
from quorate.controller.handlers import alter_partition, last_isr_member
from quorate.controller.handlers.partition_change import without
from quorate.metadata.errors import RequestRejected

SEED: Final = 6
"""In its first round, the disks of two followers hang, and their hosts are then reset. It passes without the bug."""
LAUNCHER: Final = (sys.executable, "-P", __file__)
_REPLACE_LEADER: Final = alter_partition._replace_leader


def _replace_and_drop_leader(alteration, topic, index, partition) -> None:
    try:
        _REPLACE_LEADER(alteration, topic, index, partition)
    except RequestRejected:
        followers = without(partition.isr, partition.leader)
        alteration.replacements[topic.key, index] = alteration.decisions.decide(topic.rows[index], followers)
        raise


if __name__ == "__main__":
    with (
        mock.patch.object(alter_partition, "_replace_leader", _replace_and_drop_leader),
        mock.patch.object(last_isr_member, "_wait_of", return_value=None),
    ):
        sys.exit(main())
