"""Words the costs of guardrails that are about to be set, and finds the configs that they lack to work."""

import contextlib
import math
from collections.abc import Sequence
from typing import Final

from quorate.admin.client.config_impact import broker_addresses
from quorate.admin.client.guardrails import REQUEST_ERRORS, described, leader_address, node_configs_request
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.wording import first_names, plural
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.image.guardrails import Guardrails, Kind
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResource

_MIN_ISR: Final = "min.insync.replicas"
_SET_DEFAULT: Final = "`quorate configs alter --broker-defaults --add-config min.insync.replicas={}`"
_WITH_FAILOVER: Final = 1.25
"""A new active controller delays a shutdown by a further quarter of the limit."""


async def setting_warnings(session: Session, new: Guardrails, topics: Sequence[str]) -> list[str]:
    """Returns the warnings for these new guardrails. `topics` has all topics of the cluster."""
    warnings = []
    replaces_leaders = new.subjects(Kind.REPLACE_LEADER_TOPIC) or new.subjects(Kind.REPLACE_LEADER_PREFIX)
    if replaces_leaders:
        warnings.append(
            "replacing an unreachable leader truncates the acks=1 and acks=0 writes that it accepted while its "
            "followers could not fetch, for replica.lag.time.max.ms or longer. Writes with acks=all are kept"
        )
    if new.shutdown_delay_ms is not None:
        warnings.append(
            f"a broker's shutdown may take {math.ceil(new.shutdown_delay_ms * _WITH_FAILOVER / 1000)} s longer, "
            "with a controller failover. Add that to the supervisor's timeout (TimeoutStopSec, "
            "terminationGracePeriodSeconds), or it kills the broker and turns a clean stop into a crash"
        )
    if replaces_leaders or new.shutdown_delay_ms or new.limit(Kind.MIN_INSYNC_REPLICAS):
        with contextlib.suppress(*REQUEST_ERRORS):
            return warnings + await _min_isr_warnings(session, new, topics)
        warnings.append(f"could not compare the brokers' {_MIN_ISR} with the controller's")
    return warnings


def limit_warnings(new: Guardrails, *, partitions: int, brokers: int) -> list[str]:
    """Returns a warning for each limit that no new topic can satisfy. An unknown count is 0."""
    cap, floor = new.limit(Kind.MAX_PARTITIONS), new.limit(Kind.MIN_REPLICATION_FACTOR)
    counts = {}
    if cap is not None and partitions >= cap:
        counts[Kind.MAX_PARTITIONS] = plural(partitions, "partition")
    if floor is not None and 0 < brokers < floor:
        counts[Kind.MIN_REPLICATION_FACTOR] = plural(brokers, "broker")
    return [f"the cluster has {count}, so {kind} refuses every new topic" for kind, count in counts.items()]


async def _min_isr_warnings(session: Session, new: Guardrails, topics: Sequence[str]) -> list[str]:
    """Compares each broker's min.insync.replicas with the controller's, which cannot see a broker's own file."""
    brokers = {int(id): address for id, address in (await broker_addresses(session)).items()}
    leader = await leader_address(session)
    responses = await session.call_each(brokers | leader, lambda id: node_configs_request(id, _MIN_ISR))
    values = {id: value for id, response in responses.items() if (value := _min_isr(response))}
    cluster_wide = _min_isr(await session.write(node_configs_request("", _MIN_ISR)))
    seen = next((values[id] for id in leader if id in values), cluster_wide or 1)
    floor = new.limit(Kind.MIN_INSYNC_REPLICAS) or 1
    command = _SET_DEFAULT.format(max(floor, seen, *values.values()))
    warnings = []
    if differing := [
        f"{values[id]} on broker {id}" for id in sorted(brokers) if values.get(id, seen) != seen
    ]:
        remedy = "Delete those brokers' own dynamic values" if cluster_wide else f"Run {command}"
        warnings.append(f"{_MIN_ISR} is {first_names(differing)}, but the controller sees {seen}. {remedy}")
    elif seen < floor:
        outcome = "are refused" if cluster_wide else "stay below the floor"
        warnings.append(
            f"the default {_MIN_ISR} is {seen}, so new topics without their own {outcome}. Run {command}"
        )
    if not brokers or brokers.keys() - values.keys():
        warnings.append(f"not every broker has described its {_MIN_ISR}; the controller sees {seen}")
    if lax := await _topics_below_two(session, [*filter(new.leader_replacement, topics)], seen):
        warnings.append(
            f"no leader of {first_names(lax)} is replaced until the controller sees a {_MIN_ISR} above 1"
        )
    return warnings


async def _topics_below_two(session: Session, topics: Sequence[str], default: int) -> list[str]:
    values = dict.fromkeys(topics, default)
    for part in in_parts(topics):
        resources = tuple(
            DescribeConfigsResource(
                resource_type=ResourceType.TOPIC, resource_name=name, configuration_keys=(_MIN_ISR,)
            )
            for name in part
        )
        for result in (await session.write(DescribeConfigsRequest(resources=resources))).results:
            for config in result.configs:
                if config.config_source == ConfigSource.TOPIC and (config.value or "").isdecimal():
                    values[result.resource_name] = int(config.value)
    return [topic for topic in topics if values[topic] < 2]


def _min_isr(response: object) -> int | None:
    text = (described(response) or {}).get(_MIN_ISR) or ""
    return int(text) if text.isdecimal() else None
