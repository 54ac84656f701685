"""`cluster health` checks that each broker's list of controllers leads to a voter. The listed servers are sockets."""

import contextlib
import socket
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import DescribeConfigsResponse
from quorate.network.addresses import Address
from quorate.procedures.health import voter_lists
from quorate.procedures.health.findings import Survey
from quorate.procedures.health.problems import problems_of
from tests.admin.client.quorum_views import UNREACHABLE, view_of

SERVERS, VOTERS = "controller.quorum.bootstrap.servers", "controller.quorum.voters"
_LISTENING = ("v1", "v2", "v3", "second1", "second2", "balancer")


@pytest.fixture
def ports():
    """Ports by name. Those of former voters are bound, so that nobody else listens there."""
    with contextlib.ExitStack() as sockets:
        by_name = {name: sockets.enter_context(socket.socket()) for name in (*_LISTENING, "old1", "old2")}
        for name, bound in by_name.items():
            bound.bind(("127.0.0.1", 0))
            if name in _LISTENING:
                bound.listen()
        yield {name: bound.getsockname()[1] for name, bound in by_name.items()}


@pytest.fixture
def checked(ports, monkeypatch):
    """Returns the survey of brokers 101, 102, … with these configs. None stands for a denied request."""
    addresses = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    addresses |= {f"alias{id}": f"localhost:{ports[f'v{id}']}" for id in (1, 2)}

    async def describe_quorum(*_):
        nodes = [
            SimpleNamespace(
                node_id=id, listeners=[SimpleNamespace(host="127.0.0.1", port=ports[f"second{id}"])]
            )
            for id in (1, 2)
        ]
        voters = [SimpleNamespace(replica_id=id) for id in (1, 2, 3)]
        return SimpleNamespace(nodes=nodes), SimpleNamespace(current_voters=voters)

    monkeypatch.setattr(voter_lists, "describe_quorum", describe_quorum)

    def response(configs):
        values = [
            SimpleNamespace(name=key, value=text.format(**addresses)) for key, text in (configs or {}).items()
        ]
        code = ErrorCode.cluster_authorization_failed if configs is None else ErrorCode.none
        return DescribeConfigsResponse(results=(SimpleNamespace(error_code=code, configs=values),))

    async def check(*configs, kinds="QQQ", is_fenced=False, first_id=101, **changes):
        by_id = dict(enumerate(configs, start=first_id))

        async def call_each(nodes, _):
            return {id: response(by_id[id]) for id in nodes}

        voters = {f"v{id}": {"address": addresses[f"v{id}"]} | changes.get(f"v{id}", {}) for id in (1, 2, 3)}
        survey, session = Survey(), SimpleNamespace(call_each=call_each, timeout_ms=1, probe_ms=1)
        probes = dict.fromkeys(by_id, BrokerProbe(is_fenced, NodeState.RESPONDS, Address("broker", 1)))
        await voter_lists.check_voter_lists(session, survey, view_of(kinds, **voters), probes)
        return survey

    return check


def verdicts(survey):
    phrases = {"no voter: nothing listens": "fails", "only one of the": "one", "cannot try": "untried"}
    phrases["could not be read"] = "unread"
    texts = [*(problem.text for problem in problems_of(survey)), *survey.warnings]
    assert all(("nothing listens" in text) == (text not in survey.warnings) for text in texts)
    return [next(name for phrase, name in phrases.items() if phrase in text) for text in texts]


@pytest.mark.parametrize(
    ("configs", "expected"),
    [
        ({SERVERS: "{v1},{v2},{v3}"}, []),
        ({SERVERS: "{v1}, {v2},{old1}"}, []),
        ({SERVERS: "{balancer}"}, []),
        ({SERVERS: "{old1},{balancer}"}, []),
        ({SERVERS: "{v1},{alias2}"}, []),
        ({SERVERS: "{second1},{second2}"}, []),
        ({SERVERS: "{v1},{v2}", VOTERS: "1@{old1}"}, []),
        ({SERVERS: "{old1},{old2}"}, ["fails"]),
        ({SERVERS: "CONTROLLER://{old1}"}, ["fails"]),
        ({SERVERS: "", VOTERS: "1@{old1},2@{old2}"}, ["fails"]),
        ({SERVERS: "{v1}"}, ["one"]),
        ({SERVERS: "{v1},{old1},{old2}"}, ["one"]),
        ({SERVERS: "{v1},{alias1},{second1}"}, ["one"]),
        ({SERVERS: "no port"}, ["unread"]),
        (None, ["unread"]),
    ],
)
async def test_a_list_fails_only_if_every_server_refuses(checked, monkeypatch, configs, expected):
    monkeypatch.setattr(voter_lists, "_CONNECT_S", 60)

    assert verdicts(await checked(configs)) == expected


async def test_a_finding_names_the_brokers_their_config_and_its_servers(checked, ports):
    stale = {SERVERS: "{old1}"}

    (problem,) = problems_of(await checked(stale, {SERVERS: "{v1},{v2}"}, stale, is_fenced=True))

    assert problem.text.startswith(f"The list in {SERVERS} of brokers 101, 103 leads to no voter")
    assert f"127.0.0.1:{ports['old1']}" in problem.text


async def test_one_listed_voter_is_enough_for_a_single_voter_and_in_combined_mode(checked):
    assert verdicts(await checked({SERVERS: "{v1}"}, kinds="Q")) == []
    assert verdicts(await checked({SERVERS: "{v1}"}, kinds="KKK", first_id=1)) == []


async def test_a_host_that_does_not_reach_all_voters_only_warns(checked):
    assert verdicts(await checked({SERVERS: "{old1}"}, v3=UNREACHABLE)) == ["untried"]
    assert verdicts(await checked({SERVERS: "{v1},{v3}"}, v3=UNREACHABLE)) == []


@pytest.fixture
def attempts(monkeypatch):
    """Replaces the network. A host named `silent-…` never responds, and all others refuse."""
    tried = []

    async def connect(server):
        tried.append(server)
        if server.host.startswith("silent-"):
            await trio.sleep_forever()
        return voter_lists.Outcome.REFUSES

    async def resolve(server):
        return {server}

    monkeypatch.setattr(voter_lists, "_connect", connect)
    monkeypatch.setattr(voter_lists, "_resolve", resolve)
    return tried


async def test_a_server_that_times_out_only_warns(checked, attempts, autojump_clock):
    assert verdicts(await checked({SERVERS: "silent-1:1,gone:1"})) == ["untried"]


async def test_the_loopback_address_of_another_host_is_not_tried(attempts, monkeypatch):
    async def no_listeners(_):
        return {}

    monkeypatch.setattr(voter_lists, "_all_listeners", no_listeners)
    listed = voter_lists.ControllerList(SERVERS, frozenset({Address("localhost", 1), Address("gone", 1)}))
    remote = view_of("QQQ")
    local = attrs.evolve(remote, replicas=(attrs.evolve(remote.voters[0], address="127.0.0.1:2"),))

    assert Address("localhost", 1) not in await voter_lists._examine_servers(None, remote, [listed])
    assert Address("localhost", 1) in await voter_lists._examine_servers(None, local, [listed])


async def test_a_thousand_different_lists_take_one_timeout_and_a_few_lines(checked, attempts, autojump_clock):
    survey = await checked(*({SERVERS: f"{'silent-' * (id % 2)}h{id}:1"} for id in range(1_000)))

    assert (len(attempts), trio.current_time()) == (100, 3)
    assert verdicts(survey) == ["fails"] * 3 + ["untried"] * 3
    assert survey.warnings[-1].endswith("and 940 more.")  # those beyond the limit do not pass


async def test_lists_that_name_the_voters_cost_no_connection(checked, attempts):
    assert (verdicts(await checked(*[{SERVERS: "{v1},{v2},{old1}"}] * 1_000)), attempts) == ([], [])
