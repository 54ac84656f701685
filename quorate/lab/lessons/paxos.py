"""Defines the lab lesson on Paxos. Its steps show how a value is chosen and stays chosen, an acceptor that loses
its disk, two proposers that preempt each other, and Multi-Paxos.
"""

from typing import Final

import attrs

from quorate.lab.lesson import Lesson, Slider, Step
from quorate.lab.model import Options
from quorate.lab.models.cluster import CALM
from quorate.lab.models.paxos import LEARNERS, PROPOSERS, MultiPaxos, Paxos
from quorate.lab.protocols.paxos.messages import Ballot
from quorate.lab.run import Run

_DUEL_BALLOTS: Final = 8


def _until_sent(run: Run[Paxos], source: str, kind: str) -> None:
    messages, already_sent = run.model.messages, len(run.model.messages)
    run.until(
        lambda: any(
            (message.source, message.label.split()[0]) == (source, kind)
            for message in messages[already_sent:]
        )
    )
    run.wait(20)  # the picture holds where the label is readable


def _one_value(run: Run[Paxos]) -> None:
    run.click("write", "P1", value="tea")
    _until_sent(run, "P1", "Prepare")
    run.begin()
    run.caption(
        "Phase 1: P1 sends Prepare with ballot 1.1. It asks the acceptors to reject all lower ballots."
    )
    _until_sent(run, "P1", "Accept")
    run.caption("A majority has promised, and none has voted before. Phase 2: P1 asks them to vote for tea.")
    run.until(lambda: run.model.invariants.chosen)
    run.caption(
        "A majority has its vote on disk. From this moment tea is chosen, though no node knows it yet."
    )
    run.until(lambda: all(name in run.model.learned for name in LEARNERS))
    run.caption("Each learner has counted a majority of votes in one ballot. That took two round trips.")
    run.wait(300)


def _second_proposer(run: Run[Paxos]) -> None:
    run.click("cut", "P2", "A3", "L2")
    run.click("write", "P1", value="tea")
    run.wait(400)
    run.begin()
    run.caption("A1 and A2 have chosen tea. P2, A3 and L2 were cut off and know nothing of it.")
    run.wait(300)
    run.click("cut", "P1", "A1", "L1")
    run.click("write", "P2", value="milk")
    run.caption("The cut moves. P2 wants milk, and it reaches another majority: A2 and A3.")
    _until_sent(run, "A2", "Promise")
    run.caption("A2 is in both majorities. Its promise reports its vote, so P2 must propose tea, not milk.")
    run.until(lambda: "L2" in run.model.learned)
    run.caption(
        f"L2 learns {run.model.learned['L2']} too. A higher ballot won, and the value stayed the same."
    )
    run.wait(300)


class _Forgetful(Paxos):
    """A Paxos model with a slow link from P1 to A2, so that an Accept is in flight while P2 runs a whole ballot."""

    def __init__(self, seed: int, options: Options) -> None:
        super().__init__(seed, options)
        self.forgets = bool(options["forgets"])
        self.network.slow[self.host("P1").id, self.host("A2").id] = 450


def _forgotten_promise(run: Run[_Forgetful]) -> None:
    model = run.model
    run.click("cut", "P2", "A3", "L2")
    run.click("write", "P1", value="tea")
    run.until(lambda: any(not isinstance(record, Ballot) for record in model.host("A1").disk))
    run.begin()
    run.caption("A1 has voted for tea in ballot 1.1. The Accept for A2 is slow and still on its way.")
    run.wait(20)
    run.click("cut", "P1", "A1", "L1")
    run.click("write", "P2", value="milk")
    run.until(lambda: "L2" in model.learned)
    run.caption(
        "Meanwhile A2 and A3 have promised ballot 1.2 and chosen milk. A2 must now reject ballot 1.1."
    )
    run.wait(20)
    run.click("crash", "A2")
    if model.forgets:
        run.click("erase", "A2")
    run.wait(80)
    run.click("restart", "A2")
    run.click("cut", "P2", "A3", "L2")
    run.caption(
        f"A2 has crashed and restarts {'without' if model.forgets else 'with'} its promise. The old Accept arrives."
    )
    run.until(lambda: "L1" in model.learned)
    if model.learned["L1"] == model.learned["L2"]:
        run.caption("A2 rejected the old ballot. P1 tried a higher one and found milk. Both learners agree.")
    else:
        run.caption(
            "A2 voted in the old ballot. L1 has learned tea and L2 has learned milk: agreement is broken."
        )
    run.wait(300)


def _duelling(seed: int, options: Options) -> Paxos:
    """Builds a model in which two proposers keep preempting each other.

    Delays are constant and A2 is near: its rejection starts a ballot in time to overtake the rival's Accept.
    """
    model = Paxos(seed, options, attrs.evolve(CALM, delay_ms=(25, 25)))
    for proposer in PROPOSERS:
        for acceptor in ("A1", "A3"):
            source, target = model.host(proposer).id, model.host(acceptor).id
            model.network.slow[source, target] = model.network.slow[target, source] = 45
    return model


def _duel(run: Run[Paxos]) -> None:
    model = run.model
    run.click("write", "P1", value="tea")
    run.wait(100)
    run.begin()
    run.click("write", "P2", value="milk")
    run.caption("P1 is collecting its promises. P2 starts a higher ballot before P1 can send Accept.")
    _until_sent(run, "A2", "Rejected")
    run.caption(
        "P1's Accept comes too late and is rejected. P1 will try a higher ballot, which can do the same to P2."
    )
    run.until(lambda: model.learned or (model.ballots >= _DUEL_BALLOTS and not model.config.backoff_ms))
    if model.learned:
        run.caption(
            f"One proposer waited long enough for the other to finish: {model.invariants.chosen[0]} is chosen."
        )
        run.wait(200)
    else:
        run.caption(
            f"{model.ballots} ballots have started and nothing is chosen. With this timing it never ends."
        )


def _leader(run: Run[MultiPaxos]) -> None:
    model = run.model

    def write(value: str) -> None:
        run.click("write", model.leaders()[0], value=value)
        run.until(lambda: value in model.acknowledged)
        run.wait(100)

    def elect() -> str:
        run.until(model.leaders)
        run.wait(300)
        run.until(lambda: len(model.leaders()) == 1)
        return model.leaders()[0]

    run.caption("No node leads yet. The first whose random timeout ends starts phase 1.")
    leader = elect()
    run.caption(
        f"{leader} has won phase 1 for all slots at once. Its heartbeats keep the others from competing."
    )
    write("tea")
    write("milk")
    run.caption("Each value needed only phase 2, which is one round trip. No Prepare was sent.")
    run.click("write", leader, value="soda")
    run.wait(60)
    run.click("crash", leader)
    run.caption(f"{leader} crashes before it hears the votes for soda. No node knows that soda is chosen.")
    run.caption(f"{elect()} ran phase 1, found the votes for soda, and completed that slot. The log goes on.")
    write("juice")


LESSON: Final = Lesson(
    name="paxos",
    title="Paxos",
    question="Two nodes propose different values, and there is no leader. How is only one value chosen?",
    steps=(
        Step(
            title="One value is chosen",
            text="Proposers (P) suggest values, acceptors (A) vote, and learners (L) count the votes. A "
            "value is chosen when a majority of the acceptors votes for it in one ballot.\n\n"
            "Ballot 2.1 means round 2 of P1. Ballots are ordered: 1.1, 1.2, 2.1. Each has two phases: "
            "collect promises, then collect votes.",
            model=Paxos,
            script=_one_value,
            sliders=(Slider("acceptors", "Acceptors", (3, 4, 5), 3),),
        ),
        Step(
            title="A chosen value stays chosen",
            text="A promise also reports the acceptor's last vote. If any promise reports one, the "
            "proposer must drop its own value and propose the reported value with the highest ballot.\n\n"
            "Any two majorities share an acceptor. So every later ballot finds a chosen value.",
            model=Paxos,
            script=_second_proposer,
        ),
        Step(
            title="An acceptor forgets its promise",
            text="The promise keeps an old, slow ballot from finishing after a newer one. An acceptor "
            "therefore writes each promise and vote to disk before it responds.\n\n"
            "Here A2 restarts with an empty disk.",
            task="Move the slider, and watch the same run with the disk intact.",
            model=_Forgetful,
            script=_forgotten_promise,
            sliders=(Slider("forgets", "After its crash, A2", (0, 1), 1, names=("remembers", "forgets")),),
        ),
        Step(
            title="Two proposers starve each other",
            text="Paxos never chooses two values, but it may choose none. Here no node fails and no "
            "message is lost. Each Prepare just arrives before the rival's Accept, and the promises "
            "climb forever.",
            task="Give the proposers a random wait after a rejection, and the duel ends.",
            model=_duelling,
            script=_duel,
            sliders=(Slider("backoff_ms", "Random wait, up to", (0, 200, 1000), 0, "ms"),),
        ),
        Step(
            title="A leader ends the duel: Multi-Paxos",
            text="A log needs one chosen value for each slot. Every node now has all three roles. A node "
            "proposes only if it has heard no leader for a random time, and its phase 1 covers all "
            "open slots.\n\n"
            "This is close to Raft: the ballot is the epoch, and phase 1 is the election.",
            model=MultiPaxos,
            script=_leader,
            sliders=(Slider("nodes", "Nodes", (3, 5), 3),),
        ),
    ),
    answer="Each ballot first asks a majority what may already be chosen, and makes it promise to "
    "reject older ballots. That keeps Paxos safe with any number of proposers. A leader is "
    "needed only for progress and speed.",
    challenge="Restart the crashed node and cut the leader off. When a second leader appears, write a "
    "different value at each, and heal the cut. Which value gets the slot?",
    words=(
        ("ballot", "One numbered attempt of a proposer to get a value chosen."),
        ("promise", "An acceptor's word that it will reject all lower ballots."),
        ("chosen", "A majority has voted for the value in one ballot. Raft says committed."),
        ("slot", "A position in the log."),
    ),
)
