"""Defines the lab lesson on what Raft guarantees to the clients of etcd and KRaft: durable writes, ordered delivery
to observers, possibly stale local reads, and linearizable reads.
"""

from typing import Final

from quorate.lab.lesson import Lesson, Step
from quorate.lab.lessons.raft import GLOSSARY, prepare, search, write
from quorate.lab.models.raft import Raft
from quorate.lab.run import Run


def _durable(run: Run[Raft]) -> None:
    raft, leader = run.model, prepare(run)
    for follower in raft.others(leader):
        run.click("disk", follower)
    run.click("write", leader, value="A")
    run.wait(300)
    run.caption(f"All three nodes have A, but only {leader} has it on disk. The client still waits.")
    run.until(lambda: raft.acknowledged)
    run.caption("A second disk has A. Two of three are a majority, so the client gets its response.")
    run.wait(1)
    for name in raft.voters:
        run.click("crash", name)
    run.caption("The power fails everywhere. All that was only in memory is at risk.")
    run.wait(300)
    for follower in raft.others(leader):
        run.click("restart", follower)
        run.click("disk", follower)
    run.until(raft.settled)
    run.caption(f"{leader} stays down, and A is still there. Any two of the three disks include one with A.")


def _observers(run: Run[Raft]) -> None:
    raft, old = run.model, prepare(run)
    write(run, "A")
    run.caption("The observers n100 and n101 received A after the voters had committed it.")
    run.wait(100)
    run.click("pause", "n101")
    run.click("cut", old, "n100")
    run.click("write", old, value="X")
    run.wait(600)
    run.caption(
        f"n101 freezes. {old} is cut off with n100 and cannot commit X, so it does not show X to n100."
    )
    run.until(lambda: raft.leader() != old and raft.settled())
    write(run, "B")
    write(run, "C")
    run.caption(f"The new leader {raft.leader()} has committed B and C. Both observers have missed them.")
    run.wait(100)
    run.click("heal")
    run.click("resume", "n101")
    run.until(raft.settled)
    run.caption(
        "Each observer fetched from where it had stopped. Both applied A, B, C: once, in order, without X."
    )


def _local_read(run: Run[Raft]) -> None:
    raft, leader = run.model, prepare(run, "old")
    behind = raft.others(leader)[0]
    run.click("cut", behind)
    write(run, "new")
    run.caption(
        f"{behind} is cut off. The other two have committed the value new, and the writer has its response."
    )
    run.wait(200)
    run.click("read", behind)
    run.caption(
        f"A local read at {behind} returns {raft.requests[-1].value} at once. The node cannot know better."
    )
    run.wait(200)
    run.click("heal")
    run.until(raft.settled)
    run.click("read", behind)
    run.caption(f"The cut has healed, and the same read returns {raft.requests[-1].value}.")


def _confirmed_read(run: Run[Raft]) -> None:
    raft, old = run.model, prepare(run, "old")
    run.click("cut", old)
    run.until(lambda: raft.leader() != old and raft.settled())
    new = raft.leader()
    run.click("write", new, value="new")
    run.until(lambda: "new" in raft.acknowledged and old in raft.leaders(), within_ms=500)
    run.click("read", old)
    run.caption(
        f"{new} has taken over and committed new. A local read at the cut-off leader {old} returns old."
    )
    run.wait(1)
    run.click("confirmed-read", old)
    run.click("confirmed-read", new)
    at_old, at_new = raft.requests[-2:]
    run.wait(15)
    run.caption(
        "Both get a confirmed read. Before a leader responds, a majority must agree that it still leads."
    )
    run.until(lambda: at_new.value and at_old.tone == "bad")
    run.caption(
        f"{new} responded after one round trip. {old} found no majority, and returned an error, not an old value."
    )


LESSON: Final = Lesson(
    name="kraft-way",
    title="etcd and KRaft",
    question="What may a client believe when the cluster responds?",
    steps=(
        Step(
            title="Disk first, response second",
            text="etcd and Kafka's KRaft put every change into one Raft log. They respond when a majority has the "
            "change on disk.\n\nThese nodes run Quorate's code. Both followers have a disk that needs a second.",
            model=lambda seed, options: Raft(seed, {"voters": 3}),
            script=_durable,
        ),
        Step(
            title="Every change, once, in order",
            text="Kafka brokers are observers: they follow the log and do not vote. Each remembers its position, "
            "so it can continue with any leader. A watch in etcd resumes from a revision in the same way.",
            model=lambda seed, options: Raft(seed, {"voters": 3, "observers": 2}),
            script=_observers,
        ),
        Step(
            title="A read that may be old",
            text="Any node can serve a read from its own copy without a single message. Kafka brokers serve Metadata "
            "requests like this, and etcd calls it a serializable read.",
            model=lambda seed, options: Raft(seed, {"voters": 3}),
            script=_local_read,
        ),
        Step(
            title="A read that is confirmed",
            text="Asking the leader is not enough, because it may have been replaced without knowing. A confirmed "
            "read costs one round trip to a majority. etcd reads like this by default and calls it linearizable.",
            model=search(_confirmed_read, voters=3),
            script=_confirmed_read,
        ),
    ),
    answer="An acknowledged write survives the loss of any minority. Observers see committed changes in order. "
    "A local read may be old; a confirmed read includes every write acknowledged before it.",
    challenge="Crash the new leader's only follower, then try a write and both reads. Which still gets a response?",
    words=(("observer", "A node that copies committed entries and has no vote."), *GLOSSARY),
)
