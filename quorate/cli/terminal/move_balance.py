"""Prints how even a rebalance by size leaves the brokers' disks."""

from typing import Any

from quorate.admin.text.wording import node_names, percent
from quorate.metadata.command_errors import Refused
from quorate.procedures.replicas.band import TOLERANCE
from quorate.procedures.replicas.size_balance import Balance


def balance_lines(balance: Balance, *, is_forecast: bool) -> list[str]:
    verb = "will be" if is_forecast else "is"
    lines = [
        f"Broker {outlier.broker} is left out, because its fill is unknown: {outlier.why}."
        if outlier.fill is None
        else f"Broker {outlier.broker} {verb} {percent(outlier.fill)} full, outside the band: {outlier.why}."
        for outlier in balance.outliers
    ]
    lines += [f"Broker {id} is left out, because it takes no replicas." for id in balance.left_out]
    if balance.mean is None:
        return lines
    band = f"within {TOLERANCE * 100:.0f} points of the mean fill, {percent(balance.mean)}"
    if balance.is_reached:
        return [*lines, f"Every {'other ' if lines else ''}broker {verb} {band}."]
    return [f"The band is {band}.", *lines]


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
    return Refused(
        "Not every broker is known to be near the mean fill.",
        why="; ".join(causes) or "no running broker stores messages",
        remedy="add --dry-run to see whether more moves would help. If none does, see docs/moving-replicas.md#by-size",
    )
