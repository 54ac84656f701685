"""Commands count the majority, the brokers' bootstrap servers and nodes with auto-join before a removal or a stop."""

import uuid

import attrs
import pytest

from quorate.controller.mixed.compared_settings import ComparedSettings, NodeReport
from quorate.metadata.protocol import cluster
from quorate.procedures.mixed_quorum import file_check
from quorate.procedures.mixed_quorum.nodes import DescribedNode, ask_voters
from tests.procedures.mixed_quorum.described_kafka import (
    LEADERS_DIRECTORY,
    DescribedKafka,
    json_beside,
    replica,
    run_beside,
)
from tests.rigs.ports import free_port

LONG_AGO_MS = 60_000


class WithBroker(DescribedKafka):
    """Voter 70 leads, voter 71 is at `other_port`, and broker 101 follows."""

    def __init__(self, **settings):
        super().__init__(**settings)
        self.with_followers()
        self.voters.append(replica(73, uuid.UUID(int=73)))
        self.other_port = free_port()
        self.listeners[71] = [("C0", self.other_port)]
        self.observers = [replica(101, uuid.UUID(int=101))]
        self.broker = DescribedKafka(node_id="101", process_roles="broker")

    def _cluster(self, request):
        if request.endpoint_type == 2:
            return super()._cluster(request)
        broker = cluster.DescribeClusterBroker(broker_id=101, host="127.0.0.1", port=self.broker.port)
        return cluster.DescribeClusterResponse(controller_id=70, brokers=(broker,))

    serves = DescribedKafka.serves | {cluster.MetadataRequest.api_key}

    def handle(self, call):
        if isinstance(call.request, cluster.MetadataRequest):
            node = cluster.MetadataResponseBroker(node_id=70, host="127.0.0.1", port=self.port)
            call.respond(cluster.MetadataResponse(controller_id=70, brokers=(node,)))
        else:
            super().handle(call)


async def remove(run, kafka, *options, node_id=70):
    return await run_beside(
        run, "quorum", "remove-controller", node_id, "--bootstrap", kafka.address, *options
    )


async def findings_of_check(run, kafka, tmp_path):
    source = kafka.saved(tmp_path / "kafka.properties")
    async with kafka.serving():
        code, document = await json_beside(
            run, "quorum", "check-controller", tmp_path / "new.toml", "--write-from", source
        )
    return code, {finding["code"]: finding["what_to_do"] for finding in document["findings"]}


@pytest.mark.parametrize(
    ("count", "advice"), [(1, "add-controller"), (2, "add-controller"), (3, "bring back voter 72")]
)
async def test_the_check_refuses_a_replacement_whose_stop_costs_the_majority(run, tmp_path, count, advice):
    kafka = DescribedKafka().with_followers(fetched_ms_ago=LONG_AGO_MS)
    del kafka.voters[count:]

    code, findings = await findings_of_check(run, kafka, tmp_path)

    assert code == 10
    assert advice in findings["no-majority"]


@pytest.mark.parametrize(("second", "expected"), [("true", (10, ["no-majority"])), ("false", (0, []))])
async def test_the_check_refuses_the_stop_of_the_last_fit_voter(run, tmp_path, monkeypatch, second, expected):
    kafka = DescribedKafka(delete_topic_enable="false", max_connections_per_ip="50").with_followers()

    async def with_followers_reports(session, report):
        voters = await ask_voters(session, report)
        for node_id, deletes in ((71, "true"), (72, second)):
            texts = kafka.file | {"delete.topic.enable": deletes, "max.connections.per.ip": "99"}
            own = NodeReport(settings=ComparedSettings.of(node_id, texts, is_kafka=False), findings=())
            voters.append(DescribedNode(node_id=node_id, address=voters[0].address, report=own))
        return voters

    monkeypatch.setattr(file_check, "ask_voters", with_followers_reports)
    code, findings = await findings_of_check(run, kafka, tmp_path)

    assert (code, list(findings)) == expected


async def test_the_check_warns_that_the_replaced_voter_would_join_again(run, tmp_path):
    kafka = DescribedKafka(controller_quorum_auto_join_enable="true").with_followers()

    code, findings = await findings_of_check(run, kafka, tmp_path)

    assert (code, list(findings)) == (0, ["auto-join"])


async def test_remove_does_not_count_a_voter_that_has_stopped_fetching(run):
    kafka = DescribedKafka().with_followers(fetched_ms_ago=LONG_AGO_MS)
    async with kafka.serving():
        ran = await remove(run, kafka)

    assert (ran.code, kafka.changes) == (1, [])
    assert "72: it does not fetch from the leader" in ran.err


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"controller_quorum_auto_join_enable": "true"}, "would join again at once"),
        ({"process_roles": "broker,controller"}, "servers of broker 70 name no remaining voter"),
    ],
)
async def test_remove_refuses_a_certain_harm_unless_it_is_forced(run, settings, reason):
    kafka = DescribedKafka(**settings).with_followers()
    async with kafka.serving():
        refused = await remove(run, kafka)
        forced = await remove(run, kafka, "--force")

    assert (refused.code, forced.code, len(kafka.changes)) == (1, 0, 1)
    assert reason in refused.err
    assert reason in forced.err


async def test_remove_warns_that_a_stopped_voter_may_join_again(run):
    kafka = DescribedKafka(controller_quorum_auto_join_enable="true").with_followers()
    async with kafka.serving():
        ran = await remove(run, kafka, node_id=72)

    assert ran.code == 0
    assert "rejoins as a voter" in ran.err


@pytest.mark.parametrize(
    ("key", "servers", "code", "is_reported"),
    [
        ("bootstrap.servers", "{removed}", 1, True),
        ("voters", "70@{removed}", 1, True),
        ("bootstrap.servers", "{removed},127.0.0.1:{unknown}", 0, True),
        ("bootstrap.servers", "{removed}, 127.0.0.1:{other}", 0, False),
        ("bootstrap.servers", "localhost:{other}", 0, False),
    ],
)
async def test_remove_looks_for_a_remaining_voter_among_a_brokers_servers(
    run, key, servers, code, is_reported
):
    kafka = WithBroker()
    del kafka.broker.file["controller.quorum.bootstrap.servers"]
    text = servers.format(removed=kafka.address, other=kafka.other_port, unknown=free_port())
    kafka.broker.file[f"controller.quorum.{key}"] = text
    async with kafka.serving(), kafka.broker.serving():
        ran = await remove(run, kafka)

    assert (ran.code, "broker 101 name no remaining voter" in ran.err) == (code, is_reported), ran.err
    assert "not checked" not in ran.err


class LoadBalancer(DescribedKafka):
    """Its first connections lead to voter 70, and the later ones to node 71 with this directory."""

    def __init__(self, directory_id):
        super().__init__()
        self._backends = iter([(70, LEADERS_DIRECTORY)] * 4)
        self._last = (71, directory_id)

    def api_versions(self, *arguments):
        node_id, directory_id = next(self._backends, self._last)
        response = super().api_versions(*arguments)
        return attrs.evolve(response, replica_id=node_id, replica_directory_id=directory_id)


@pytest.mark.parametrize(("directory", "is_reported"), [(71, False), (999, True)])
async def test_remove_asks_an_unknown_server_whether_it_leads_to_a_remaining_voter(
    run, directory, is_reported
):
    kafka, balancer = WithBroker(), LoadBalancer(uuid.UUID(int=directory))
    kafka.broker.file["controller.quorum.bootstrap.servers"] = balancer.address
    async with kafka.serving(), kafka.broker.serving(), balancer.serving():
        ran = await remove(run, kafka)

    assert (ran.code, "name no remaining voter" in ran.err) == (0, is_reported), ran.err


async def test_remove_names_a_broker_that_it_could_not_ask(run):
    kafka = WithBroker()
    async with kafka.serving():
        ran = await remove(run, kafka)

    assert ran.code == 0
    assert "node 101 were not checked" in ran.err
