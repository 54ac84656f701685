"""Compares what Kafka's clients saw at two moments (pure). It knows nothing of the manifest or of `verify`."""

import re
from collections.abc import Mapping
from typing import Final

View = Mapping[str, str]
"""The facts of Observer.java, by name."""

_DEFAULT: Final = " (default)"
_OF_THE_MODE: Final = re.compile(
    r"config broker \d+ (zookeeper\..*|controller\.(listener\.names|quorum\..*)|process\.roles|node\.id"
    r"|authorizer\.class\.name|listener\.security\.protocol\.map|sasl\.mechanism\.controller\.protocol"
    r"|listener\.name\.controller\..*|inter\.broker\.protocol\.version|controlled\.shutdown\.retry\.backoff\.ms)"
)
_OF_THE_RELEASE: Final = re.compile(
    r"config .* (log\.)?message\.(format\.version|timestamp\.difference\.max\.ms)"
)
"""KRaft mode or Kafka 4 has no such key. The limit of timestamps is compared under its new names."""
_HOLD: Final = re.compile(
    r"config .* (log\.cleaner\.backoff\.ms|log\.segment\.delete\.delay\.ms|file\.delete\.delay\.ms)"
)
_HOLD_MS: Final = "3600000"
_TOO_OLD_TO_ASK: Final = "UnsupportedVersionException"
_NO_MESSAGES: Final = "0 e3b0c44298fc1c14"


def differences(before: View, after: View, *, moved: bool) -> list[str]:
    """`moved`: `after` is of KRaft mode, so the keys that the runbook names may differ."""
    before, after = _with_new_names(before), _with_new_names(after)
    return [
        f"{name}: {before.get(name, 'absent')} before, {after.get(name, 'absent')} after"
        for name in sorted({*before, *after})
        if not _is_same(name, before.get(name), after.get(name))
        and not (moved and _is_announced(name, after.get(name)))
    ]


def across_releases(view: View) -> View:
    """Without what differs between two releases in ZooKeeper mode, by itself or by the runbook's edit."""
    return {
        name: value
        for name, value in view.items()
        if not name.endswith((" authorizer.class.name", " node.id"))
        and not (name.endswith(" message.format.version") and value.endswith(_DEFAULT))
    }


def without_broker(view: View, lost: int) -> View:
    """What remains when a broker is declared lost. A partition that it had alone begins empty, on broker 1."""
    left = {name: value for name, value in view.items() if f" broker {lost} " not in name}
    for name, value in view.items():
        kind, _, partition = name.partition(" ")
        if kind == "replicas":
            others = [id for id in map(int, re.findall(r"\d+", value)) if id != lost]
            left[name] = str(others or [1])
            if not others:
                left |= {f"messages {partition}": _NO_MESSAGES, f"offsets {partition}": "0 to 0"}
    return left


def _is_same(name: str, before: str | None, after: str | None) -> bool:
    if not name.startswith("config "):
        return before == after or (before == _TOO_OLD_TO_ASK and after is not None)
    if before is None or after is None:
        return (before or after or "").endswith(_DEFAULT)  # releases know different keys
    # Each release has its own defaults for brokers. For topics, only the size of a message was raised, in 2.5.
    may_change = name.startswith("config broker ") or name.endswith(" max.message.bytes")
    are_defaults = may_change and before.endswith(_DEFAULT) and after.endswith(_DEFAULT)
    return are_defaults or before.removesuffix(_DEFAULT) == after.removesuffix(_DEFAULT)


def _is_announced(name: str, after: str | None) -> bool:
    if _HOLD.fullmatch(name):
        return after == _HOLD_MS
    return bool(_OF_THE_MODE.fullmatch(name) or _OF_THE_RELEASE.fullmatch(name))


def _with_new_names(view: View) -> View:
    """One limit of timestamps became two in Kafka 3.6. It applies while they are not set."""
    renamed = dict(view)
    for name, value in view.items():
        for direction in ("before", "after") if name.endswith("timestamp.difference.max.ms") else ():
            heir = name.replace("difference", direction)
            if view.get(heir, _DEFAULT).endswith(_DEFAULT):
                renamed[heir] = value
    return renamed
