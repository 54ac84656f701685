"""Rejects the configuration of a voter that authenticates to other controllers with SCRAM. Such a controller can only
be a standby, which follows the log without voting (pure).

The credentials are in the log, which a voter replays only once there is a leader. So after all voters have stopped,
none could authenticate to another. A standby can wait until they have elected a leader.
"""

from typing import Final

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.server.config.settings import InvalidSettings, Reader

SCRAM_RESTRICTION: Final = Incompatibility(
    "scram-login",
    VoterSeverity.NO_VOTE,
    "The controller logs in by SCRAM.",
    why="a controller cannot look up SCRAM credentials before it is in the quorum, so voters that have all stopped "
    "could not elect a leader",
    remedy="to be a voter, use certificates, or PLAIN over TLS in sasl.mechanism.controller.protocol",
)
"""Commands recognize it by its code. Those of 0.10.0 compare its texts too (`quorate.server.sentences_of_0_10`)."""


def check_voter_authentication(config: ControllerConfig) -> None:
    """Raises `InvalidSettings` if a controller that is a voter, or would make itself one, authenticates with SCRAM."""
    if config.authenticates_with_scram:
        reader = Reader(config.source.raw)
        why = (
            f"Only a standby may use SCRAM: {SCRAM_RESTRICTION.why}. "
            "Use PLAIN over TLS, or certificates, between voters."
        )
        reader.problem("sasl.mechanism.controller.protocol", why)
        raise InvalidSettings(reader.problems)
