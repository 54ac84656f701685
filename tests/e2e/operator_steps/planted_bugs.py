"""Bugs that the histories must find. Each is a patch of the code that ships."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from typing import Final
from unittest import mock

from quorate.controller.fitness import reconnection
from quorate.network.security.former_certificates import Offers
from quorate.procedures.health import voter_lists
from quorate.raft.log import recovery

BUGS: Final[dict[str, Callable[[], AbstractContextManager[object]]]] = {
    # A controller reports its former certificate, but never presents it.
    "no-fallback": partial(mock.patch.object, Offers, "on_rejected", return_value=None),
    # The leader assumes that the brokers trust any CA of a voter.
    "new-ca-is-trusted": partial(
        mock.patch.object, reconnection._Comparison, "_is_trusted", return_value=True
    ),
    # The leader overlooks that a truststore lacks the CA of a connected broker.
    "dropped-ca-is-overlooked": partial(mock.patch.object, reconnection, "_rejected_by", return_value=set()),
    # Health accepts a broker's list that leads to no voter.
    "any-list-passes": partial(mock.patch.object, voter_lists, "judge", return_value=None),
    # Damage in the log before the newest snapshot stops a start.
    "old-damage-is-fatal": partial(
        mock.patch.object, recovery._Surveyor, "_may_resume_at", return_value=False
    ),
}
