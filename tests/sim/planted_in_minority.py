"""Planted bugs by which the lasting fault of one voter stops a healthy majority."""

from unittest.mock import patch

import attrs

from quorate.network.address_cache import AddressCache
from quorate.raft.core import elections, replication
from quorate.raft.core.roles import Follower
from quorate.raft.core.safeguards import handover
from quorate.sim import options
from tests.sim.planted_bugs import planted


def one_way_firewall(seed):
    return options.WorldOptions(lasting_fault="leader_cannot_dial")


def one_low_member(seed):
    calm = options.WorldOptions(propose_every_ms=None, lasting_fault="low_disk")
    return attrs.evolve(calm, zookeeper_clients=1, think_ms=500)


@planted("A leader can be confirmed only over connections that it dials.", within=2, worlds=one_way_firewall)
def confirmation_needs_dialling():
    with patch.object(replication, "_round_to_confirm", lambda role, voter: 0):
        yield


def unreachable_leader(seed):
    return options.WorldOptions(lasting_fault="leader_cannot_be_dialled")


@planted(
    "Both sides take BeginQuorumEpoch for a Fetch, so a leader that nobody can dial keeps its followers.",
    within=2,
    worlds=unreachable_leader,
)
def announcement_counts_as_fetch():
    real = elections.on_begin_quorum_epoch

    def on_request(core, token, request, now_ms):
        real(core, token, request, now_ms)
        if isinstance(core.role, Follower):
            core.role.has_fetched = True
            core.role.fetch_deadline_ms = now_ms + core.config.fetch_timeout_ms
            core.role.suspicion.suspect_at_ms = None

    real_on_response = replication.on_begin_response

    def on_response(core, voter_id, response, now_ms):
        real_on_response(core, voter_id, attrs.evolve(response, receiving=True), now_ms)

    with (
        patch.object(elections, "on_begin_quorum_epoch", on_request),
        patch.object(replication, "on_begin_response", on_response),
    ):
        yield


@planted("A leader with a low disk does not learn that others have room.", within=2, worlds=one_low_member)
def space_of_voters_is_unknown():
    with patch.object(handover, "on_begin_response", lambda core, voter_id, response: None):
        yield


def slow_resolver(seed):
    return options.WorldOptions(lasting_fault="slow_lookups")


@planted("The answer of a lookup is dropped if its connection has given up.", within=2, worlds=slow_resolver)
def late_lookup_is_dropped():
    with patch.object(AddressCache, "on_found", lambda cache, name, found: cache.on_failed(name, "too late")):
        yield
