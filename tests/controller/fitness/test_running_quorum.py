"""Three voters and a broker with a login of its own, in this process. One voter gets a wrong line, and may lead."""

import contextlib
import json
import random
import shutil
from functools import partial
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.admin.client.quorum_view import quorum_view
from quorate.admin.client.session import open_session
from quorate.cluster.node_client import RequestOptions, call_node
from quorate.controller import main, server
from quorate.controller.fitness.watch import FitnessWatch
from quorate.controller.mixed.compared_settings import NodeReport, settings_request
from quorate.local.in_process import NodeTask
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from quorate.metadata.protocol.table import encode_request
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import parse_server
from quorate.network.background import background_tasks
from quorate.network.failures import Failure
from quorate.network.ports import HeldPorts
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.jaas import LoginEntry
from quorate.network.security.settings import ClientSettings, SaslClientSettings
from quorate.raft.core.events import Fitness
from quorate.raft.core.messages import BeginQuorumEpochRequest, VoteRequest
from quorate.raft.messages_codec import request_to_wire
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.conditions import Condition, ConditionKind, conditions_of
from quorate.server.observations import NODE_REPORT
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.rigs.cluster import new_id
from tests.rigs.commands import call_main, quorate_async
from tests.rigs.waiting import until

pytestmark = pytest.mark.slow

VOTERS = (1, 2, 3)
BROKER = 7
LOGINS = "listener.name.brokers.plain.sasl.jaas.config"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
soon = partial(until, within_s=90, every_s=0.02)


class Quorum:
    """`watches` has the present process of each voter, through which a test sees its node and its image."""

    def __init__(self, directory, nursery, ports):
        self._directory = directory
        self._nursery = nursery
        self.new_address = lambda: f"127.0.0.1:{ports.reserve(random.Random())}"
        self.first = {id: self.new_address() for id in (*VOTERS, BROKER)}
        self.second = {id: self.new_address() for id in VOTERS}
        self.tasks = {}
        self.watches = {}
        self.activations = []
        self.fenced_states = []

    def on_start(self, config, machine, node, mixed):
        def note():
            if machine.active.sessions is not None:
                self.activations.append(node.id)
                broker = machine.image.cluster.broker(BROKER)
                self.fenced_states.append(broker is None or broker.fenced)

        machine.follow(note)
        watch = FitnessWatch(config, machine, node, mixed)
        self.watches[node.id] = SimpleNamespace(
            node=node, machine=machine, findings=watch.findings, mixed=mixed
        )
        return watch

    def write(self, id, changes):
        keys = {
            "node.id": id,
            "metadata.log.dir": self._directory / str(id),
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,BROKERS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "quorate.free.space.floor.bytes": 0,
        }
        if id == BROKER:
            keys |= {
                "process.roles": "broker",
                "listeners": f"PLAINTEXT://{self.first[id]}",
                "controller.listener.names": "BROKERS",
                "controller.quorum.bootstrap.servers": ",".join(self.second.values()),
                "sasl.mechanism.controller.protocol": "PLAIN",
                "broker.heartbeat.interval.ms": 300,
                LOGINS: f'{PLAIN} username="broker" password="right";',
            }
        else:
            keys |= {
                "process.roles": "controller",
                "listeners": f"CONTROLLER://{self.first[id]},BROKERS://{self.second[id]}",
                "controller.listener.names": "CONTROLLER,BROKERS",
                "controller.quorum.bootstrap.servers": ",".join(self.first[one] for one in VOTERS),
                "authorizer.class.name": STANDARD_AUTHORIZER,
                "super.users": "User:ANONYMOUS;User:broker",
                "sasl.enabled.mechanisms": "PLAIN",
                "broker.session.timeout.ms": 6000,
                LOGINS: f'{PLAIN} user_broker="right";',
            }
        path = self._directory / f"{id}.properties"
        path.write_text(
            "".join(f"{key}={text}\n" for key, text in (keys | changes).items() if text is not None)
        )
        return path

    async def restart(self, id, changes):
        if id in self.tasks:
            await self.tasks[id].stop(30)
        self.watches.pop(id, None)
        role = "broker" if id == BROKER else "controller"
        files = SimpleNamespace(name=f"{role}-{id}", role=role, config=self.write(id, changes))
        task = self.tasks[id] = NodeTask(files, self._nursery, nodes=4)
        await task.start()
        if id != BROKER:
            await soon(lambda: id in self.watches or not task.running)
            assert task.running, task.last_output()

    def active(self):
        running = [one.node for id, one in self.watches.items() if self.tasks[id].running]
        return next((node for node in running if node.active_epoch is not None), None)

    async def depose(self):
        node = await soon(self.active)
        await soon(lambda: len(node.fit_followers()) > 0 or not node.leads)
        epoch = node.leader.epoch
        node.resign(epoch, "the test wants it")
        await soon(lambda: self.active() and self.active().leader.epoch > epoch)

    async def until_fitness(self, *expected):
        def found():
            return tuple(self.watches[id].node.fitness for id in VOTERS)

        await soon(lambda: found() == expected, lambda: str(found()))

    async def command(self, *arguments, timeout_s=90):
        bootstrap = ",".join(self.first[id] for id in VOTERS)
        return await quorate_async(*arguments, "--bootstrap", bootstrap, "--timeout", str(timeout_s))

    def hears_broker(self):
        sessions = [watch.machine.active.sessions for watch in self.watches.values()]
        return any(active.has_any_broker_contact() for active in sessions if active is not None)

    def said_by(self, id):
        return " ".join(finding.text for finding in self.watches[id].findings())

    def entry(self, id):
        return [str(endpoint) for endpoint in self.watches[2].node.voters.last.voters[id].endpoints]


@contextlib.asynccontextmanager
async def running(directory, monkeypatch, *, with_broker=False):
    with HeldPorts() as ports:
        async with background_tasks() as nursery:
            quorum = Quorum(directory, nursery, ports)
            monkeypatch.setattr(main, "FitnessWatch", quorum.on_start)
            cluster_id = new_id()
            voters = ",".join(f"{id}@{quorum.first[id]}:{new_id()}" for id in VOTERS)
            for id in (*VOTERS, BROKER):
                how = ["--no-initial-controllers"] if id == BROKER else ["--initial-controllers", voters]
                ran = call_main("storage", "format", quorum.write(id, {}), "--cluster-id", cluster_id, *how)
                assert ran.code == 0, ran.transcript
            for id in VOTERS:
                await quorum.restart(id, {})
            await soon(lambda: all(len(quorum.entry(id)) == 2 for id in VOTERS))
            if with_broker:
                await quorum.restart(BROKER, {})
                await soon(lambda: False in quorum.fenced_states, quorum.tasks[BROKER].last_output)
                quorum.fenced_states.clear()
            yield quorum


FIT, YIELDING = Fitness.FIT, Fitness.YIELDING


async def test_a_voter_without_an_authorizer_or_a_listener_is_never_active_unless_overridden(
    tmp_path, monkeypatch
):
    async with running(tmp_path, monkeypatch) as quorum:
        entry = quorum.entry(1)
        one_listener = {
            "listeners": f"CONTROLLER://{quorum.first[1]}",
            "controller.listener.names": "CONTROLLER",
        }
        for mistake in ({"authorizer.class.name": None}, one_listener):
            await quorum.restart(1, mistake)
            quorum.activations.clear()
            await quorum.until_fitness(YIELDING, FIT, FIT)
            for _ in range(3):
                await quorum.depose()

            assert 1 not in quorum.activations
            assert "Controller 1 has configuration drift, and declines the leadership" in quorum.said_by(1)

        await quorum.restart(1, one_listener | {"quorate.lead.when.unfit": "true"})
        with trio.fail_after(90):
            while 1 not in quorum.activations:
                await quorum.depose()
        assert "may lead because quorate.lead.when.unfit is set" in quorum.said_by(1)
        assert quorum.entry(1) == entry


async def test_a_rolling_restart_changes_a_setting_and_always_leaves_an_active_controller(
    tmp_path, monkeypatch
):
    change = {"super.users": "User:ANONYMOUS;User:broker;User:new"}
    async with running(tmp_path, monkeypatch) as quorum:
        for id in VOTERS:
            await quorum.tasks[id].stop(30)
            await soon(quorum.active)
            await quorum.restart(id, change)
            await quorum.until_fitness(YIELDING if id == 1 else FIT, FIT, YIELDING if id == 2 else FIT)

        await soon(lambda: not any(map(quorum.said_by, VOTERS)))


async def test_a_leader_with_a_wrong_password_hands_over_and_no_broker_is_fenced(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch, with_broker=True) as quorum:
        await quorum.restart(1, {LOGINS: f'{PLAIN} user_broker="wrong";'})
        await quorum.until_fitness(FIT, FIT, FIT)
        with trio.fail_after(90):
            while (await soon(quorum.active)).id != 1:
                await quorum.depose()

        await soon(lambda: "gives up the leadership" in quorum.said_by(1) or any(quorum.fenced_states))
        await soon(quorum.hears_broker)
        assert not any(quorum.fenced_states)
        await quorum.until_fitness(YIELDING, FIT, FIT)


async def test_a_lockout_fails_the_checks_until_the_voter_restarts(tmp_path, monkeypatch):
    async def view_at(id):
        async with open_session([parse_server(quorum.first[id])], reporter=CollectedWarnings()) as session:
            return await quorum_view(session)

    async with running(tmp_path, monkeypatch, with_broker=True) as quorum:
        for id in (1, 2):
            await quorum.restart(id, {"super.users": "User:ANONYMOUS;User:brokers"})
        await soon(lambda: all("up the leadership" in quorum.said_by(id) for id in (1, 2)))
        await soon(quorum.hears_broker)
        await soon(lambda: quorum.said_by(3).count("up the leadership") == 2)  # for the brokers' clients

        relayed = await view_at(BROKER)
        assert relayed.locking_out == {1, 2}
        assert relayed.remarks_on(ConditionKind.LOCKS_OUT) == {*relayed.remarks}
        watch = await quorum.command("quorum", "watch", "--until-healthy", "--count", "1")
        health = await quorum.command("cluster", "health", "--json")
        (problem,) = json.loads(health.out)["problems"]
        assert (watch.code, health.code) == (10, 10)
        for id, text in enumerate(sorted([problem["text"], *problem["details"]]), 1):
            assert f"restart controller {id}, which ends this report. super.users differs" in text
            assert text.endswith("Its super.users lacks User:broker.")
        assert "User:" not in quorum.watches[1].mixed.observed(shows_super_users=False)[NODE_REPORT.key]
        with monkeypatch.context() as patch:
            patch.setattr(server, "may_see_super_users", lambda permits: False)
            assert ["User:" in text for text in (await view_at(3)).problems()] == [False, False]

        for id in (1, 2):
            await quorum.restart(id, {})
        assert (await quorum.command("quorum", "watch", "--until-healthy")).code == 0
        assert not (await view_at(3)).locking_out


async def test_no_command_relies_on_a_voter_that_accepts_no_connections(tmp_path, monkeypatch):
    async def status():
        return json.loads((await quorum.command("quorum", "status", "--json", timeout_s=20)).out)

    async with running(tmp_path, monkeypatch) as quorum:
        leader = (await soon(quorum.active)).id
        good, broken = (id for id in VOTERS if id != leader)
        listeners = f"CONTROLLER://{quorum.new_address()},BROKERS://{quorum.second[broken]}"
        advertised = f"CONTROLLER://{quorum.first[broken]},BROKERS://{quorum.second[broken]}"
        await quorum.restart(broken, {"listeners": listeners, "advertised.listeners": advertised})
        with trio.fail_after(90):
            while not (document := await status())["nodes"][broken - 1]["not_asked"]:
                await trio.lowlevel.checkpoint()

        assert f"voter {broken} is unreachable from this host" in " ".join(document["problems"])
        for command in (("move-leader", str(broken)), ("remove-controller", str(good))):
            refused = await quorum.command("quorum", *command, "--dry-run")
            assert "is unreachable from this host" in " ".join(refused.checked(1).err.split())


async def test_the_last_voter_that_enforces_the_acls_may_not_stop(tmp_path, monkeypatch):
    async def ask(id, *options):
        return await quorum.command("cluster", "ok-to-stop", "--controller", str(id), *options, timeout_s=10)

    async def conditions_at_broker():
        response = await call_node(
            parse_server(quorum.first[BROKER]), DESCRIBE_QUORUM, RequestOptions(timeout_ms=60_000)
        )
        return set() if isinstance(response, Failure) else conditions_of(response)

    async def is_reported():
        return await conditions_at_broker() == {
            Condition(ConditionKind.REFUSES_TO_LEAD, 1),
            Condition(ConditionKind.REFUSES_TO_LEAD, 2),
            Condition(ConditionKind.FIT_TO_LEAD, 3),
        }

    findings = FitnessWatch.findings
    monkeypatch.setattr(
        FitnessWatch,
        "findings",
        lambda watch: (attrs.evolve(finding, text="Reworded.") for finding in findings(watch)),
    )
    async with running(tmp_path, monkeypatch, with_broker=True) as quorum:
        acl = ("--allow-principal", "User:app", "--operation", "Read", "--topic", "orders")
        (await quorum.command("acls", "add", *acl)).checked()
        for id in (1, 2):
            await quorum.restart(id, {"authorizer.class.name": None})
        await quorum.until_fitness(Fitness.UNFIT, Fitness.UNFIT, FIT)
        await soon(is_reported)

        (await ask(1, "--wait")).checked()
        assert "only voters 1, 2 would be left" in (await ask(3, "--wait")).checked(10).transcript

        for id in (1, 3):
            await quorum.tasks[id].stop(30)
        (await ask(3, "--wait")).checked()
        (await ask(2)).checked(1)


async def test_all_voters_warn_of_one_without_the_audit_log(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        for id in (1, 2):
            await quorum.restart(id, {"quorate.audit.log.file": tmp_path / f"audit-{id}.log"})
        await soon(
            lambda: all(quorum.said_by(id).startswith("Controller 3 has no audit log") for id in VOTERS)
        )
        assert (await quorum.command("quorum", "watch", "--until-healthy")).code == 0

        check = await quorum.command("quorum", "check-controller", tmp_path / "3.properties")
        assert "Warning: Controller 3 has no audit log" in check.out

        await quorum.restart(3, {"quorate.audit.log.file": tmp_path / "audit-3.log"})
        await soon(lambda: not any(map(quorum.said_by, VOTERS)))


async def test_a_broker_that_dies_with_the_leader_is_fenced_without_a_hand_over(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch, with_broker=True) as quorum:
        quorum.tasks[BROKER].kill()
        await quorum.depose()
        await soon(lambda: any(quorum.fenced_states))

        assert [quorum.said_by(id) for id in VOTERS] == ["", "", ""]


async def test_a_further_listener_keeps_its_working_address_and_can_move(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        entry = quorum.entry(1)
        elsewhere = f"CONTROLLER://{quorum.first[1]},BROKERS://{quorum.new_address()}"
        await quorum.restart(1, {"advertised.listeners": elsewhere})
        quorum.activations.clear()
        with trio.fail_after(90):
            while 1 not in quorum.activations:
                await quorum.depose()
        await quorum.depose()
        assert quorum.entry(1) == entry
        assert f"keeps {entry[1]}" in quorum.said_by(1)
        registered = quorum.watches[1].machine.image.cluster.controllers[1].listener("BROKERS")
        assert f"{registered.host}:{registered.port}" == quorum.second[1]

        await quorum.restart(1, {"listeners": elsewhere})
        await soon(lambda: quorum.entry(1) == elsewhere.split(","))


async def test_one_right_and_one_wrong_voter_serve_although_only_one_remembers_the_third(
    tmp_path, monkeypatch
):
    async with running(tmp_path, monkeypatch) as quorum:
        await quorum.restart(1, {"super.users": "User:ANONYMOUS", "delete.topic.enable": "false"})
        await soon(lambda: "controllers 2, 3" in quorum.said_by(1))
        await quorum.tasks[3].stop(30)
        await quorum.restart(2, {})

        await soon(quorum.active)


async def test_drifted_voters_serve_without_the_most_restrictive_one_and_hand_back(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        await quorum.restart(1, {"super.users": "User:ANONYMOUS;User:broker;User:ops"})
        await quorum.restart(2, {"super.users": "User:ANONYMOUS;User:broker;User:ops;User:backup"})
        await quorum.until_fitness(YIELDING, YIELDING, FIT)
        assert (await quorum.command("quorum", "watch", "--until-healthy")).code == 0

        await quorum.tasks[3].stop(30)
        await soon(lambda: quorum.active() and quorum.active().id == 1)
        await quorum.restart(3, {})
        await soon(lambda: quorum.active() and quorum.active().id == 3)


async def test_voters_that_would_ignore_the_acls_refuse_and_the_status_names_the_override(
    tmp_path, monkeypatch
):
    async with running(tmp_path, monkeypatch) as quorum:
        acl = ("--allow-principal", "User:app", "--operation", "read", "--topic", "orders")
        assert (await quorum.command("acls", "add", *acl)).code == 0
        for id in (1, 2):
            await quorum.restart(id, {"authorizer.class.name": None})
        await quorum.until_fitness(Fitness.UNFIT, Fitness.UNFIT, FIT)
        await soon(lambda: all(quorum.watches[id].machine.caught_up_image for id in VOTERS))
        await quorum.tasks[3].stop(30)
        await soon(lambda: any(finding.is_outage for finding in quorum.watches[1].findings()))
        status = await quorum.command("quorum", "status", timeout_s=8)

        assert quorum.active() is None
        assert status.code != 0
        assert "quorate.lead.when.unfit=true" in status.transcript


async def test_denied_votes_change_nothing(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        for id in VOTERS:
            await quorum.restart(id, {LOGINS: f'{PLAIN} user_app="secret";'})
        await soon(lambda: all(quorum.watches[id].machine.caught_up_image for id in VOTERS))
        for id in VOTERS:
            keys = quorum.watches[id].node.voters.last.keys
            vote = VoteRequest(
                epoch=0, candidate=keys[id % 3 + 1], voter=keys[id], last=OffsetAndEpoch(0, 0), pre_vote=False
            )
            assert await error_for_user_app(quorum.second[id], request_to_wire(vote, None)) != 0
            quorum.watches[id].mixed.update()

        await quorum.depose()
        assert [list(quorum.watches[id].mixed.status_findings()) for id in VOTERS] == [[], [], []]


async def test_the_report_has_the_super_users_only_for_those_who_may_see_them(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        await soon(lambda: quorum.active() is not None)
        await quorum.restart(1, {LOGINS: f'{PLAIN} user_app="secret" user_broker="right";'})
        rights = ("--allow-principal", "User:app", "--cluster", "--operation", "DescribeConfigs")
        assert (await quorum.command("acls", "add", *rights)).code == 0
        await soon(lambda: len((quorum.watches[1].machine.caught_up_image or MetadataImage.EMPTY).acls))

        async def super_users(user, password):
            login = LoginEntry(PLAIN.split()[0], {"username": user, "password": password})
            sasl = SaslClientSettings(mechanism="PLAIN", login=login)
            options = RequestOptions(
                timeout_ms=60_000, security=ClientAuthenticator(ClientSettings(sasl=sasl))
            )
            request = settings_request(1, (NODE_REPORT.key,))
            response = await call_node(parse_server(quorum.second[1]), request, options)
            return NodeReport.parse(response.results[0].configs[0].value).settings.values["super.users"]

        assert await super_users("app", "secret") is None
        assert await super_users("broker", "right") == "User:ANONYMOUS;User:broker"


async def test_a_second_leader_fails_the_status_only_beside_kafka_voters(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        await soon(lambda: any(watch.node.leads for watch in quorum.watches.values()))
        watch = next(watch for watch in quorum.watches.values() if watch.node.leads)
        node, epoch = watch.node, watch.node.leader.epoch
        second = BeginQuorumEpochRequest(epoch=epoch, leader_id=node.id % 3 + 1, voter=node.config.replica)
        node.receive(second, None, lambda _: None)
        await soon(lambda: node.leader.epoch > epoch and quorum.active() is not None)
        assert list(watch.mixed.status_findings()) == []

        monkeypatch.setattr(watch.mixed, "_kafka_voters", lambda: {second.leader_id})
        status = await quorum.command("quorum", "status")

        assert status.code != 0
        assert f"two leaders in epoch {epoch}" in status.transcript


async def error_for_user_app(address, request):
    """Sends the request as a Kafka client does, without Quorate's handshake."""
    host, port = address.split(":")
    requests = (
        SaslHandshakeRequest(mechanism="PLAIN"),
        SaslAuthenticateRequest(auth_bytes=b"\0app\0secret"),
        request,
    )
    async with await trio.open_tcp_stream(host, int(port)) as stream:
        for step in requests:
            await stream.send_all(encode_request(step, 1, 1, "app"))
            response = await stream.receive_some()
    return int.from_bytes(response[9:11])


async def test_a_voter_that_has_taken_part_cannot_repeat_the_restore(tmp_path, monkeypatch):
    async with running(tmp_path, monkeypatch) as quorum:
        backup = tmp_path / "backup"
        (await quorum.command("snapshot", "save", backup)).checked()
        voters = ",".join(f"{id}@{quorum.first[id]}:{new_id()}" for id in VOTERS)

        async def restore(node_id, *options):
            shutil.rmtree(tmp_path / str(node_id), ignore_errors=True)
            config = quorum.write(node_id, {"controller.quorum.bootstrap.servers": quorum.first[node_id]})
            ran = await quorate_async(
                "storage", "restore", backup, config, "--initial-controllers", voters, *options
            )
            assert (tmp_path / str(node_id)).exists() is (ran.code == 0 and not options)
            return ran

        def registration():
            return quorum.watches[1].machine.image.cluster.controllers.get(3)

        for node_id in VOTERS:
            await quorum.tasks[node_id].stop(30)
        for node_id in (1, 2):
            (await restore(node_id)).checked()
            await quorum.restart(node_id, {})
        await soon(quorum.active)
        (await restore(3, "--dry-run")).checked()
        (await restore(3)).checked()
        in_backup = registration()
        await quorum.restart(3, {})
        await soon(lambda: registration() != in_backup)
        await quorum.tasks[3].stop(30)

        assert "has taken part" in (await restore(3, "--dry-run")).err
        await quorum.depose()  # the next leader has seen no fetch
        assert "has taken part" in (await restore(3)).err
        await quorum.tasks[2].stop(30)
        await quorum.restart(1, {})
        monkeypatch.setattr("quorate.procedures.recovery.live_voter_check._LEADER_TIMEOUT_MS", 500)
        assert "No leader confirms" in (await restore(3)).err
