"""Sets and removes replication throttles (KIP-73), and preserves those of operators and other tools.

A throttle has two halves: a rate on each broker, and lists of the replicas that it applies to on each topic. As with
kafka-reassign-partitions, all present replicas of a partition are throttled as leaders, and the new ones as followers.

- A command adds only the entries that a list lacks, and later removes only those. A list `*` stays as it is.
- A broker has one rate for all throttled replicas. A command never raises the rate of somebody else. It lowers a higher
  one, and puts it back at the end, unless it has been changed meanwhile.
- A rate that is deleted meanwhile, as by `kafka-reassign-partitions --verify`, is set again. A changed rate stays.
- List entries that are deleted meanwhile are added again. Any tool that replaces a topic's configs deletes them.
- Moves with state files in one directory are *peers*. They change throttles in turn, by the rules of `shared_rates`.
- Any other move is *foreign*, and its rate looks like an operator's. A command keeps a rate that either may need, and
  prints the command that cleans up.

After each change the command waits until it reads that change back. Otherwise it could take its own removed throttle,
which a lagging broker still shows, for somebody else's.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.configs import describe_request, node_configs_request
from quorate.admin.client.reassignments import read_reassignments
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.text.shell import quote
from quorate.admin.text.wording import first_names
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.configs.codes import AlterOperation, ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    DescribeConfigsResourceResult,
    DescribeConfigsResult,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.network.addresses import Address
from quorate.procedures.replicas.shared_rates import alter_command, claim_of, claims, needed_by_peers, sharing
from quorate.procedures.replicas.state import MoveState, OwnRate, OwnReplicas, StateFile
from quorate.procedures.replicas.view import Move

LEADER_REPLICAS: Final = "leader.replication.throttled.replicas"
FOLLOWER_REPLICAS: Final = "follower.replication.throttled.replicas"
RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")

_ALL_REPLICAS: Final = "*"
_POLL_INTERVAL_S: Final = 0.05
_LOCK_WAIT_TIMEOUTS: Final = 5
"""How many request timeouts to wait for the directory lock, whose holder sends several requests."""
_DYNAMIC: Final = (ConfigSource.DYNAMIC_BROKER, ConfigSource.DYNAMIC_DEFAULT_BROKER)

type _Lists = Mapping[tuple[str, str], set[str]]
"""The entries of each list of throttled replicas, by topic and key."""


class Throttle:
    """Sets, repairs and removes the replication throttles of one command."""

    def __init__(self, session: Session, file: StateFile) -> None:
        self._session = session
        self._file = file
        self._state = file.state
        self._lock_timeout_s = _LOCK_WAIT_TIMEOUTS * session.timeout_ms / 1000
        self.addresses: Mapping[int, Address] = {}
        """The brokers that are running. The caller keeps it up to date."""
        self._limited: set[int] = set()
        """The brokers whose rates this process has checked."""
        self._has_added_entries = False
        """Whether this process has added the entries of the current batch."""

    async def limit(self, moves: Sequence[Move], bytes_per_s: int) -> None:
        """Throttles these moves. It may be repeated, also with another rate."""
        await self._limit_rates(moves, bytes_per_s)
        async with self._file.lock_directory(self._lock_timeout_s):
            await self._add_throttled_replicas(moves)
        self._has_added_entries = True

    async def replace_rates(self, moves: Sequence[Move], bytes_per_s: int) -> None:
        """Sets the rates of the running brokers of these moves, whoever set the present ones, and records nothing."""
        for broker in self._running_brokers(moves):
            await self._set_rates(broker, dict.fromkeys(RATES, str(bytes_per_s)))

    async def repair(self, moves: Sequence[Move], bytes_per_s: int) -> None:
        """Restores what others have deleted. The lists come first, because a broker may not respond."""
        async with self._file.lock_directory(self._lock_timeout_s):
            await self._add_throttled_replicas(moves)
        await self._limit_rates(moves, bytes_per_s)

    async def _limit_rates(self, moves: Sequence[Move], bytes_per_s: int) -> None:
        """Sets the rates of the running brokers of these moves. Later calls only replace deleted rates."""
        for broker in self._running_brokers(moves):
            async with self._file.lock_directory(self._lock_timeout_s):
                await self._limit_broker(broker, bytes_per_s)
            self._limited.add(broker)

    def _running_brokers(self, moves: Sequence[Move]) -> list[int]:
        involved = {broker for move in moves for broker in (*move.before, *move.after)}
        return sorted(involved.intersection(self.addresses))

    async def release_replicas(self) -> None:
        """Removes the command's entries from the topics. A list that has no others is deleted."""
        own_entries = self._state.replicas
        had_added_entries, self._has_added_entries = self._has_added_entries, False
        if own_entries:
            async with self._file.lock_directory(self._lock_timeout_s):
                await self._remove_throttled_replicas(own_entries, had_added_entries=had_added_entries)

    async def _remove_throttled_replicas(
        self, own_entries: Sequence[OwnReplicas], *, had_added_entries: bool
    ) -> None:
        lists = await self._read_lists(entry.topic for entry in own_entries)
        if had_added_entries:
            self._warn_of_deletion(
                {added.topic for added in own_entries if _lacks(lists, added)},
                "so part of this batch may have been copied at full speed",
            )
        changes = defaultdict[str, list[IncrementalAlterableConfig]](list)
        for added in own_entries:
            listed = lists.get((added.topic, added.key))
            if listed is None or listed.isdisjoint(added.entries):
                continue
            if listed.issubset(added.entries):
                changes[added.topic].append(_change(added.key, AlterOperation.DELETE))
            else:
                changes[added.topic].append(
                    _change(added.key, AlterOperation.SUBTRACT, ",".join(added.entries))
                )
        await self._alter_topics(changes)

        async def are_gone() -> bool:
            current = await self._read_lists(changes)
            return all(
                current.get((added.topic, added.key), set()).isdisjoint(added.entries)
                for added in own_entries
            )

        await self._wait_until_visible(are_gone, "the throttled replicas")
        self._state.replicas = []
        self._file.save()

    async def release_rates(self) -> None:
        """Gives each broker the rates that it had before, or those that other moves still need.

        Raises:
            Refused: a broker that is down keeps a rate of the command. The others have lost theirs.
        """
        for broker in sorted({rate.broker for rate in self._state.rates}):
            own_rates = [rate for rate in self._state.rates if rate.broker == broker]
            async with self._file.lock_directory(self._lock_timeout_s):
                if await self._restore(broker, own_rates):
                    self._state.rates = [rate for rate in self._state.rates if rate.broker != broker]
                    self._file.save()
        if self._state.rates:
            broker_ids = ", ".join(map(str, sorted({rate.broker for rate in self._state.rates})))
            raise Refused(
                f"The throttle's rate is still set on broker {broker_ids}. The moved replicas are not throttled.",
                why="a Kafka broker changes only its own configs, and that broker is not running",
                remedy=f"start that broker and repeat the command; if it is decommissioned, delete {self._file.path}",
            )

    # ---- rates ---------------------------------------------------------------------------------------

    async def _limit_broker(self, broker: int, bytes_per_s: int) -> None:
        configs = await self._read_rates(broker)
        peers = self._file.read_peers().values()
        values: dict[str, str | None] = {}
        for key in RATES:
            config = configs.get(key)
            own_rates = claims([self._state], broker, key)
            holder = claim_of(_per_broker_value(config), [*own_rates, *claims(peers, broker, key)])
            must_join = holder is not None and not sharing(holder, [self._state])
            if broker in self._limited and not must_join:
                if not _is_missing(config, bytes_per_s, is_own=bool(own_rates)):
                    continue
                self._session.reporter.warn([f"the {key} of broker {broker} was deleted, and is set again"])
            if holder is not None:
                target_rate = bytes_per_s if holder.ceiling is None else min(bytes_per_s, holder.ceiling)
                rate = attrs.evolve(holder, values=(*holder.values, str(target_rate)))
            elif (first := self._first_claim(broker, key, config, bytes_per_s)) is not None:
                rate = first
            else:
                continue
            if rate.previous is not None and not own_rates and await self._has_foreign_move(broker):
                self._state.shared_brokers = sorted({*self._state.shared_brokers, broker})
            self._state.rates = [*(other for other in self._state.rates if other not in own_rates), rate]
            values[key] = min(rate.values[-1], needed_by_peers(rate, peers) or rate.values[-1], key=int)
            if values[key] != rate.values[-1]:
                self._session.reporter.warn(
                    [f"broker {broker} keeps its {key} of {values[key]} until another move ends"]
                )
        if values:
            self._file.save()
            await self._set_rates(broker, values)

    async def _has_foreign_move(self, broker: int) -> bool:
        """Tells whether a reassignment that no peer has started may depend on this broker's rates."""
        # A peer may start or finish a batch during the request.
        states = [self._state, *self._file.read_peers().values()]
        ongoing = await read_reassignments(self._session)
        states += self._file.read_peers().values()
        managed_partitions = {move.topic_partition for state in states for move in state.batch}
        foreign = [
            partition
            for partition in ongoing.keys() - managed_partitions
            if broker in ongoing[partition].replicas
        ]
        try:
            lists = await self._read_lists(topic for topic, _ in foreign)
        except Refused:
            return True
        return any(
            covers(lists.get((topic, key), set()), partition, broker)
            for topic, partition in foreign
            for key in (LEADER_REPLICAS, FOLLOWER_REPLICAS)
        )

    def _first_claim(
        self, broker: int, key: str, config: DescribeConfigsResourceResult | None, bytes_per_s: int
    ) -> OwnRate | None:
        """Returns the rate to set, or warns and returns None if the broker keeps the rate of somebody else."""
        target_rate = str(bytes_per_s)
        if config is None:
            return OwnRate(broker=broker, key=key, values=(target_rate,), previous=None, ceiling=None)
        if config.value is not None and int(config.value) > bytes_per_s:
            return OwnRate(
                broker=broker,
                key=key,
                values=(target_rate,),
                previous=_per_broker_value(config),
                ceiling=int(config.value),
            )
        if config.value != target_rate:
            self._session.reporter.warn(
                [f"broker {broker} keeps its {key} of {config.value or 'a hidden value'}"]
            )
        return None

    async def _restore(self, broker: int, own_rates: Sequence[OwnRate]) -> bool:
        """Gives up the claims on a broker. Returns False if that has to wait until the broker runs."""
        peers = self._file.read_peers()
        if broker in self.addresses:
            own_rates = await self._unchanged_rates(broker, own_rates, peers.values())
        needed = {rate.key: value for rate in own_rates if (value := needed_by_peers(rate, peers.values()))}
        if needed:
            names = first_names(
                [
                    name
                    for name, state in peers.items()
                    if not state.has_ended and any(sharing(rate, [state]) for rate in own_rates)
                ]
            )
            self._session.reporter.warn(
                [f"broker {broker} stays throttled until the move in {names} is completed or cancelled"]
            )
        originals = {rate.key: rate.previous for rate in own_rates if rate.key not in needed}
        values = {**needed, **await self._safe_to_restore(broker, originals)}
        if not values:
            return True
        if broker in self.addresses:
            await self._set_rates(broker, values)
            return True
        return await self._try_to_restore_stopped_broker(broker, values)

    async def _try_to_restore_stopped_broker(self, broker: int, values: Mapping[str, str | None]) -> bool:
        """Sets the rates of a stopped broker through the controller, without reading them. Returns whether that
        worked.
        """
        response = await self._session.write(configs_request(ResourceType.BROKER, str(broker), values))
        return all(result.error_code is ErrorCode.none for result in response.responses)

    async def _unchanged_rates(
        self, broker: int, own_rates: Sequence[OwnRate], peers: Collection[MoveState]
    ) -> list[OwnRate]:
        """Returns the rates that only this command and its peers have changed, and warns of the others."""
        configs = await self._read_rates(broker)
        if broker in self._limited and any(rate.key not in configs for rate in own_rates):
            self._session.reporter.warn(
                [f"another tool deleted the throttle rate of broker {broker} during the move"]
            )
        unchanged: list[OwnRate] = []
        originals: dict[str, str | None] = {}
        for rate in own_rates:
            value = _per_broker_value(configs.get(rate.key))
            if claim_of(value, [rate, *sharing(rate, peers)]):
                unchanged.append(rate)
            elif value != rate.previous:
                originals[rate.key] = rate.previous
        self._suggest_command(
            broker,
            originals,
            "was changed by somebody else, and stays. To restore the earlier rate after all moves have ended",
        )
        return unchanged

    async def _safe_to_restore(
        self, broker: int, originals: Mapping[str, str | None]
    ) -> Mapping[str, str | None]:
        """Returns the original rates that can return without unthrottling a foreign move."""
        is_shared = broker in self._state.shared_brokers
        borrowed = {key: value for key, value in originals.items() if is_shared and value is not None}
        # On a shared broker the foreign move started first, so it gets its own rates back.
        if originals and not is_shared and await self._has_foreign_move(broker):
            self._suggest_command(
                broker, originals, "stays, because another reassignment uses it. After all moves have ended"
            )
            return {}
        self._suggest_command(
            broker,
            dict.fromkeys(borrowed),
            "returns to a value that an overlapping move may have set. If that move printed a cleanup command, "
            "run it. Otherwise, if an unwanted rate remains after all moves have ended",
        )
        return originals

    def _suggest_command(self, broker: int, values: Mapping[str, str | None], situation: str) -> None:
        if values:
            address = f" --bootstrap {quote(self.addresses[broker])}" if broker in self.addresses else ""
            self._session.reporter.warn(
                [
                    f"the throttle rate of broker {broker} {situation}, run `{alter_command(broker, values)}{address}`"
                ]
            )

    async def _read_rates(self, broker: int) -> dict[str, DescribeConfigsResourceResult]:
        """Returns the rates that are set for this broker or for all. Only the broker itself describes them."""
        response = await self._session.client.call_at(
            self.addresses[broker], node_configs_request(broker, *RATES), self._session.timeout_ms
        )
        (result,) = response.results
        check_response(
            f"Could not read the throttle of broker {broker}.", result.error_code, result.error_message
        )
        return dynamic_rates(result)

    async def _set_rates(self, broker: int, values: Mapping[str, str | None]) -> None:
        response = await self._session.client.call_at(
            self.addresses[broker],
            configs_request(ResourceType.BROKER, str(broker), values),
            self._session.timeout_ms,
        )
        (result,) = response.responses
        check_response(
            f"Could not change the throttle of broker {broker}.", result.error_code, result.error_message
        )

        async def are_set() -> bool:
            rates = await self._read_rates(broker)
            return all(_per_broker_value(rates.get(key)) == value for key, value in values.items())

        await self._wait_until_visible(are_set, f"the rates of broker {broker}")

    # ---- replicas ------------------------------------------------------------------------------------

    async def _add_throttled_replicas(self, moves: Sequence[Move]) -> None:
        """Adds the replicas of these moves to their topics' throttled replica lists, and records the added entries."""
        lists = await self._read_lists(move.topic for move in moves)
        missing = [
            OwnReplicas(topic=topic, key=key, entries=tuple(sorted(entries - lists.get((topic, key), set()))))
            for (topic, key), entries in _required_lists(moves).items()
            if _ALL_REPLICAS not in lists.get((topic, key), ())
        ]
        missing = [added for added in missing if added.entries]
        if not missing:
            return
        self._state.replicas = _merged([*self._state.replicas, *missing])
        self._file.save()
        changes = defaultdict[str, list[IncrementalAlterableConfig]](list)
        for added in missing:
            changes[added.topic].append(_change(added.key, AlterOperation.APPEND, ",".join(added.entries)))
        deleted_topics = await self._alter_topics(changes)
        if self._has_added_entries:
            self._warn_of_deletion(changes.keys() - deleted_topics, "so they are set again")

        async def are_listed() -> bool:
            current = await self._read_lists(changes)
            return all(added.topic in deleted_topics or not _lacks(current, added) for added in missing)

        await self._wait_until_visible(are_listed, "the throttled replicas")

    def _warn_of_deletion(self, topics: Collection[str], consequence: str) -> None:
        if topics:
            names = first_names(sorted(topics))
            self._session.reporter.warn(
                [f"another tool removed the throttled replicas of topic {names}, {consequence}"]
            )

    async def _read_lists(self, topics: Iterable[str]) -> _Lists:
        """Returns the lists of these topics, which are empty if unset. A topic that does not exist has none."""
        keys = (LEADER_REPLICAS, FOLLOWER_REPLICAS)
        request = describe_request(ResourceType.TOPIC, sorted(set(topics)), keys)
        if not request.resources:
            return {}
        lists: dict[tuple[str, str], set[str]] = {}
        for result in (await self._session.write(request)).results:
            if result.error_code is not ErrorCode.unknown_topic_or_partition:
                what = f"Could not read the throttle of topic {result.resource_name}."
                check_response(what, result.error_code, result.error_message)
                lists.update({(result.resource_name, key): set() for key in keys})
            for config in result.configs:
                if config.config_source == ConfigSource.TOPIC:
                    lists[result.resource_name, config.name] = list_entries(config)
        return lists

    async def _alter_topics(
        self, changes: Mapping[str, Sequence[IncrementalAlterableConfig]]
    ) -> Collection[str]:
        """Applies config changes to topics, and returns the topics that no longer exist."""
        resources = tuple(
            IncrementalAlterConfigsResource(
                resource_type=ResourceType.TOPIC, resource_name=topic, configs=tuple(configs)
            )
            for topic, configs in changes.items()
        )
        if not resources:
            return ()
        deleted_topics = []
        for result in (
            await self._session.write(IncrementalAlterConfigsRequest(resources=resources))
        ).responses:
            if result.error_code is ErrorCode.unknown_topic_or_partition:
                deleted_topics.append(result.resource_name)
            else:
                what = f"Could not change the throttle of topic {result.resource_name}."
                check_response(what, result.error_code, result.error_message)
        return deleted_topics

    async def _wait_until_visible(self, is_visible: Callable[[], Awaitable[bool]], what: str) -> None:
        deadline_s = trio.current_time() + self._session.timeout_ms / 1000
        while not await is_visible():
            if trio.current_time() >= deadline_s:
                raise TimedOut(
                    f"The change of {what} was accepted, but is not visible yet. Repeat the command."
                )
            await trio.sleep(_POLL_INTERVAL_S)


def dynamic_rates(result: DescribeConfigsResult) -> dict[str, DescribeConfigsResourceResult]:
    return {config.name: config for config in result.configs if config.config_source in _DYNAMIC}


def list_entries(config: DescribeConfigsResourceResult) -> set[str]:
    return {entry.strip() for entry in (config.value or "").split(",")} - {""}


def covers(entries: Collection[str], partition: int, broker: int) -> bool:
    """Tells whether a list of throttled replicas includes this one."""
    return _ALL_REPLICAS in entries or f"{partition}:{broker}" in entries


def _required_lists(moves: Iterable[Move]) -> _Lists:
    lists = defaultdict[tuple[str, str], set[str]](set)
    for move in moves:
        lists[move.topic, LEADER_REPLICAS].update(f"{move.partition}:{broker}" for broker in move.before)
        lists[move.topic, FOLLOWER_REPLICAS].update(f"{move.partition}:{broker}" for broker in move.receivers)
    return lists


def _lacks(lists: _Lists, added: OwnReplicas) -> bool:
    """Tells whether the topic exists, and does not throttle all of these replicas."""
    listed = lists.get((added.topic, added.key))
    return listed is not None and _ALL_REPLICAS not in listed and not listed.issuperset(added.entries)


def _merged(additions: Iterable[OwnReplicas]) -> list[OwnReplicas]:
    """Returns one item for each list, because a request may name a key only once."""
    lists = defaultdict[tuple[str, str], set[str]](set)
    for added in additions:
        lists[added.topic, added.key].update(added.entries)
    return [
        OwnReplicas(topic=topic, key=key, entries=tuple(sorted(entries)))
        for (topic, key), entries in lists.items()
    ]


def _per_broker_value(config: DescribeConfigsResourceResult | None) -> str | None:
    """Returns the value that is set for this very broker, and not for all."""
    if config is None or config.config_source != ConfigSource.DYNAMIC_BROKER:
        return None
    return config.value


def _is_missing(config: DescribeConfigsResourceResult | None, bytes_per_s: int, *, is_own: bool) -> bool:
    """Tells whether the rate that limited a broker is gone. An operator may raise the command's own rate."""
    if config is None:
        return True
    if is_own and _per_broker_value(config) is not None:
        return False
    return config.value is not None and int(config.value) > bytes_per_s


def _change(key: str, operation: AlterOperation, value: str | None = None) -> IncrementalAlterableConfig:
    return IncrementalAlterableConfig(name=key, config_operation=operation, value=value)


def configs_request(
    kind: ResourceType, name: str, values: Mapping[str, str | None]
) -> IncrementalAlterConfigsRequest:
    """Returns the request that sets these configs, and deletes those whose value is None."""
    configs = tuple(
        _change(key, AlterOperation.DELETE if value is None else AlterOperation.SET, value)
        for key, value in values.items()
    )
    resource = IncrementalAlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)
    return IncrementalAlterConfigsRequest(resources=(resource,))
