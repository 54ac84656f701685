"""`quorate brokers wait`: waits during a rolling restart until the restarted broker is back and all replicas are in
sync. With `--elect`, it then runs preferred leader elections for that broker.
"""

from functools import partial
from typing import Annotated

import typer

from quorate.admin.client import elections
from quorate.admin.client.marks import read_preferred_leaders
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.results import ItemError, check_items
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import plural
from quorate.admin.timeouts import DEFAULT_WAIT_S
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.move_steps import partition_documents
from quorate.cli.terminal.output import announce
from quorate.metadata.command_errors import TimedOut, Unhealthy
from quorate.procedures.health import broker_wait, lost_users
from quorate.procedures.replicas.reorder import wait_until_visible


@cluster_command
async def wait_for_broker(
    session: CommandSession,
    id: Annotated[int, typer.Option("--id", "-i", metavar="ID", min=0, help="The restarted broker's id.")],
    stable: Annotated[
        int,
        typer.Option(
            "--stable", metavar="SECONDS", min=0, max=3600, help="How long all replicas must stay in sync."
        ),
    ] = 5,
    elect: Annotated[
        bool, typer.Option("--elect", help="Then elect the broker wherever it is the preferred replica.")
    ] = False,
    ignore_others: Annotated[
        bool, typer.Option("--ignore-others", help="Do not wait for other brokers that are down or behind.")
    ] = False,
) -> None:
    """Waits until a restarted broker is back in sync.

    The brokers must respond, and all replicas of the cluster must be in sync. Gives up with exit code 3 after
    --timeout, which is one hour by default. Before you stop the next broker, ask `quorate cluster ok-to-stop`.

    Exit code 10 if the broker has lost SCRAM users, as a bug in Kafka can cause at a restart.
    """
    observation, document = await _wait(
        session, id, stable_s=stable, ignores_others=ignore_others, elect=elect
    )
    in_sync = sum(id in partition.isr for partition in observation.partitions.values())
    lines = [f"Broker {id} has {plural(in_sync, 'replica')} in sync."]
    if not elect:
        session.printer.show(document, *lines)
        return
    elected, errors = await return_leaderships(session, id, observation)
    if in_sync and id not in (await read_preferred_leaders(session, observation.partitions)).values():
        lines.insert(0, "It is not the preferred replica of any partition. If it is demoted, undo that.")
    if errors:
        lines = []
        document |= {
            "ready": False,
            "obstacles": [f"broker {id} could not take over {plural(len(errors), 'partition')}"],
        }
    document["elected"] = partition_documents(elected)
    session.printer.show(document, f"Elected broker {id} in {plural(len(elected), 'partition')}.", *lines)
    remedy = "repeat the command"
    check_items(f"given back to broker {id}", errors, len(elected) + len(errors), remedy)


async def _wait(
    session: CommandSession, id: int, *, stable_s: int, ignores_others: bool, elect: bool
) -> tuple[broker_wait.Observation, dict[str, object]]:
    """Returns the broker's metadata and the JSON document once it is ready. Otherwise it prints that, and raises."""
    wait_s = session.given_timeout_s or DEFAULT_WAIT_S
    reader = ClusterReader(session)
    observe = partial(broker_wait.observe_broker, reader, id, ignores_others=ignores_others)
    observation = await broker_wait.wait_until_stable(observe, announce, wait_s=wait_s, stable_s=stable_s)
    lost = {observation.lost_user} if observation.lost_user else set[str]()
    warnings: list[str] = []
    if not observation.obstacles:
        lost, warnings = await broker_wait.lost_users_of(reader, id)
        warnings += await broker_wait.risk_warnings(reader, observation)
    session.printer.warn(warnings)
    obstacles = [lost_users.lost_text({(id, user) for user in lost})] if lost else [*observation.obstacles]
    document: dict[str, object] = {
        "id": id,
        "ready": not obstacles,
        "obstacles": obstacles,
        "warnings": warnings,
    }
    if elect:
        document["elected"] = []
    if not obstacles:
        return observation, document
    session.printer.show(document)
    if lost:
        raise Unhealthy(obstacles[0], remedy=lost_users.REMEDY)
    raise TimedOut(
        f"After {wait_s:g} s, the brokers are not back in sync.",
        why="\n".join(obstacles),
        remedy="start or drain the brokers that are down, and repeat the command. "
        "If a running broker does not respond, give its client settings in --broker-command-config",
    )


async def return_leaderships(
    session: Session, broker: int, observation: broker_wait.Observation
) -> tuple[list[TopicPartition], list[ItemError]]:
    """Elects the broker where it is the preferred replica and in sync. Returns those partitions, and the errors."""
    preferred = await read_preferred_leaders(session, observation.partitions)
    topic_partitions = [
        topic_partition
        for topic_partition, partition in observation.partitions.items()
        if preferred[topic_partition] == broker != partition.leader and broker in partition.isr
    ]
    errors = await elections.elect_preferred(session, topic_partitions)
    accepted = [topic_partition for topic_partition in topic_partitions if topic_partition not in errors]
    elected = await wait_until_visible(session, accepted, lambda _, partition: partition.leader == broker)
    return sorted(elected), [*errors.values()]
