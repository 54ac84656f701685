"""Names a broker's state for the commands and the console (pure)."""

from typing import Final

FENCED: Final = "fenced"
UNFENCED: Final = "unfenced"
SHUTTING_DOWN: Final = "shutting down"
CORDONED: Final = "cordoned"
NOT_REGISTERED: Final = "not registered"


def broker_state(*, fenced: bool, stopping: bool = False, cordoned: bool = False) -> str:
    """Names a registered broker's state. Only the metadata log tells whether an unfenced broker is `stopping`."""
    return FENCED if fenced else SHUTTING_DOWN if stopping else CORDONED if cordoned else UNFENCED
