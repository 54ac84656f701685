"""What each caption claims, as a condition on what the page shows at that moment.

A pattern finds its captions. The condition gets the `Picture` and the pattern's groups; digits arrive as numbers.
"""

import re


class Picture:
    """A model's scene and messages."""

    def __init__(self, model):
        self.model, self.scene, now_ms = model, model.scene(), model.schedule.now_ms
        self.nodes = {node.name: node for node in self.scene.nodes}
        self.summary, self.cut, self.watches = (
            self.scene.summary,
            set(self.scene.cut),
            dict(self.scene.arrows),
        )
        self.flying = [one.label for one in model.messages if one.sent_ms <= now_ms < one.arrives_ms]
        self.rows = [row for table in self.scene.tables for row in table.rows]

    def role(self, name):
        node = self.nodes[name]
        return node.role if node.status == "up" else node.status

    def all(self, role):
        return [name for name in self.nodes if self.role(name) == role]

    def epoch(self, name):
        return int(self.nodes[name].badge.split()[-1])

    def leads(self, name, epoch):
        return (self.role(name), self.epoch(name)) == ("leader", epoch)

    def log(self, name):
        return "".join(entry.text for entry in self.nodes[name].log or () if entry.text != "★")

    def logs(self, prefix=""):
        """The different logs of the running nodes."""
        return {
            self.log(name) for name in self.nodes if name.startswith(prefix) and self.role(name) != "down"
        }

    def have(self, value, states=("memory", "disk", "committed")):
        logs = {name: node.log or () for name, node in self.nodes.items()}
        return [
            name
            for name, log in logs.items()
            if any(one.text == value and one.state in states for one in log)
        ]

    def disks(self, value):
        return self.have(value, ("disk", "committed"))

    def committed(self, value):
        return self.have(value, ("committed",))

    def response(self, request, at=None):
        return [row[-1] for row in self.rows if row[0] == request and at in (None, row[1])][-1]

    def acknowledged(self, value):
        return self.response(f"write {value}") == "acknowledged"

    def votes(self, name):
        return sum(dict(node.facts)["vote on disk"] == name for node in self.nodes.values())

    def badges(self, *names):
        return {self.nodes[name].badge for name in names}


def claims_of(caption):
    """The conditions whose pattern is in the caption, each as a function of the picture."""
    for pattern, condition in CLAIMS.items():
        if found := re.search(
            pattern.replace("@", r"\b([a-zA-Z]\d+)\b").replace("#", r"(\d+(?:,\d{3})*)"), caption
        ):
            values = [int(one.replace(",", "")) if one[0].isdigit() else one for one in found.groups()]
            yield lambda picture, condition=condition, values=values: condition(picture, *values)


def _ties(p):
    return {p.epoch(name) for name in p.all("candidate")}


def _result(p):
    return p.rows[-1][-1]


# In a pattern, @ is a node and # a number.
_RAFT = {
    "All five nodes start as followers": lambda p: (
        len(p.all("follower")) == 5 and all(n.timer for n in p.nodes.values())
    ),
    "@'s timer ran out first. It becomes a candidate": lambda p, a: (
        p.all("candidate") == [a] and "vote?" in p.flying
    ),
    "This is epoch #, and each node has one vote": lambda p, e: _ties(p) == {e} and "yes" in p.flying,
    "@ has a majority, at least 3 of 5 votes": lambda p, a: p.all("leader") == [a] and p.votes(a) >= 3,
    "The leader sends heartbeats": lambda p: "heartbeat" in p.flying and len(p.all("follower")) == 4,
    "asks for each heartbeat with a fetch": lambda p: "fetch" in p.flying,
    "A client writes A. @ appends": lambda p, a: (
        p.have("A") == [a] and "A" in p.flying and not p.acknowledged("A")
    ),
    "Each follower writes A to its disk": lambda p: len(p.disks("A")) >= 3 and "got it" in p.flying,
    "@ knows that a majority has A": lambda p, a: p.committed("A") == [a] and p.acknowledged("A"),
    "The followers learn of the commit": lambda p: len(p.committed("A")) == 5,
    "@ is down and has missed B": lambda p, a: (
        p.all("down") == [a] and {*p.committed("B")} == {*p.nodes} - {a}
    ),
    "The leader @ crashes, and @ returns": lambda p, a, b: p.all("down") == [a] and p.log(b) == "A",
    "@ wins. @ could not": lambda p, a, b: p.leads(a, p.epoch(*p.all("down")) + 1) and p.log(b) == "A",
    "B has survived": lambda p: p.logs() == {"AB"},
    r"The leader @ crashes\. Both": lambda p, a: p.all("down") == [a] and len(p.all("follower")) == 2,
    "@ and @ both stand in epoch #": lambda p, a, b, e: _ties(p) == {e} and p.votes(a) == p.votes(b) == 1,
    "Epoch # will never have a leader": lambda p, e: _ties(p) == {e} and len(p.all("candidate")) == 2,
    "@ was quicker and leads epoch #": lambda p, a, e: p.leads(a, e) and e == p.epoch(*p.all("down")) + 2,
    "The leader @ is cut off. It appends": lambda p, a: p.cut == {a} and p.have("X") == p.have("Y") == [a],
    "have elected @ and committed B": lambda p, a: a in p.committed("B") and p.logs() == {"AXY", "AB"},
    "and @ deletes X and Y": lambda p, a: not p.cut and not p.have("X") + p.have("Y"),
    "The logs are equal again": lambda p: (
        p.logs() == {"AB"} and not p.acknowledged("X") and not p.acknowledged("Y")
    ),
    "@ wrote X to its own disk in epoch #": lambda p, a, e: (
        p.disks("X") == p.all("down") == [a] and p.epoch(a) == e
    ),
    "@ won epoch #, wrote its ★": lambda p, a, e: p.all("down") == [a] and p.nodes[a].log[1].epoch == e,
    "@ leads again and has copied X": lambda p, a: (
        p.all("leader") == [a] and len(p.disks("X")) == 2 and not p.committed("X")
    ),
    "Here is why. @ crashes, and @ wins": lambda p, a, b: (
        (p.role(a), p.role(b)) == ("down", "leader") and b not in p.have("X")
    ),
    "X is gone from every disk": lambda p: not p.have("X"),
    "@ is cut off. If .* the leader @": lambda p, a, b: p.cut == {a} and p.all("leader") == [b],
    "@'s timer ran out. It is prospective": lambda p, a: (
        p.all("prospective") == [a] and "pre-vote?" in p.flying
    ),
    "@ got no pre-votes and stayed in epoch #.* @ still": lambda p, a, e, b: (
        p.epoch(a) == e and p.leads(b, e) and not p.cut
    ),
    "@ has crashed. This time .* @ starts epoch #": lambda p, a, b, e: (
        p.role(a) == "down" and b in p.all("candidate") and p.epoch(b) == e
    ),
    r"^@ leads epoch #\. The elections": lambda p, a, e: p.leads(a, e),
}
_SPLIT_BRAIN = {
    "The leader @ and @ are on one side": lambda p, a, b: p.cut == {a, b} and p.all("leader") == [a],
    "The three hear nothing": lambda p: set(p.all("prospective")) - p.cut,
    "they lead: @ in epoch #, and @ in epoch #": lambda p, a, e, b, f: p.leads(a, e) and p.leads(b, f),
    "writes X at @, another writes Y at @": lambda p, a, b: (p.have("X"), p.have("Y")) == ([a], [b]),
    "Y is on 3 of 5 disks.* X is on #": lambda p, n: (
        (len(p.disks("Y")), len(p.disks("X"))) == (3, n) and p.acknowledged("Y")
    ),
    "@ has heard from no majority": lambda p, a: (
        p.role(a) == "resigned" and "not ack" in p.response("write X")
    ),
    "@ skips the pre-vote and stands in epoch #": lambda p, a, e: (
        a in p.cut and p.all("candidate") == [a] and _ties(p) == {e}
    ),
    "@ and @ still have X on disk": lambda p, a, b: (
        p.disks("X") == [a, b] and not p.committed("X") and not p.cut
    ),
    "learn that @ has won the newer epoch": lambda p, a: p.all("leader") == [a] and not p.have("X"),
    "All five logs hold A and Y": lambda p: p.logs() == {"AY"} and not p.acknowledged("X"),
    "The same cut": lambda p: len(p.cut) == 2 and len(p.cut & {*p.all("leader")}) == 1,
    "@ hears no leader and takes over": lambda p, a: p.all("leader") == ["n1", a],
    "@ acknowledges X and @ acknowledges Y": lambda p, a, b: (p.log(a), p.log(b)) == ("AX", "AY"),
    "the two leaders meet": lambda p: len(p.all("leader")) == 2 and not p.cut,
    r"(\w) is gone from every log": lambda p, value: not p.have(value) and f"lost: {value}" in p.summary,
}
_AGREEMENT = {
    "x1 acknowledges at once": lambda p: p.committed("A") == ["x1"] and len(p.have("A")) == 2,
    "All six logs hold A, B, C": lambda p: p.logs() == {"ABC"},
    "Both networks lose #%": lambda p, n: (
        p.model.raft.world.network.loss == p.model.other.network.loss == n / 100
    ),
    "deliver many messages twice": lambda p: p.model.raft.world.network.duplicate > 0,
    "Messages now overtake": lambda p: not p.model.raft.world.network.ordered,
    "takes one second longer": lambda p: p.model.raft.world.network.delay_ms[0] > 1000 and not p.all("down"),
    "Left: no harm": lambda p: p.scene.tone == "plain",
    "Left: .* ((?:The logs differ|Acknowledged and then lost).*)": lambda p, damage: damage in p.summary,
    "Left: a copy was lost": lambda p: any(not "ABC".startswith(log) for log in p.logs("x")),
    "appended a copy twice": lambda p: any(len(log) > len(set(log)) for log in p.logs("x")),
    "in the order of arrival": lambda p: any(list(log) != sorted(log) for log in p.logs("x")),
    "the new leader never had A": lambda p: p.logs("x") == {"B"},
    "two leaders acknowledged writes": lambda p: (
        len(p.model.other.acknowledged) == 2 and len(p.logs("x")) == 1
    ),
    "Right: ": lambda p: any(log.startswith("".join(p.model.raft.acknowledged)) for log in p.logs("n")),
    "every log has A, B, C": lambda p: p.logs("n") == {"ABC"},
    "Both leaders get the write A": lambda p: p.have("A") == p.all("leader"),
    "Both clients believe that A is safe": lambda p: (
        p.committed("A") == p.all("down") and len(p.all("down")) == 2
    ),
    "@ takes the silence for a crash": lambda p, a: (
        (p.role(a), p.log("x1"), p.log(a)) == ("leader", "A", "B")
    ),
    "The Paxos leader pushes Accept": lambda p: "Accept A" in p.flying,
    "A write took # ms on the left and # ms": lambda p, *ms: (
        min(ms) > 60 and [n[0] for n in p.committed("C") if p.role(n) == "leader"] == ["p", "n"]
    ),
    "Both leaders (freeze|crash)": lambda p, how: (
        len(p.all("down" if how == "crash" else "paused")) == 2 and not p.all("leader")
    ),
    "acknowledged B after .* Both kept A": lambda p: (
        [p.log(name) for name in p.all("leader")] == ["AB", "AB"]
    ),
}
_QUORUMS = {
    'All replicas hold "old"': lambda p: p.logs("n") == {"old"},
    "The write is acknowledged: (.*) responded": lambda p, names: (
        p.rows[-1] == ("write new", names, "acknowledged")
    ),
    r'The reader has heard (.*?)\. .*returns "(\w+)"': lambda p, names, value: (
        p.rows[-1][1] == names and _result(p).startswith(value)
    ),
    r"\. ([n\d, ]+) responded to the writer too": lambda p, names: all(
        n in p.rows[-2][1] for n in names.split(", ")
    ),
    "leaves the reader with # of": lambda p, n: len(p.cut - {"reader"}) == n,
    r"The writer needs #: the write (?:is )?(\w{4})": lambda p, n, how: (
        p.badges("writer") == {f"W = {n}"} and _result(p).startswith(how)
    ),
    "The reader cannot reach #": lambda p, n: len(p.cut) - 1 < n and _result(p) == "failed",
    r'The reader needs only #, and gets "(\w+)".* the write has failed': lambda p, n, value: (
        p.badges("reader") == {f"R = {n}"} and _result(p).startswith(value) and p.rows[-2][-1] == "failed"
    ),
    r'The reader needs only #. It gets "(\w+)"': lambda p, n, value: (
        p.badges("reader") == {f"R = {n}"} and _result(p).startswith(value)
    ),
    "After each crash": lambda p: len(p.all("down")) <= 1,
    r"With # of # replicas up, the write (\w+) and the read (\w+)": lambda p, up, n, *how: (
        (len(p.all("replica")), len(p.nodes) - 2) == (up, n)
        and [row[-1] == "failed" for row in p.rows[-2:]] == [one == "fails" for one in how]
    ),
}
_PAXOS = {
    "P1 sends Prepare with ballot 1.1": lambda p: set(p.flying) == {"Prepare 1.1"},
    "none has voted before": lambda p: "Accept tea" in p.flying and not p.have("tea"),
    "tea is chosen, though no node knows": lambda p: "tea is chosen" in p.summary and not p.committed("tea"),
    "Each learner has counted": lambda p: p.badges("L1", "L2") == {"learned tea"},
    "A1 and A2 have chosen tea": lambda p: {"A1", "A2"} <= {*p.have("tea")} and not p.cut & {*p.have("tea")},
    "The cut moves": lambda p: p.cut == {"P1", "A1", "L1"} and p.badges("P2") == {"wants milk"},
    "Its promise reports its vote": lambda p: "Promise 1.2: tea" in p.flying,
    "L2 learns tea too": lambda p: p.log("L2") == "tea" and p.nodes["L2"].log[0].mark == "1.2",
    "A1 has voted for tea in ballot 1.1": lambda p: p.have("tea") == ["A1"] and "Accept tea" in p.flying,
    "promised ballot 1.2 and chosen milk": lambda p: (
        p.badges("A2", "A3") == {"promised 1.2"} and p.log("A2") == "milk"
    ),
    "restarts (with|without) its promise": lambda p, how: (
        (p.badges("A2") == {"no promise"}) == (how == "without")
    ),
    "Both learners agree": lambda p: p.logs("L") == {"milk"},
    "agreement is broken": lambda p: (p.log("L1"), p.log("L2")) == ("tea", "milk"),
    "P1 is collecting its promises": lambda p: (
        "phase 1" in p.nodes["P1"].note and "ballot 1.2" in p.nodes["P2"].note
    ),
    "Accept comes too late": lambda p: "Rejected" in p.flying,
    r"finish: (\w+) is chosen": lambda p, value: f"{value} is chosen" in p.summary,
    "# ballots have started and nothing": lambda p, n: (
        p.summary == f"No value is chosen. Ballots so far: {n}."
    ),
    "No node leads yet": lambda p: not p.all("leader"),
    "@ has won phase 1": lambda p, a: p.all("leader") == [a],
    "No Prepare was sent": lambda p: "Acknowledged writes: 2" in p.summary,
    "@ crashes before it hears": lambda p, a: (
        p.all("down") == [a] and not p.committed("soda") and 2 * len(p.disks("soda")) > len(p.nodes)
    ),
    "@ ran phase 1, found the votes for soda": lambda p, a: (
        p.all("leader") == [a] and a in p.committed("soda")
    ),
}
_ZOOKEEPER = {
    "Each candidate opens a session": lambda p: len(p.all("joining")) == len(p.nodes) - 1,
    "^@ has the lowest number": lambda p, a: p.all("leader") == [a] == [p.rows[0][1]],
    "watches the znode just before its own": lambda p: (
        p.watches == {b[1]: a[1] for a, b in zip(p.rows, p.rows[1:], strict=False)}
    ),
    "c1 leads, and the others wait": lambda p: (
        p.all("leader") == ["c1"] and len(p.all("waiting")) == len(p.nodes) - 2
    ),
    "c2 crashes in the middle": lambda p: p.all("down") == ["c2"] and p.rows[1][1] == "c2",
    "c3 now watches c1": lambda p: p.watches["c3"] == "c1",
    "[Tt]he leader crashes": lambda p: p.role("c1") == "down" and not p.all("leader"),
    "woke only c3": lambda p: p.all("leader") == ["c3"] == [p.rows[0][1]] and "so far: 2" in p.summary,
    "Each arrow is a watch": lambda p: p.all("leader") == ["c1"] and "c1" in p.watches.values(),
    "ZooKeeper wakes # of": lambda p, n: p.flying.count("Watch fired") == n and p.rows[0][1] != "c1",
    "@ leads. Candidates .* nothing: #": lambda p, a, n: (
        p.all("leader") == [a] and f"so far: {n + 1}." in p.summary
    ),
    "Then it freezes": lambda p: p.role("c1") == "paused" and p.log("store") == "",
    "ended the silent session": lambda p: (p.role("c1"), p.role("c2")) == ("paused", "leader"),
    'c2 has written "new"': lambda p: p.log("store") == "new",
    "The store has seen token #": lambda p, n: (
        [(one.text, one.epoch) for one in p.nodes["store"].log] == [("new", n)]
    ),
    'The store takes "old" after "new"': lambda p: p.log("store") == "newold",
    "Only the active controller c1": lambda p: (
        p.all("active") == ["c1"] and p.badges("c2", "c3") == {"0 partitions"}
    ),
    "c2 is elected. It cannot serve yet": lambda p: (p.role("c1"), p.role("c2")) == ("down", "loading"),
    "@ is active after # requests and # bytes": lambda p, a, n, m: (
        p.all("active") == [a] and p.rows[-1][:3] == (a, f"{n:,}", f"{m:,}")
    ),
    "Each knows all # partitions": lambda p, n: p.badges(*p.nodes) == {f"{n:,} partitions"},
    "has crashed, and @ is elected": lambda p, a: p.all("elected") == [a] and len(p.all("down")) == 1,
    "Read each table downwards": lambda p: not p.nodes,  # test_controller_failover.py reads the tables
}
_KRAFT_WAY = {
    "All three nodes have A, but only @": lambda p, a: (
        len(p.have("A")) == 3 and p.disks("A") == [a] and not p.acknowledged("A")
    ),
    "A second disk has A": lambda p: len(p.disks("A")) >= 2 and p.acknowledged("A"),
    "The power fails everywhere": lambda p: len(p.all("down")) == 3,
    "@ stays down, and A is still there": lambda p, a: p.all("down") == [a] and p.logs() == {"A"},
    "received A after the voters": lambda p: len(p.committed("A")) == 5,
    "n101 freezes. @ is cut off": lambda p, a: (
        p.cut == {a, "n100"} and p.have("X") == [a] and p.role("n101") == "paused"
    ),
    "The new leader @ has committed B and C": lambda p, a: (
        a in p.committed("C") and p.log("n100") == p.log("n101") == "A"
    ),
    "Both applied A, B, C": lambda p: p.logs() == {"ABC"},
    "@ is cut off. The other two": lambda p, a: p.cut == {a} and {*p.committed("new")} == {*p.nodes} - {a},
    r"read at (?:the cut-off leader )?@ returns (\w+)": lambda p, a, value: p.response(
        "local read", a
    ).startswith(value),
    r"the same read returns (\w+)": lambda p, value: p.response("local read") == value,
    "Both get a confirmed read": lambda p: all("waiting" in row[-1] for row in p.rows[-2:]),
    "@ responded after one round trip. @ found": lambda p, a, b: (
        p.response("confirmed read", a) == "new" and "rejected" in p.response("confirmed read", b)
    ),
}
CLAIMS = _RAFT | _SPLIT_BRAIN | _AGREEMENT | _QUORUMS | _PAXOS | _ZOOKEEPER | _KRAFT_WAY
