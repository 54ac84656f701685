"""Defines the `quorate.observed.*` configs, in which a node reports what Kafka's protocol has no field for (pure).

They are read-only, and DescribeConfigs returns them only by name. During a rolling upgrade, commands and nodes of two
releases read each other's values, so a key's format never changes. A reader ignores what its writer cannot produce.
"""

import json
import re
from collections.abc import Callable, Mapping, Sequence, Set
from typing import Any, Final, NamedTuple, cast

import attrs

MAX_VALUE_BYTES: Final = 32_767
"""The longest string that every version of DescribeConfigs can carry."""
_MAX_TEXT_CHARACTERS: Final = 2_000
_NODE_ID: Final = re.compile(r"-?[0-9]{1,10}")
_MILLISECONDS: Final = re.compile(r"[0-9]{1,19}")
_LAG: Final = re.compile(r"(-?[0-9]{1,19}) ([0-9]{1,19})")


@attrs.frozen
class Observation[T]:
    """A config, with the format of its value."""

    key: str
    _encode: Callable[[T], str]
    _decode: Callable[[str], T]

    def write(self, value: T) -> dict[str, str]:
        """Returns the config that reports this value, or nothing for None."""
        return {} if value is None else {self.key: self._encode(value)}

    def read(self, configs: Mapping[str, str | None]) -> T:
        """Returns the value among a node's configs. It is empty or None if the node has not reported it."""
        return self._decode(configs.get(self.key) or "")


class MetadataLag(NamedTuple):
    """The offset that a broker has applied, and for how long its heartbeats have shown it behind."""

    offset: int
    ms: int


def _parse_json(value: str) -> object:
    try:
        return json.loads(value)
    except ValueError, RecursionError:
        return None


def _encode_texts(texts: Mapping[int, str]) -> str:
    """Encodes a text for each node as a JSON object. If not all fit, it keeps those with the lowest node ids."""
    fitting: dict[str, str] = {}
    size_bytes = 0
    for node_id in sorted(texts):
        entry = {str(node_id): texts[node_id][:_MAX_TEXT_CHARACTERS]}
        size_bytes += len(json.dumps(entry))
        if size_bytes > MAX_VALUE_BYTES:
            break
        fitting |= entry
    return json.dumps(fitting)


def _decode_texts(value: str) -> Mapping[int, str]:
    decoded = _parse_json(value)
    if not isinstance(decoded, dict):
        return {}
    return {
        int(key): text[:_MAX_TEXT_CHARACTERS]
        for key, text in cast("dict[str, object]", decoded).items()
        if _NODE_ID.fullmatch(key) and isinstance(text, str)
    }


def _encode_lags(lags: Mapping[int, MetadataLag]) -> str:
    return _encode_texts({node_id: f"{lag.offset} {lag.ms}" for node_id, lag in lags.items()})


def _decode_lags(value: str) -> Mapping[int, MetadataLag]:
    return {
        node_id: MetadataLag(*map(int, match.groups()))
        for node_id, text in _decode_texts(value).items()
        if (match := _LAG.fullmatch(text))
    }


def _encode_ids(ids: Set[int] | None) -> str:
    return json.dumps(sorted(ids or ()))


def _decode_ids(value: str) -> Set[int] | None:
    decoded = _parse_json(value)
    if not isinstance(decoded, list):
        return None
    return {entry for entry in cast("list[object]", decoded) if type(entry) is int}


def _decode_milliseconds(value: str) -> int | None:
    return int(value) if _MILLISECONDS.fullmatch(value) else None


def _decode_refusals(value: str) -> Sequence[dict[str, Any]] | None:
    decoded = _parse_json(value)
    if not isinstance(decoded, list):
        return None
    entries = cast("list[object]", decoded)
    refusals = [cast("dict[str, Any]", entry) for entry in entries if isinstance(entry, dict)]
    return [refusal for refusal in refusals if isinstance(refusal.get("time_ms"), int)]


# ---- from every controller and ensemble member -----------------------------------------------------------

FLUSH_MEDIAN_MS: Final = Observation[int | None](
    "quorate.observed.flush.median.ms", str, _decode_milliseconds
)
"""The median time of the latest flushes, once there are enough of them."""
FLUSH_OVERDUE_MS: Final = Observation[int | None](
    "quorate.observed.flush.overdue.ms", str, _decode_milliseconds
)
"""For how long an overdue flush has been running."""

# ---- from every controller -------------------------------------------------------------------------------

GUARDRAIL_REFUSALS: Final = Observation[Sequence[dict[str, Any]] | None](
    "quorate.observed.guardrail.refusals", json.dumps, _decode_refusals
)
"""The latest requests that guardrails have refused. Only a controller that enforces guardrails reports it."""
NODE_REPORT: Final = Observation[str]("quorate.observed.mixed.quorum", str, str)
"""The text of a controller's `NodeReport`, a class of the controller's layer that has its settings and findings."""

# ---- from the active controller, by node id --------------------------------------------------------------

SHARED_NODE_IDS: Final = Observation("quorate.observed.shared.node.ids", _encode_texts, _decode_texts)
"""The conflict of each id that both a controller and a broker use."""
REFUSED_BROKERS: Final = Observation("quorate.observed.refused.brokers", _encode_texts, _decode_texts)
"""Why a broker's registration was rejected."""
OLD_BROKERS: Final = Observation[Set[int] | None]("quorate.observed.old.brokers", _encode_ids, _decode_ids)
"""Those of them that do not support the cluster's metadata.version. Release 0.10.0 does not report it."""
UNREGISTERED_BROKERS: Final = Observation[Set[int] | None](
    "quorate.observed.unregistered.brokers", _encode_ids, _decode_ids
)
"""The brokers that it has unregistered in the last minutes. The quorum may still list them as observers."""
DELAYED_SHUTDOWNS: Final = Observation("quorate.observed.delayed.shutdowns", _encode_texts, _decode_texts)
"""What a stopping broker waits for."""
EARLY_FENCING: Final = Observation("quorate.observed.early.fencing", _encode_texts, _decode_texts)
"""Each broker's `Availability` of early fencing."""
METADATA_LAGS: Final = Observation("quorate.observed.metadata.lag", _encode_lags, _decode_lags)
"""How far each broker has applied the metadata log."""
