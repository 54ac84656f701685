"""The manual's procedures for a mixed quorum, for any voter, as building blocks of tests with faults.

The commands of a take-over and a hand-back come from the trial's page. test_trial.py runs that page as a whole.
"""

import shlex
from collections.abc import Mapping
from typing import Final

from quorate.metadata.ids import uuid_to_text
from tests.deploy.terminal import steps_of
from tests.e2e.mixed.cluster import STANDBY_ID, MixedCluster
from tests.rigs.cluster import JOINING
from tests.rigs.commands import Ran
from tests.rigs.nodes import WITHIN_S, Kind, Node

_TIMEOUT: Final = ("--timeout", f"{WITHIN_S:g}")


def reach(cluster: MixedCluster) -> tuple[str, ...]:
    """Returns the options with which Quorate's commands reach the controllers."""
    return "--bootstrap", cluster.bootstrap_controllers, *cluster.login_options, *_TIMEOUT


def _in_trial(command: str, names: Mapping[str, object]) -> list[list[str]]:
    """Returns the arguments of each use of a command in the trial, with these names replaced."""
    steps = steps_of("mixed-quorum.md", "Try Quorate on one controller")
    lines = [step.replace(names).command for step in steps if step.command.startswith(f"quorate {command} ")]
    return [shlex.split(line.replace("\\\n", ""))[1:] for line in lines]


async def attach_standby(cluster: MixedCluster) -> Node:
    standby = cluster.new_node(Kind.QUORATE, cluster.new_place(STANDBY_ID))
    await cluster.launch(standby, JOINING)
    await cluster.quorate("quorum", "check-controller", str(standby.files.config), *_TIMEOUT)
    return standby


async def make_dynamic(cluster: MixedCluster) -> None:
    """Upgrades a static quorum, and changes the files of Kafka's nodes without a restart."""
    broker = cluster.brokers[0].place.advertised
    await cluster.tool(
        "kafka-features", "--bootstrap-server", broker, "upgrade", "--feature", "kraft.version=1"
    )
    cluster.is_static = False
    for node in cluster.nodes.values():
        cluster.configure(node)


async def configured_from(cluster: MixedCluster, old: Node) -> Node:
    """Returns a controller of Quorate whose file `check-controller` has written from Kafka's, and has checked."""
    new = cluster.new_node(Kind.QUORATE, old.place)
    new.files.config.unlink()
    source = ("--write-from", str(old.files.config), "--metadata-log-dir", str(new.files.data))
    kafkas = [f"--kafka-config={voter.files.config}" for voter in cluster.of_kind(Kind.KAFKA)]
    await cluster.quorate("quorum", "check-controller", str(new.files.config), *source, *kafkas, *_TIMEOUT)
    return new


async def replace(cluster: MixedCluster, old: Node, new: Node | None = None) -> Node:
    """Replaces one of Kafka's voters by a controller of Quorate, and returns that."""
    new = new or cluster.new_node(Kind.QUORATE, old.place)
    await old.stop()
    await cluster.launch(new, JOINING)
    await cluster.quorate("quorum", "replace-controller", str(new.id), *reach(cluster))
    await _check_votes(cluster, new)
    return new


async def roll_back(cluster: MixedCluster, old: Node) -> Node:
    """Replaces one of Quorate's voters by a controller of Kafka, with Kafka's tools alone, and returns that."""
    new = cluster.new_node(Kind.KAFKA, old.place)
    await old.stop()
    await cluster.launch(new, JOINING)
    await cluster.until(lambda: _has_caught_up(cluster, new), f"{new} is an observer without lag")
    other = next(voter for voter in cluster.voters if voter is not new)
    tool = ("kafka-metadata-quorum", "--bootstrap-controller", other.place.advertised)
    table = await cluster.tool(*tool, *cluster.login_options, "describe", "--replication")
    rows = [line.split() for line in table.splitlines()]
    (directory_id,) = [row[1] for row in rows if row[:1] == [str(old.id)] and row[-1] == "Follower"]
    assert directory_id == old.directory_id
    voter = ("--controller-id", str(old.id), f"--controller-directory-id={directory_id}")
    await cluster.tool(*tool, *cluster.login_options, "remove-controller", *voter)
    with_login = new.files.home / "with-login.properties"
    with_login.write_text(new.files.config.read_text() + cluster.client_config.read_text())
    await cluster.tool(*tool, "--command-config", str(with_login), "add-controller")
    await _check_votes(cluster, new)
    return new


async def swap(cluster: MixedCluster, old: Node, *, crashes: bool = False) -> Node:
    """Takes over a Kafka voter, or hands a Quorate voter back, and returns the started successor.

    A node that has had this place before returns, with its retired directory.
    """
    former = [node for node in cluster.all_nodes if node.id == old.id and node.kind is not old.kind]
    new = former[-1] if former else await configured_from(cluster, old)
    kafka, ours = (old, new) if old.kind is Kind.KAFKA else (new, old)
    names = {
        "/data/kafka-quorate-3": ours.files.data,
        "/data/kafka": kafka.files.data,
        "quorate.properties": ours.files.config,
        # The other voters may run Quorate by now.
        "--kafka-config controller-1.properties": "",
        "--kafka-config controller-2.properties": "",
    }
    *dry_runs, command = _in_trial("storage take-over" if old is kafka else "storage hand-back", names)
    for dry_run in dry_runs:
        await cluster.quorate(*dry_run)
    await (old.crash() if crashes else old.stop())
    await cluster.quorate(*command)
    cluster.nodes[new.id] = new
    await new.start()
    return new


async def wait_until_healthy(cluster: MixedCluster) -> None:
    await cluster.quorate("quorum", "watch", "--until-healthy", *reach(cluster))


async def move_leader(cluster: MixedCluster, target: Node) -> Ran:
    """Makes one attempt, which may fail."""
    return await cluster.try_quorate("quorum", "move-leader", target.id, *reach(cluster))


async def _has_caught_up(cluster: MixedCluster, node: Node) -> bool:
    committed = (await cluster.report()).high_watermark
    return any(
        uuid_to_text(observer.replica_directory_id) == node.directory_id
        and observer.log_end_offset >= committed
        for observer in (await cluster.report()).observers
    )


async def _check_votes(cluster: MixedCluster, node: Node) -> None:
    voters = (await cluster.report()).current_voters
    directories = {voter.replica_id: uuid_to_text(voter.replica_directory_id) for voter in voters}
    assert directories == {voter.id: voter.directory_id for voter in cluster.voters}, f"{node} has no vote"
