"""Runs `quorum check-recovery` (shell). It reads the recovered quorum's metadata, probes the old voters, asks the
brokers for their partition offsets, and collects the problems and warnings. It changes nothing.

After an export to Kafka controllers, the check knows neither the losses that the operator confirmed nor the old voters.
Each node has 3 s to respond. `--timeout` limits the whole command, and gives each node a fifth of that time (at most
8 s with `--wait`).
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.brokers import LIST_CONTROLLERS
from quorate.admin.client.live_image import committed_image
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.session import Session, call_nodes
from quorate.admin.text.partition_files import TopicPartition
from quorate.cluster.node_client import ACCEPTED_CONNECTION, API_VERSIONS, RequestOptions, call_node
from quorate.controller.handlers import former_isr, recovery
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import is_quorum_of, quorum_name
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.offsets import EARLIEST, LATEST, offsets_request
from quorate.network.addresses import Address, parse_server
from quorate.network.connection import Failure, FailureKind
from quorate.network.sides import Side, Sides
from quorate.procedures.recovery.completion import (
    Expected,
    accepted_losses,
    expected_ends,
    missing_messages,
    remaining_risks,
    removed_messages,
    unfinished_steps,
    was_never_recovered,
)
from quorate.procedures.recovery.disks import Disks
from quorate.procedures.recovery.known_addresses import address_warnings
from quorate.procedures.recovery.member_completion import ensemble_problems
from quorate.procedures.recovery.remarks import SILENT_HOST_DELAY
from quorate.zookeeper.lineage import is_successor

_PARTITIONS_PER_REQUEST: Final = 5_000
_SILENT_HOST: Final = (
    "Its host is silent, which can stall running brokers unless that address resets connections "
    f"(docs/recovery.md#a-silent-host). {SILENT_HOST_DELAY}"
)
_SET_ASIDE_REMEDY: Final = "run `quorate storage set-aside CONFIG` on its host"


@attrs.frozen
class Verdict:
    """The result of `quorum check-recovery`."""

    problems: list[str]
    """The remaining problems. The list is empty if the recovery is finished."""
    accepted: list[str] = attrs.Factory(list)
    """What the operator has explicitly accepted."""
    warnings: list[str] = attrs.Factory(list)
    needs_election: bool = False
    """Whether partitions stay offline until the operator has compared their logs."""
    never_recovered: bool = False
    """Whether the quorum is certainly not the result of a recovery, so that waiting cannot help."""


async def evaluate_recovery(
    session: Session,
    view: QuorumView,
    *,
    voters: int | None,
    disks: Disks | None,
    ignored_voters: Collection[int] = (),
) -> Verdict:
    """Checks whether a recovery is finished, by querying the quorum, the old voters and the brokers."""
    problems = view.problems()
    if view.leader_id is None or len(view.quorums) > 1:
        return Verdict(problems)
    if view.is_ensemble:
        problems += await ensemble_problems(session, view, voters)
        return Verdict(
            problems, never_recovered=view.cluster_id is not None and not is_successor(view.cluster_id)
        )
    image = await committed_image(session)
    options = session.request_options
    old = await ask_old_voters(view, image, ignored_voters, options)
    problems += [*old.problems, *unfinished_steps(view, image, voters)]
    accepted = [*accepted_losses(image, voters), *old.accepted]
    warnings = [*old.warnings, *await address_warnings(view, image, options), *remaining_risks(image)]
    if disks is not None and not recovery.holds_kafka_brokers(image):
        missing, removed = await compare_offsets(image, disks, options)
        problems += missing
        warnings += removed
    return Verdict(
        problems,
        accepted,
        warnings,
        needs_election=bool(former_isr.held_partitions(image)),
        never_recovered=was_never_recovered(image),
    )


async def ask_old_voters(
    view: QuorumView, image: MetadataImage, ignored: Collection[int], options: RequestOptions
) -> Verdict:
    """Asks each address of the old quorum that no new voter has taken over."""
    verdict = Verdict([])
    taken_over = {voter.address for voter in view.voters}
    former = () if image.recovery_state is None else image.recovery_state.former_addresses
    addresses: dict[str, Address] = {}
    for node_id, _, address in (voter.partition("@") for voter in former):
        if int(node_id) in ignored:
            verdict.accepted.append(f"Old voter {node_id} at {address} was not asked.")
        elif address not in taken_over:
            addresses[f"Old voter {node_id} at {address}"] = parse_server(address)
    if isinstance(options.security, Sides):
        options.security.note(Side.CONTROLLERS, addresses.values())
    versions = await call_nodes({name: (server, API_VERSIONS) for name, server in addresses.items()}, options)
    for name, response in versions.items():
        if not isinstance(response, Failure):
            if await _is_of_old_quorum(view, addresses[name], response, options):
                verdict.problems.append(
                    f"{name} runs outside the new quorum, and brokers may follow it. Stop it, and {_SET_ASIDE_REMEDY}."
                )
        elif response.kind in ACCEPTED_CONNECTION:
            verdict.problems.append(
                f"{name} may be running: {response.text}. Stop it. If that is another program, add --ignore-old-voter."
            )
        else:
            silence = "" if response.kind is FailureKind.REFUSED else f" {_SILENT_HOST}"
            verdict.warnings.append(
                f"{name} does not respond. If its disk returns, {_SET_ASIDE_REMEDY} before it starts.{silence}"
            )
    return verdict


async def _is_of_old_quorum(
    view: QuorumView, address: Address, versions: ApiVersionsResponse, options: RequestOptions
) -> bool:
    """Returns whether a responding node belongs to the old quorum.

    Kafka controllers cannot join a recovered quorum. One that does not name its cluster counts as old.
    """
    cluster_id = view.cluster_id or ""
    if versions.is_from_kafka_controller:
        described = await call_node(address, LIST_CONTROLLERS, options)
        return isinstance(described, Failure) or described.cluster_id in (cluster_id, "")
    reported_name = versions.quorum_name
    return is_quorum_of(reported_name, cluster_id) and reported_name != quorum_name(
        cluster_id, view.recovery_id
    )


async def compare_offsets(
    image: MetadataImage, disks: Disks, options: RequestOptions
) -> tuple[list[str], list[str]]:
    """Returns problems for partitions that end earlier than on the disks, and warnings for those that begin later."""
    expected = expected_ends(image, disks)
    ends, unanswered = await _list_offsets_at_leaders(image, expected, LATEST, options)
    problems = [*unanswered, *missing_messages(expected, ends)]
    if unanswered:
        return problems, []
    starts, _ = await _list_offsets_at_leaders(image, expected, EARLIEST, options)
    return problems, list(removed_messages(expected, starts))


async def _list_offsets_at_leaders(
    image: MetadataImage, expected: Mapping[TopicPartition, Expected], timestamp: int, options: RequestOptions
) -> tuple[dict[TopicPartition, int | ErrorCode], list[str]]:
    """Returns the EARLIEST or LATEST offsets, and a problem for each broker that could not be asked."""
    partitions_by_leader: defaultdict[int | None, list[TopicPartition]] = defaultdict(list)
    for partition, on_disks in expected.items():
        partitions_by_leader[on_disks.leader].append(partition)
    problems: list[str] = []
    offsets: dict[TopicPartition, int | ErrorCode] = {}
    for broker_id, broker in sorted(image.cluster.brokers.items()):
        result = await _list_offsets_at_any_listener(
            broker, partitions_by_leader[broker_id], timestamp, options
        )
        if isinstance(result, str):
            problems.append(
                f"Broker {broker_id} could not be asked where its partitions end: {result}. "
                "If it needs other credentials "
                "than the controllers, add --broker-command-config."
            )
        else:
            offsets |= result
    return offsets, problems


async def _list_offsets_at_any_listener(
    broker: BrokerRegistration, partitions: Sequence[TopicPartition], timestamp: int, options: RequestOptions
) -> dict[TopicPartition, int | ErrorCode] | str:
    """Returns the offsets, or why no listener reported them. A listener may deny topics that another one allows."""
    reasons = []
    offsets: dict[TopicPartition, int | ErrorCode] = {}
    for listener in broker.listeners:
        result = await _list_offsets(Address(listener.host, listener.port), partitions, timestamp, options)
        if isinstance(result, Failure):
            reasons.append(result.text)
            continue
        offsets |= result
        partitions = [key for key, value in result.items() if value is ErrorCode.topic_authorization_failed]
        if not partitions:
            return offsets
    return offsets or "; ".join(reasons) or "it has no listener"


async def _list_offsets(
    address: Address, partitions: Sequence[TopicPartition], timestamp: int, options: RequestOptions
) -> dict[TopicPartition, int | ErrorCode] | Failure:
    offsets: dict[TopicPartition, int | ErrorCode] = dict.fromkeys(
        partitions, ErrorCode.unknown_topic_or_partition
    )
    for first in range(0, len(partitions), _PARTITIONS_PER_REQUEST):
        request = offsets_request(partitions[first : first + _PARTITIONS_PER_REQUEST], timestamp)
        response = await call_node(address, request, options)
        if isinstance(response, Failure):
            return response
        for topic in response.topics:
            for entry in topic.partitions:
                is_known = entry.error_code is ErrorCode.none
                offsets[topic.name, entry.partition_index] = entry.offset if is_known else entry.error_code
    return offsets
