"""Voters that compare their settings and judge each other's fitness. A test plays the parts of Raft and the network."""

from types import SimpleNamespace

from quorate.controller.config import ControllerConfig
from quorate.controller.fitness.preference import LeaderPreference
from quorate.controller.mixed import peer_settings
from quorate.controller.mixed.peer_watch import MixedQuorumWatch
from quorate.metadata.ids import ReplicaKey
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.config.files import parse_properties

IDS = (1, 2, 3)
LEADER = 1
NO_AUTHORIZER = {"authorizer.class.name": ""}
_PROPERTIES = {
    "process.roles": "controller",
    "controller.listener.names": "CONTROLLER",
    "listeners": "CONTROLLER://host:9093",
    "controller.quorum.bootstrap.servers": "host:9093",
    "metadata.log.dir": "/data",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:ANONYMOUS",
}


class _VoterSet:
    ids = IDS
    majority = 2

    def __init__(self):
        self.keys = {id: ReplicaKey(id) for id in IDS}

    def __len__(self):
        return len(IDS)

    def endpoint(self, id, listener):
        return None


class Voter:
    """One of three voters. `willing` has the followers whose BeginQuorumEpoch responses say that they would lead."""

    def __init__(self, id, changes=frozendict()):
        self.now_ms, self.willing, self.acls, self.registrations = 0, {*IDS} - {id}, ["an ACL"], {}
        self.node = SimpleNamespace(
            id=id,
            is_voter=True,
            leads=id == LEADER,
            leader=LeaderAndEpoch(5, LEADER),
            active_epoch=5 if id == LEADER else None,
            voters=SimpleNamespace(last=_VoterSet()),
            disk_low=False,
            replay_problem=None,
            now_ms=lambda: self.now_ms,
            fit_followers=lambda: [ReplicaKey(other) for other in self.willing],
            submit=lambda event: None,
        )
        cluster = SimpleNamespace(
            controllers=self.registrations, registered_controllers=self.registrations, brokers={}
        )
        image = SimpleNamespace(acls=self.acls, cluster=cluster)
        machine = SimpleNamespace(
            node=self.node,
            image=image,
            caught_up_image=image if id == LEADER else None,
            follow=lambda on_change: None,
        )
        keys = _PROPERTIES | {"node.id": id, **changes}
        properties = "".join(f"{key}={value}\n" for key, value in keys.items() if value != "")
        config = ControllerConfig.from_raw(parse_properties(properties, "voter.properties"))[0]
        self.mixed = MixedQuorumWatch(config, machine, is_recovered=False)
        self.preference = LeaderPreference(config, machine, self.node, self.mixed)

    def reply(self):
        """Returns this follower's settings report, as another voter reads it."""
        self.preference.update()
        configs = [SimpleNamespace(name=key, value=value) for key, value in self.mixed.observed().items()]
        return peer_settings._described(self.node.id, SimpleNamespace(configs=configs), is_kafka=False)

    def ask(self, replies):
        """Ends each question that is due, as a failure if `replies` lacks the voter. Returns who was asked."""
        self.preference.followers.ask_changed_voters()
        questions = self.mixed.peers.take_due_questions()
        for question in questions:
            self.mixed.peers.on_answer(question, replies.get(question.key.id))
        self.preference.update()
        return {question.key.id for question in questions}

    def register(self, id, *, is_quorate=True):
        """Lets a new process of that voter register."""
        self.registrations[id] = SimpleNamespace(id=id, is_quorate=is_quorate, incarnation=object())

    def reported(self):
        """Returns the kind of condition that this voter reports of each voter."""
        described = [condition for finding in self.preference.findings() for condition in finding.conditions]
        conditions = [*described, *self.preference.conditions()]
        kinds = {id: kind.value for kind, id in conditions}
        assert len(kinds) == len(conditions), conditions
        return kinds
