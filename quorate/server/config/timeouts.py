"""Warns of configured timeouts and intervals that are valid, but with which a quorum may not work. Also derives the
maximum wait of a Raft Fetch from the timeouts.
"""

from typing import Final

from quorate.server.config.settings import Reader

MIN_TIMEOUT_MS: Final = 100
"""A shorter timeout may end before a round trip with a flush does."""
MIN_IDLE_INTERVAL_MS: Final = 50
_LONGEST_FETCH_WAIT_MS: Final = 500
_FETCH_TIMEOUT: Final = "controller.quorum.fetch.timeout.ms"
_RETRY_BACKOFF: Final = "controller.quorum.retry.backoff.ms"
_IDLE_INTERVAL: Final = "metadata.max.idle.interval.ms"
_IF_TOO_SHORT: Final = {
    "controller.quorum.election.timeout.ms": "an election may end before its votes arrive",
    _FETCH_TIMEOUT: "followers may repeatedly abandon a healthy leader",
    "controller.quorum.request.timeout.ms": "requests within the quorum may time out before their responses arrive",
    "broker.session.timeout.ms": "healthy brokers may be fenced repeatedly",
    "connections.max.idle.ms": "connections may be closed between two requests",
}


def fetch_max_wait_ms(fetch_timeout_ms: int, request_timeout_ms: int) -> int:
    """How long a leader without new records may hold a Fetch. Both timeouts run meanwhile."""
    return max(1, min(_LONGEST_FETCH_WAIT_MS, fetch_timeout_ms // 4, request_timeout_ms // 4))


def check_timeouts(reader: Reader) -> None:
    """Warns of legal values with which the node may never serve."""
    for key, consequence in _IF_TOO_SHORT.items():
        value = reader.values.get(key)
        if value is not None and 0 < value < MIN_TIMEOUT_MS:
            reader.warn(key, f"at {value} ms, {consequence}; set it to at least {MIN_TIMEOUT_MS}")
    idle = reader.values.get(_IDLE_INTERVAL)
    if idle is not None and 0 < idle < MIN_IDLE_INTERVAL_MS:
        reader.warn(
            _IDLE_INTERVAL,
            f"at {idle} ms, no-op records may be written faster than followers fetch them; set it to at least "
            f"{MIN_IDLE_INTERVAL_MS}, or to 0 for none",
        )
    backoff, fetch = reader.values.get(_RETRY_BACKOFF), reader.values.get(_FETCH_TIMEOUT)
    if backoff is not None and fetch is not None and backoff >= fetch >= MIN_TIMEOUT_MS:
        reader.warn(
            _RETRY_BACKOFF,
            f"at {backoff} ms, a Fetch is not repeated within {_FETCH_TIMEOUT} ({fetch} ms): one failed request "
            "loses the leader; set it to a fraction of that",
        )
