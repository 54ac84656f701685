"""Defines the lab lesson on why consensus is needed. It runs primary-backup replication beside Raft under message
loss, duplication, reordering, a leader crash and delay.
"""

from quorate.lab.lesson import Lesson, Step
from quorate.lab.model import Options
from quorate.lab.models.beside_raft import BesideRaft, await_leaders, write_to_both
from quorate.lab.models.no_majority import NoMajority
from quorate.lab.run import Run


def _side_by_side_model(seed: int, options: Options) -> BesideRaft:
    return BesideRaft(seed, options, NoMajority, "No consensus", "x")


def _begin(run: Run[BesideRaft]) -> None:
    await_leaders(run)
    run.begin()


def _write(run: Run[BesideRaft], values: str) -> None:
    for value in values:
        write_to_both(run, value)
        run.wait(30)


def _compare(run: Run[BesideRaft], cause: str, remedy: str) -> None:
    await_leaders(run)
    damage = run.model.other.damage()
    run.caption(f"Left: {cause} {damage}" if damage else "Left: no harm this time. Try another seed.")
    run.wait(300)
    run.caption(f"Right: {remedy}")
    run.wait(300)


def _no_fault(run: Run[BesideRaft]) -> None:
    _begin(run)
    run.caption("Both leaders get the writes A, B and C. x1 acknowledges at once. Raft waits for a majority.")
    _write(run, "ABC")
    await_leaders(run)
    run.caption("All six logs hold A, B, C. While nothing fails, consensus only seems to cost time.")
    run.wait(300)


def _crash(run: Run[BesideRaft]) -> None:
    model = run.model
    _begin(run)
    leaders = model.leaders()
    run.caption("Both leaders get the write A. Each will crash just after it has acknowledged A.")
    write_to_both(run, "A")
    run.until(lambda: model.other.acknowledged)
    run.click("crash", leaders[0])
    run.until(lambda: model.raft.acknowledged)
    run.click("crash", leaders[1])
    run.caption("Both clients believe that A is safe. Look at the logs: which running nodes have it?")
    await_leaders(run)
    _write(run, "B")
    for name in leaders:
        run.click("restart", name)
    _compare(
        run,
        "the new leader never had A, and x1 took its log.",
        "a majority had A, and only a node with A could win the election.",
    )


def _write_under_fault(run: Run[BesideRaft], fault: str, value: str, caption: str) -> None:
    _begin(run)
    run.click(fault, value=value)
    run.caption(f"{caption} Both leaders get A, B and C.")
    _write(run, "ABC")
    run.wait(600)
    run.click(fault, value="0")


def _loss(run: Run[BesideRaft]) -> None:
    _write_under_fault(run, "loss", "30", "Both networks lose 30% of their messages.")
    _compare(
        run,
        "a copy was lost, and no node noticed the gap.",
        "a follower asks again from the end of its log, so a loss only costs time.",
    )


def _duplication(run: Run[BesideRaft]) -> None:
    _write_under_fault(run, "duplicate", "60", "Both networks deliver many messages twice.")
    _compare(
        run,
        "a follower appended a copy twice.",
        "each entry has one offset, so a second copy changes nothing.",
    )


def _reordering(run: Run[BesideRaft]) -> None:
    _write_under_fault(run, "reorder", "300", "Messages now overtake each other in both networks.")
    _compare(
        run,
        "the followers appended in the order of arrival.",
        "the leader's offsets fix the order, and every log has A, B, C.",
    )


def _delay(run: Run[BesideRaft]) -> None:
    model = run.model
    _begin(run)
    run.click("delay", value="1000")
    run.caption("Every message now takes one second longer. No node has crashed, and no message is lost.")
    run.until(lambda: len(model.other.leaders()) > 1)
    run.caption(
        "x2 takes the silence for a crash and promotes itself. Clients write A to x1, B to x2, and both to Raft."
    )
    for name, value in zip(model.other.leaders(), "AB", strict=False):
        run.click("write", name, value=value)
        run.click("write", model.raft.leader() or "n1", value=value)
    run.click("delay", value="0")
    run.wait(1200)
    _compare(
        run,
        "two leaders acknowledged writes, and one had to give way.",
        "a timeout alone makes no leader. Raft responds late or with an error, and keeps what it acknowledged.",
    )


LESSON = Lesson(
    name="agreement",
    title="Why consensus",
    question="A leader could simply copy each write to its followers. What goes wrong?",
    steps=(
        Step(
            title="Nothing fails",
            text="Two separate clusters get the same writes. On the left, x1 to x3 use no consensus: the "
            "leader acknowledges a write alone and sends copies with its next heartbeat. A follower "
            "that hears no leader promotes itself.\n\n"
            "On the right, n1 to n3 run Quorate's Raft. Each later step adds one fault to both.",
            model=_side_by_side_model,
            script=_no_fault,
        ),
        Step(
            title="Loss",
            text="A sender cannot know whether its message arrived. The left leader sends each copy once, "
            "and its followers append what they get. A Raft follower states in every fetch where its "
            "log ends.",
            model=_side_by_side_model,
            script=_loss,
        ),
        Step(
            title="Duplication",
            text="The usual cure for loss is to send again, and then some messages arrive twice. If a "
            'write means "add 10", a node that applies it twice has a different state from then on.',
            model=_side_by_side_model,
            script=_duplication,
        ),
        Step(
            title="Reordering",
            text="Each message arrives exactly once, but some are slower than others. Nodes that apply the "
            "same writes in a different order end with different values.\n\n"
            "Sequence numbers and retries would cure these three faults. The next two need more.",
            model=_side_by_side_model,
            script=_reordering,
        ),
        Step(
            title="Crash",
            text="An acknowledgement promises that a write will last. A leader that acknowledges alone "
            "cannot keep that promise: it may crash before a copy leaves. Raft acknowledges only what "
            "a majority has on disk.",
            model=_side_by_side_model,
            script=_crash,
        ),
        Step(
            title="Delay",
            text="A slow leader and a dead leader look the same: both are silent. So every timeout is "
            "sometimes wrong. Without a vote, that mistake makes a second leader. In Raft it costs at "
            "most an election.",
            model=_side_by_side_model,
            script=_delay,
        ),
    ),
    answer="Logs diverge and acknowledged writes disappear. Numbered entries cure loss, duplication "
    "and reordering. Crashes and delays need a majority for each write and each leader. With "
    "consensus, these faults cost time but no acknowledged data.",
    challenge="Turn on loss, duplication and random delay together, write to both leaders, and crash "
    "any nodes. You can stop Raft. Can you make it lose an acknowledged write?",
    words=(
        ("consensus", "Nodes decide on one sequence of values, and never change a decision."),
        ("acknowledged", "The client has been told that its write succeeded."),
        ("offset", "The position of an entry in the log."),
    ),
)
