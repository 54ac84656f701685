"""Finds the stored config values that a Kafka controller misreads, and builds the commands that correct them."""

from collections.abc import Iterator
from itertools import islice

from quorate.admin.text.shell import quote
from quorate.controller.handlers.context import MIN_ISR
from quorate.controller.mixed.compared_settings import Texts
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.controller.wording import MAX_LISTED, one_line
from quorate.metadata.configs.java_values import BLANKS, READ_BY_CONTROLLER
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.isr_conditions import parse_min_isr


def misread_values(image: MetadataImage) -> Iterator[Incompatibility]:
    """Yields a finding for each stored value that Kafka misreads, up to `MAX_LISTED`, and one that counts the rest."""
    findings = (
        _finding(kind, name, key, values[key])
        for (kind, name), values in image.configs.resources()
        for key in READ_BY_CONTROLLER
        if kind in (TOPIC, BROKER) and key in values and _is_misread(key, values[key])
    )
    yield from islice(findings, MAX_LISTED)
    if others := sum(1 for _ in findings):
        yield Incompatibility(
            "config-value",
            VoterSeverity.WARNING,
            f"Config values of this kind that are not shown: {others}.",
            why="a Kafka controller misreads them too",
            remedy="correct the ones above, and repeat the command",
        )


def misread_settings(node_id: int, texts: Texts) -> Iterator[Incompatibility]:
    """Yields a finding for each value in a Kafka controller's file that Kafka misreads, and Quorate would apply."""
    for key in READ_BY_CONTROLLER:
        value = texts.get(key)
        if value is not None and _is_misread(key, value):
            yield Incompatibility(
                "config-value",
                VoterSeverity.WARNING,
                f'The file of Kafka controller {node_id} has {key}="{one_line(value)}".',
                why="Kafka's controller does not apply a value with a blank, and Quorate does",
                remedy="write the value that you want, without the blank, into the files of all controllers",
            )


def _is_misread(key: str, value: str) -> bool:
    trimmed = value.strip(BLANKS)
    if key == MIN_ISR:
        return value != trimmed or not parse_min_isr(value, default=0)
    return value != trimmed and trimmed.lower() == "true"


def _finding(kind: int, name: str, key: str, value: str) -> Incompatibility:
    if kind == TOPIC:
        holder, option = f"Topic {one_line(name)}", f"--topic {quote(one_line(name))}"
    elif name:
        holder, option = f"Broker {one_line(name)}", f"--broker {quote(one_line(name))}"
    else:
        holder, option = "The cluster", "--broker-defaults"
    command = f"quorate configs alter {option} --add-config {key}"
    if key == MIN_ISR:
        why = "a Kafka controller cannot parse it, and then cannot change those partitions or fence their brokers"
        remedy = f"run `{command}={parse_min_isr(value)}`"
    else:
        why = "because of the blank, controllers read false, but brokers read true"
        remedy = f"run `{command}=true`, which allows unclean elections, or set it to false"
    what = f'{holder} has {key}="{one_line(value)}".'
    return Incompatibility("config-value", VoterSeverity.WARNING, what, why=why, remedy=remedy)
