"""The split-brain lesson: a network partition into two and three nodes, with and without the majority rule."""

from typing import Final

from quorate.lab.lesson import Lesson, Step
from quorate.lab.lessons.raft import GLOSSARY, prepare, search
from quorate.lab.models.no_majority import NoMajority
from quorate.lab.models.raft import Raft
from quorate.lab.run import Run

_MINORITY: Final = ("n1", "n2")

# Steps 1 to 3 are one run, and steps 4 and 5 another: a script begins by running the one before it.


def _two_leaders(run: Run[Raft]) -> None:
    raft, old = run.model, prepare(run, "A")
    run.until(lambda: old in _MINORITY, within_ms=0)
    (neighbour,) = set(_MINORITY) - {old}
    run.click("cut", *_MINORITY)
    run.caption(
        f"The network breaks. The leader {old} and {neighbour} are on one side, three nodes on the other."
    )
    run.until(lambda: raft.in_role("prospective"))
    run.caption(
        f"The three hear nothing from {old}. They cannot tell a cut from a crash, so they hold an election."
    )
    run.until(lambda: len(raft.leaders()) == 2 and raft.settled(), within_ms=2000)
    new = raft.leader()
    run.caption(
        f"Two nodes now believe that they lead: {old} in epoch {raft.epoch(old)}, and {new} in epoch "
        f"{raft.epoch(new)}. No message can tell {old} that it has been replaced."
    )


def _two_writes(run: Run[Raft]) -> None:
    _two_leaders(run)
    raft = run.model
    old, new = raft.leaders()
    run.wait(1)
    run.begin()
    run.click("write", old, value="X")
    run.click("write", new, value="Y")
    run.wait(12)
    run.caption(
        f"One client writes X at {old}, another writes Y at {new}. Both leaders append, and both clients wait."
    )
    run.until(lambda: raft.settled() and old in raft.leaders(), within_ms=500)
    run.caption(
        "Y is on 3 of 5 disks, a majority: it is committed and acknowledged. "
        f"X is on {len(raft.holders('X'))} of 5 and can get no further, so its client hears no success."
    )
    run.until(lambda: old not in raft.leaders())
    run.caption(
        f"{old} has heard from no majority for three seconds and steps down. The writer of X gets an error."
    )
    run.until(lambda: set(raft.in_role("candidate")) & set(_MINORITY), within_ms=100)
    (successor,) = set(_MINORITY) - {old}
    run.wait(15)
    run.caption(
        f"{old} named {successor} as its successor, so {successor} skips the pre-vote and stands in epoch "
        f"{raft.epoch(successor)}. It can get only 2 of 5 votes."
    )


def _healing(run: Run[Raft]) -> None:
    _two_writes(run)
    raft = run.model
    minority = " and ".join(raft.holders("X"))
    run.wait(1)
    run.begin()
    run.wait(200)
    run.click("heal")
    run.caption(f"The cut heals. {minority} still have X on disk, uncommitted.")
    run.until(lambda: not raft.holders("X"))
    run.caption(
        f"{minority} learn that {raft.leader()} has won the newer epoch. They delete X, which its log lacks."
    )
    run.until(raft.settled)
    run.caption(
        "All five logs hold A and Y. X is gone, but it was never acknowledged: no acknowledged write is lost."
    )


def _both_accept(run: Run[NoMajority]) -> None:
    system = run.model
    run.until(system.leaders)
    run.click("write", "n1", value="A")
    run.wait(1000)
    run.begin()
    run.wait(200)
    run.click("cut", *_MINORITY)
    run.caption("The same cut: the leader and one follower on one side, three nodes on the other.")
    run.until(lambda: len(system.leaders()) == 2)
    old, new = system.leaders()
    run.caption(f"{new} hears no leader and takes over. There are two leaders, just as with Raft.")
    run.wait(200)
    run.click("write", old, value="X")
    run.click("write", new, value="Y")
    run.wait(700)
    run.caption(f"{old} acknowledges X and {new} acknowledges Y. The two sides now have different histories.")


def _loss(run: Run[NoMajority]) -> None:
    _both_accept(run)
    run.wait(1)
    run.begin()
    run.wait(200)
    run.click("heal")
    run.caption("The cut heals and the two leaders meet. In this system the lower node number wins.")
    run.until(lambda: run.model.lost)
    run.wait(700)
    run.caption(
        f"{run.model.lost[0]} is gone from every log, although its client was told that the write succeeded."
    )


LESSON: Final = Lesson(
    name="split-brain",
    title="Split brain",
    question="The network splits, and each side has a leader. Which writes survive?",
    steps=(
        Step(
            title="Raft: two leaders",
            text="Five Raft nodes have committed the value A. Then a cut divides them into two and three.\n\n"
            "Every election has a number, its epoch. Raft allows one leader in each epoch. It does not prevent "
            "the leader of an older epoch from believing that it still leads.",
            model=search(_two_writes),
            script=_two_leaders,
        ),
        Step(
            title="Raft: a write on each side",
            text="A leader acknowledges a write, that is, reports success, only when a majority of all five nodes "
            "has it on disk. However the network is cut, at most one side has three nodes.",
            model=search(_two_writes),
            script=_two_writes,
        ),
        Step(
            title="Raft: the cut heals",
            text="Every message carries its sender's epoch. The higher epoch wins: every node follows that "
            "epoch's leader and makes its own log match.\n\nAn error does not tell a client that its write is gone. "
            "Had X reached the next leader, it would have been committed.",
            model=search(_two_writes),
            script=_healing,
        ),
        Step(
            title="No majority: both accept",
            text="This is another system, not Raft. Its leader acknowledges a write at once and copies it later. "
            "A node that hears no leader takes over without a vote.\n\nBoth sides of a cut keep serving clients.",
            model=NoMajority,
            script=_both_accept,
        ),
        Step(
            title="No majority: a write is lost",
            text="X and Y were both acknowledged for the same place in the log. Whichever log is kept, "
            "the promise to one client is broken.",
            model=NoMajority,
            script=_loss,
        ),
    ),
    answer="With Raft, every acknowledged write survives, because only the side with a majority can acknowledge. "
    "The price is that the smaller side cannot serve writes. Without that rule both sides serve, and one side's "
    "acknowledged writes are lost.",
    challenge="At the end of step 2, crash one of the three nodes and try to write. Four nodes still run. "
    "Why can neither side commit?",
    words=GLOSSARY,
)
