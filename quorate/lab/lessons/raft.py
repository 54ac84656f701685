"""The Raft lesson: election, replication, failover, split vote, log repair, figure 8 of the paper, pre-votes."""

import contextlib
import functools
from collections.abc import Callable
from typing import Final

from quorate.lab.lesson import Lesson, Step
from quorate.lab.model import LabError, Options
from quorate.lab.models import paper_roles
from quorate.lab.models.raft import Raft
from quorate.lab.run import Run
from quorate.metadata.errors import InvariantViolated
from quorate.raft.core.transitions import TRANSITIONS

ROLES: Final = tuple((role.value, why.value, to.value) for (role, why), to in TRANSITIONS.items())
GLOSSARY: Final = (
    ("follower", "A node that copies the leader's log, and votes when it is asked."),
    ("candidate", "A node that asks for votes to become the leader."),
    ("leader", "The node that accepts writes. An epoch has at most one."),
    (
        "heartbeat",
        "A message that shows a follower that the leader is alive. Here it is the response to a fetch.",
    ),
    ("voter", "A node that takes part in elections and counts towards a majority."),
    ("majority", "More than half of all voters, running or not: 3 of 5, or 2 of 3."),
    (
        "epoch (term)",
        "The number of an election. It only grows. Kafka says epoch, and the Raft paper says term.",
    ),
    ("★", "The entry that a new leader writes first in its epoch."),
    ("committed", "Safe on the disks of a majority: every later leader will have this entry."),
    ("acknowledged", "The client has been told that its write succeeded."),
    ("pre-vote", "A trial election that changes nothing. A node that holds one is prospective."),
    ("unattached", "A follower that knows no leader."),
    ("resigned", "A former leader that has stepped down."),
)


def write(run: Run[Raft], value: str) -> None:
    """Writes at the leader and waits until its side has applied the value."""
    run.click("write", run.model.leader(), value=value)
    run.until(run.model.settled)


def prepare(run: Run[Raft], *values: str) -> str:
    """Begins a step with a leader and these committed values. Returns the leader."""
    run.until(run.model.settled)
    for value in values:
        write(run, value)
    run.wait(100)
    run.begin()
    run.wait(200)
    return run.model.leader()


def search(script: Callable[[Run[Raft]], object], **options: int) -> Callable[[int, Options], Raft]:
    """Returns a model factory that tries successive seeds until everything that the script awaits happens."""

    @functools.lru_cache(maxsize=16)
    def find(first: int) -> int:
        for seed in range(first, first + 200):
            with contextlib.suppress(LabError):
                with contextlib.suppress(InvariantViolated):  # a broken invariant is worth showing too
                    script(Run(Raft(seed, options)))
                return seed
        raise LabError(f"None of the 200 seeds from {first} shows this step. Try another seed.")

    return lambda seed, _: Raft(find(seed), options)


def _await_next_leader(run: Run[Raft], epoch: int) -> None:
    """Waits for a leader of the next epoch. Fails after a split vote, so that `search` skips that seed."""
    raft = run.model
    run.until(raft.leader)
    run.until(lambda: raft.epoch(raft.leader()) == epoch + 1, within_ms=0)


def _await_message(run: Run[Raft], label: str) -> None:
    """Runs until the next message with this label is in flight."""
    messages, already_sent = run.model.messages, len(run.model.messages)
    run.until(lambda: any(message.label == label for message in messages[already_sent:]))
    run.wait(15)


def _election(run: Run[Raft]) -> None:
    raft = run.model
    run.caption(
        "All five nodes start as followers. The ring around each is a timer: it waits to hear from a leader."
    )
    _await_message(run, "vote?")
    first = raft.in_role("candidate")[0]
    run.until(lambda: len(raft.in_role("unattached")) == 4, within_ms=0)
    run.caption(f"{first}'s timer ran out first. It becomes a candidate and asks the others for their votes.")
    _await_message(run, "yes")
    run.caption(
        "Every election has a number, its epoch (term). This is epoch 1, and each node has one vote in it."
    )
    run.until(lambda: raft.leader() == first, within_ms=100)
    run.wait(15)
    run.caption(
        f"{first} has a majority, at least 3 of 5 votes, and is the leader. No rival can win this epoch."
    )
    run.until(raft.settled)
    _await_message(run, "heartbeat")
    run.caption(
        "The leader sends heartbeats. Each one refills a follower's timer, so no new election starts."
    )
    _await_message(run, "fetch")
    run.caption(
        "Here a follower asks for each heartbeat with a fetch, the small dot. In the Raft paper it only listens."
    )


def _replication(run: Run[Raft]) -> None:
    raft, leader = run.model, prepare(run)
    run.click("write", leader, value="A")
    run.wait(12)
    run.caption(
        f"A client writes A. {leader} appends it to its log and sends it out. The client has to wait."
    )
    run.until(lambda: len(raft.holders("A")) >= 3)
    run.wait(12)
    run.caption("Each follower writes A to its disk first, and reports that with its next fetch.")
    run.until(lambda: raft.acknowledged)
    run.caption(
        f"{leader} knows that a majority has A on disk. A is committed, and the client gets its response."
    )
    run.until(raft.settled)
    run.caption("The followers learn of the commit from the leader's next response.")


def _failover(run: Run[Raft]) -> None:
    raft, old = run.model, prepare(run, "A")
    behind = raft.others(old)[0]
    run.click("crash", behind)
    write(run, "B")
    run.caption(f"{behind} is down and has missed B. The other four are a majority, so B is committed.")
    run.wait(100)
    run.click("crash", old)
    run.click("restart", behind)
    run.caption(
        f"The leader {old} crashes, and {behind} returns. If {behind} became the leader, B would be lost."
    )
    _await_next_leader(run, raft.epoch(old))
    run.wait(15)
    run.caption(
        f"{raft.leader()} wins. {behind} could not: a node never votes for a log that is behind its own."
    )
    run.until(raft.settled)
    run.caption(f"B has survived, and {behind} has fetched it from the new leader.")


def _vote_is_split(raft: Raft) -> bool:
    epochs = [raft.epoch(name) for name in raft.in_role("candidate")]
    return len(epochs) == 2 and epochs[0] == epochs[1]


def _split_vote(run: Run[Raft]) -> None:
    raft, leader = run.model, prepare(run)
    run.click("crash", leader)
    run.caption(f"The leader {leader} crashes. Both followers will notice at almost the same time.")
    run.until(lambda: _vote_is_split(raft), within_ms=1000)
    first, second = raft.in_role("candidate")
    epoch = raft.epoch(first)
    run.caption(
        f"{first} and {second} both stand in epoch {epoch}. Each has voted for itself and must reject the other."
    )
    run.until(lambda: not _vote_is_split(raft))
    run.caption(
        f"Epoch {epoch} will never have a leader. Each has picked a random wait before it tries again."
    )
    _await_next_leader(run, epoch)
    run.until(raft.settled)
    run.caption(
        f"{raft.leader()} was quicker and leads epoch {raft.epoch(raft.leader())}. The tie cost only time."
    )


def _repair(run: Run[Raft]) -> None:
    raft, old = run.model, prepare(run, "A")
    run.click("cut", old)
    run.click("write", old, value="X")
    run.click("write", old, value="Y")
    run.wait(100)
    run.caption(f"The leader {old} is cut off. It appends X and Y, which reach no other disk.")
    run.until(lambda: raft.leader() != old and raft.settled())
    write(run, "B")
    run.caption(f"The others have elected {raft.leader()} and committed B. After A, the logs disagree.")
    run.wait(100)
    run.click("heal")
    run.until(lambda: not raft.holders("X"))
    run.caption(
        f"The cut has healed. The leader tells {old} where their logs differ, and {old} deletes X and Y."
    )
    run.until(raft.settled)
    run.caption("The logs are equal again. X and Y were never acknowledged, so no promise was broken.")


def _old_epoch(run: Run[Raft]) -> None:
    raft, first = run.model, prepare(run)
    run.click("cut", first)
    run.click("write", first, value="X")
    run.wait(100)
    run.click("crash", first)
    run.click("heal")
    run.caption(f"{first} wrote X to its own disk in epoch {raft.epoch(first)}, and crashed.")
    run.until(raft.leader)
    second = raft.leader()
    run.wait(28)  # longer than a flush, shorter than any message
    run.click("crash", second)
    run.click("restart", first)
    run.caption(
        f"{second} won epoch {raft.epoch(second)}, wrote its ★ in the same place, and crashed. {first} is back."
    )
    run.until(lambda: len(raft.holders("X")) == 2)
    run.wait(46)  # the follower's report has arrived
    run.caption(
        f"{first} leads again and has copied X. Two of three disks have X, yet {first} does not commit it."
    )
    run.wait(1)
    run.click("crash", first)
    run.click("restart", second)
    run.until(raft.leader)
    run.caption(f"Here is why. {first} crashes, and {second} wins: its last entry has a higher epoch than X.")
    run.wait(1)
    run.click("restart", first)
    run.until(raft.settled)
    run.caption(
        f"X is gone from every disk. It would have been safe only once {first}'s new ★ was on a majority too."
    )


def _pre_vote(run: Run[Raft]) -> None:
    raft, leader = run.model, prepare(run)
    lonely, epoch = raft.others(leader)[0], raft.epoch(leader)
    run.click("cut", lonely)
    run.caption(
        f"{lonely} is cut off. If it started a new epoch now, its return would depose the leader {leader}."
    )
    run.until(lambda: raft.in_role("prospective") == [lonely])
    run.wait(15)
    run.caption(
        f"{lonely}'s timer ran out. It is prospective, and asks for pre-votes: would you vote for me?"
    )
    run.wait(1000)
    run.click("heal")
    run.until(lambda: len(raft.in_role("follower")) == 4)
    run.caption(
        f"{lonely} got no pre-votes and stayed in epoch {epoch}. It is back, and {leader} still leads."
    )
    run.wait(600)
    run.click("crash", leader)
    run.until(lambda: raft.in_role("candidate"))
    candidate = raft.in_role("candidate")[0]
    run.wait(15)
    run.caption(
        f"{leader} has crashed. This time a majority grants its pre-votes, and {candidate} starts epoch {epoch + 1}."
    )
    _await_next_leader(run, epoch)
    run.until(lambda: raft.leader() == candidate, within_ms=0)
    run.until(raft.settled)
    run.caption(
        f"{candidate} leads epoch {epoch + 1}. The elections of the earlier steps began with pre-votes too."
    )


def _three_voters(seed: int, options: Options) -> Raft:
    return Raft(seed, {"voters": 3, "paper_words": 1, **options})


LESSON: Final = Lesson(
    name="raft",
    title="Raft",
    question="How do several machines keep one log when any of them can fail?",
    steps=(
        Step(
            title="Elect a leader",
            text="A node is a follower, a candidate or the leader. The leader sends heartbeats. A follower that hears "
            "none starts an election, and with it a new epoch (term).\n\nEvery node here runs the Raft code of a "
            "real Quorate controller.",
            task="Click a node at any moment to crash it.",
            model=search(_election, calm_elections=1, paper_words=1),
            script=_election,
            speed=0.4,
            transitions=paper_roles.TRANSITIONS,
        ),
        Step(
            title="Commit a write",
            text="Only the leader accepts writes. Watch the entry go from memory to disk to committed.\n\nIn the "
            "Raft paper the leader pushes entries. Here, as in Kafka, the followers fetch them.",
            model=lambda seed, options: Raft(seed, {"paper_words": 1}),
            script=_replication,
        ),
        Step(
            title="Lose the leader",
            text="A committed entry is on a majority, and a new leader needs the votes of a majority. Two majorities "
            "always share a node, and that node rejects a candidate that lacks the entry.",
            model=search(_failover, calm_elections=1, paper_words=1),
            script=_failover,
            transitions=paper_roles.TRANSITIONS,
        ),
        Step(
            title="Split the vote",
            text="Two candidates can stand at once, so that neither gets a majority. Random timeouts break the tie. "
            "The lab has searched for a run of three nodes in which this happens.",
            model=search(_split_vote, voters=3, paper_words=1),
            script=_split_vote,
            transitions=paper_roles.TRANSITIONS,
        ),
        Step(
            title="Repair a log",
            text="A leader that loses contact can collect entries that no other node has. When it returns, "
            "the present leader's log wins.",
            model=_three_voters,
            script=_repair,
        ),
        Step(
            title="Counting is not enough",
            text="A leader counts copies only for entries of its own epoch. Older entries are committed along with "
            "those, which is why every leader starts by writing a ★.\n\nThis run shows the danger of figure 8 in "
            "the Raft paper. Each fetch carries one entry.",
            model=lambda seed, options: _three_voters(seed, {"one_entry_per_fetch": 1}),
            script=_old_epoch,
        ),
        Step(
            title="Ask first: pre-votes",
            text="So far the picture has left out one thing. Before a node becomes a candidate, it holds a trial "
            "election that changes no epoch. Only the successor that a resigning leader names skips it.\n\n"
            "From here on the roles have Kafka's names. A follower is prospective during the trial, unattached "
            "while it knows no leader, and resigned if it has just stepped down.",
            model=search(_pre_vote, calm_elections=1),
            script=_pre_vote,
            transitions=ROLES,
        ),
    ),
    answer="One leader for each epoch orders the writes. Electing and committing both need a majority, and any two "
    "majorities overlap, so every new leader has every committed entry.",
    challenge="In step 6, go to the moment when two disks have X, and click Local read on any node. That cancels "
    "the script's crash. Which entry must be copied before X is committed?",
    words=GLOSSARY,
)
