"""`quorate cluster ok-to-stop`: tells whether some nodes may stop now, or waits until they may."""

from collections.abc import Collection, Sequence
from typing import Annotated, Final

import trio
import typer

from quorate.admin.client.reader import ClusterReader
from quorate.admin.text import parsing
from quorate.admin.text.wording import node_names
from quorate.admin.timeouts import DEFAULT_WAIT_S, POLL_S
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.output import announce
from quorate.metadata.command_errors import Refused, Unhealthy, WrongUsage
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.printable import concatenated
from quorate.procedures.health.stop_rules import Obstacle, Stop
from quorate.procedures.health.stop_survey import survey_stop

_MAX_TOPICS: Final = 100


@cluster_command
async def ok_to_stop(
    session: CommandSession,
    broker: Annotated[
        list[int] | None, typer.Option(metavar="ID", min=0, help="A broker to stop. Repeatable.")
    ] = None,
    controller: Annotated[
        list[int] | None, typer.Option(metavar="ID", min=0, help="A controller to stop. Repeatable.")
    ] = None,
    rack: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Stop all brokers of this rack. Repeatable.")
    ] = None,
    accept_outage: Annotated[
        list[str] | None,
        typer.Option(
            metavar="TOPIC",
            help="Let this topic become unavailable; comma-separated or repeated. PREFIX* waives a prefixed ACL.",
        ),
    ] = None,
    ignore_certificates: Annotated[
        bool,
        typer.Option(
            "--ignore-certificates", help="Accept that brokers may not get through TLS at the next leader."
        ),
    ] = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait for a yes, up to --timeout or one hour, if waiting can help.")
    ] = False,
) -> None:
    """Tells whether these nodes may stop together now.

    Each partition with one of them in its ISR must keep a leader and its min.insync.replicas. A majority of the voters
    must stay in sync, with one that is not known to lock the brokers out. A node in combined mode counts in both roles.
    With TLS, the brokers must be able to connect to one of them, and no former certificate that they need may be lost.
    The answer holds for this moment and reserves nothing, so let only one person or script stop nodes.

    It judges only what the stop makes worse, so a node that is already down may stop. It cannot tell if the answer
    depends on a node that this host cannot reach, or on a topic that an ACL may hide.

    Exit code 0 for yes, 10 for no, and 1 if it cannot tell. If --wait times out, the last answer counts.
    """
    named = Stop(
        brokers={*(broker or ())},
        controllers={*(controller or ())},
        racks={*(rack or ())},
        accepted={*parsing.names(accept_outage or ())},
        ignores_certificates=ignore_certificates,
    )
    if not (named.brokers or named.controllers or named.racks):
        raise WrongUsage("No node given.", remedy="add --broker ID, --controller ID or --rack NAME")
    _answer(session, *await _final_survey(session, named, wait=wait))


async def _final_survey(session: CommandSession, named: Stop, *, wait: bool) -> tuple[Stop, list[Obstacle]]:
    """Checks the stop once, or with `wait` until no obstacle is left, one is lasting, or the time is up."""
    deadline = trio.current_time() + (session.given_timeout_s or DEFAULT_WAIT_S)
    reader = ClusterReader(session)
    last_report, named_topics = "", set[str]()
    while True:
        stop, obstacles = await _look(reader, named)
        is_final = not obstacles or any(obstacle.is_lasting for obstacle in obstacles)
        if is_final or not wait or trio.current_time() >= deadline:
            return stop, obstacles
        report = concatenated(*[part for obstacle in obstacles for part in ("; ", obstacle.text)][1:])
        if report != last_report:
            announce(concatenated("Waiting: ", report, "."))
            last_report = report
        topics = _blocking_topics(obstacles)
        if not topics <= named_topics:  # the list can be long, so it is not repeated while it shrinks
            announce(f"Blocking topics: {','.join(sorted(topics))}")
            named_topics |= topics
        await trio.sleep(POLL_S)


def _blocking_topics(obstacles: Sequence[Obstacle]) -> set[str]:
    return {topic for obstacle in obstacles for topic in obstacle.topics}


def blocking_text(topics: Collection[str]) -> str:
    """Names the topics in the form that --accept-outage takes."""
    omitted = len(topics) - _MAX_TOPICS
    more = f" and {omitted:,} more, which --json lists" if omitted > 0 else ""
    return f"blocking topics: {','.join(sorted(topics)[:_MAX_TOPICS])}{more}"


async def _look(reader: ClusterReader, stop: Stop) -> tuple[Stop, list[Obstacle]]:
    reader.refresh()
    try:
        return await survey_stop(reader, stop)
    except ExplainedError as error:
        if error.kind is not ErrorKind.NO_ANSWER:
            raise
        text = " ".join(f"{error.what} {error.why or ''}".split()).rstrip(".")
        return stop, [Obstacle(text, error.remedy or "run `quorate cluster health`", is_certain=False)]


def _answer(session: CommandSession, stop: Stop, obstacles: Sequence[Obstacle]) -> None:
    is_refused = any(obstacle.is_certain for obstacle in obstacles)
    partitions = sorted({key for obstacle in obstacles for key in obstacle.partitions})
    document = {
        "answer": "no" if is_refused else "unknown" if obstacles else "yes",
        "brokers": sorted(stop.brokers),
        "controllers": sorted(stop.controllers),
        "obstacles": [obstacle.text for obstacle in obstacles],
        "partitions": [{"topic": topic, "partition": index} for topic, index in partitions],
        "voters": sorted({id for obstacle in obstacles for id in obstacle.voters}),
    }
    roles = {"broker": stop.brokers, "controller": stop.controllers}
    nodes = " and ".join(node_names(role, ids) for role, ids in roles.items() if ids) or "these brokers"
    if not obstacles:
        session.printer.show(document, f"It is safe to stop {nodes} now.")
        return
    session.printer.show(document)
    reasons = [obstacle.text for obstacle in obstacles]
    if topics := _blocking_topics(obstacles):
        reasons.append(blocking_text(topics))
    why = "\n".join(reasons)
    remedy = "\n".join(dict.fromkeys(obstacle.remedy for obstacle in obstacles))
    if is_refused:
        raise Unhealthy(f"It is not safe to stop {nodes}.", why=why, remedy=remedy)
    raise Refused(f"Cannot tell whether it is safe to stop {nodes}.", why=why, remedy=remedy)
