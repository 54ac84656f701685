"""Prints how even a rebalance by size leaves the brokers' disks."""

from typing import Any, Final
lazy import textwrap

from quorate.admin.text.wording import node_names, percent, printable
from quorate.metadata.command_errors import Refused
from quorate.procedures.replicas.band import TOLERANCE
from quorate.procedures.replicas.size_balance import Balance

_WIDTH: Final = 79


def balance_lines(balance: Balance, *, is_forecast: bool) -> list[str]:
    verb = "will be" if is_forecast else "is"
    lines = []
    if balance.mean is not None and not balance.is_reached:
        low, high = max(0.0, balance.mean - TOLERANCE), min(1.0, balance.mean + TOLERANCE)
        lines.append(
            f"The mean fill {verb} {percent(balance.mean)}, so the band is {percent(low)} to {percent(high)}."
        )
    for outlier in balance.outliers:
        if outlier.fill is None:
            lines.append(f"Broker {outlier.broker} is left out, because its fill is unknown.")
        else:
            side = "above" if outlier.fill > (balance.mean or 0) else "below"
            lines.append(f"Broker {outlier.broker} {verb} {percent(outlier.fill)} full, {side} the band.")
        lines += _indented(f"{outlier.why[:1].upper()}{outlier.why[1:].removesuffix('.')}.")
    if balance.left_out:
        lines += [
            "Left out, because of a cordon or a mark:",
            *_indented(node_names("broker", balance.left_out)),
        ]
    if balance.mean is not None and balance.is_reached:
        band = f"within {TOLERANCE * 100:.0f} points of the mean fill, {percent(balance.mean)}"
        lines.append(f"Every {'other ' if lines else ''}broker {verb} {band}.")
    return lines


def _indented(text: str) -> list[str]:
    lines = textwrap.wrap(printable(text), _WIDTH - 2, break_long_words=False, break_on_hyphens=False)
    return [f"  {line}" for line in lines]


def balance_document(balance: Balance | None) -> dict[str, Any] | None:
    if balance is None:
        return None
    return {
        "mean_fill": balance.mean,
        "outside": [
            {"broker": outlier.broker, "fill": outlier.fill, "reason": outlier.why}
            for outlier in balance.outliers
        ],
        "left_out": [*balance.left_out],
    }


def balance_refusal(balance: Balance) -> Refused:
    unknown = [outlier.broker for outlier in balance.outliers if outlier.fill is None]
    outside = [outlier.broker for outlier in balance.outliers if outlier.fill is not None]
    causes = [f"outside the band: {node_names('broker', outside)}"] if outside else []
    causes += [f"not measured: {node_names('broker', unknown)}"] if unknown else []
    if not outside:
        return Refused(
            "Cannot tell whether the disks are balanced.",
            why="; ".join(causes) or "no running broker stores messages",
            remedy="check `quorate brokers describe`, and repeat the command",
        )
    return Refused(
        "The disks are not balanced.",
        why="; ".join(causes),
        remedy="add --dry-run to see whether more moves would help.\n"
        "If none does, see docs/moving-replicas.md#by-size",
    )
