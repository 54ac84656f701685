"""The lesson on leader election with ZooKeeper: ephemeral sequential znodes, the herd effect, and fencing."""

from typing import Final

import attrs

from quorate.lab.lesson import Lesson, Slider, Step
from quorate.lab.model import Options
from quorate.lab.models.zookeeper import ZooKeeperElection
from quorate.lab.run import Run
from quorate.lab.scene import Table

Election = Run[ZooKeeperElection]

_CANDIDATES: Final = Slider("candidates", "Candidates", (3, 4, 5, 6), 4)
_FENCE: Final = Slider("fence", "The store", (0, 1), 0, names=("takes every write", "checks the token"))


def _queue_up(run: Election) -> None:
    run.caption("Each candidate opens a session with ZooKeeper and creates a znode. ZooKeeper numbers them.")
    run.until(run.model.leaders)
    run.caption("c1 has the lowest number, so it leads. The candidates never send a message to each other.")
    run.until(run.model.settled)
    run.caption("Every other candidate watches the znode just before its own. The arrows show the watches.")
    run.wait(1000)


def _crash(run: Election, name: str, caption: str) -> None:
    """Crashes a candidate and runs until ZooKeeper fires the watches."""
    woken = run.model.woken
    run.wait(300)
    run.click("crash", name)
    run.caption(caption)
    run.until(lambda: run.model.woken > woken)


def _succession(run: Election) -> None:
    run.until(run.model.settled)
    run.begin()
    run.caption("c1 leads, and the others wait in line. The small dots are the pings of their sessions.")
    _crash(run, "c2", "c2 crashes in the middle of the queue. Its znode stays until its session ends.")
    run.until(run.model.settled)
    run.caption("c3 was woken and listed the queue again. c1 is still ahead of it, so c3 now watches c1.")
    _crash(run, "c1", "Now the leader crashes. No candidate leads until ZooKeeper ends its session.")
    run.until(run.model.settled)
    run.caption("ZooKeeper deleted the leader's znode and woke only c3. c3 has the lowest number and leads.")
    run.wait(500)


def _herd(run: Election) -> None:
    run.until(run.model.settled)
    run.begin()
    run.caption("Each arrow is a watch. Count those that point at the leader c1.")
    _crash(run, "c1", "The leader crashes, and its session runs out.")
    run.wait(20)
    run.caption(f"Its znode is gone. ZooKeeper wakes {run.model.woken} of the candidates.")
    run.until(run.model.settled)
    run.caption(f"c2 leads. Candidates that were woken for nothing: {run.model.woken - 1}.")
    run.wait(500)


def _herd_sizes(seed: int, options: Options) -> list[Table]:
    def woken(candidates: int, herd: int) -> str:
        run = Run(ZooKeeperElection(seed, {"candidates": candidates, "herd": herd}))
        _herd(run)
        return str(run.model.woken)

    rows = tuple((str(count), woken(count, 0), woken(count, 1)) for count in (3, 10, 30))
    columns = ("Candidates", "Each watches its predecessor", "All watch the leader")
    return [
        Table("Candidates woken by the leader's crash", columns, rows, "Each figure is counted in a run.")
    ]


def _paused_leader(run: Election) -> None:
    model = run.model
    run.until(model.settled)
    run.click("write", "c1", value="old")
    run.wait(100)
    run.begin()
    run.click("pause", "c1")
    run.caption(
        'c1 has checked that it leads and is about to write "old". Then it freezes, and its pings stop.'
    )
    run.until(lambda: "c2" in model.leaders())
    run.caption("ZooKeeper has ended the silent session, and c2 leads. The frozen c1 knows nothing of that.")
    run.click("write", "c2", value="new")
    run.until(model.puts)
    run.wait(300)
    run.caption('c2 has written "new". Now c1 wakes and continues where it stopped: it sends its write.')
    run.wait(100)
    run.click("resume", "c1")
    run.until(lambda: model.rejected or model.damage())
    if model.rejected:
        old, new = model.rejected[0].token, model.puts()[0].token
        run.caption(f'The store has seen token {new}, so it rejects token {old}. The value stays "new".')
    else:
        run.caption(
            'The store takes "old" after "new". The election was correct, and the data is still wrong.'
        )
    run.until(model.settled)


LESSON: Final = Lesson(
    name="zookeeper",
    title="ZooKeeper",
    question="How do processes elect a leader without a vote, and what if the leader was only asleep?",
    steps=(
        Step(
            title="The lowest number leads",
            text="ZooKeeper keeps a small tree of entries, called znodes. Each candidate creates one that "
            "is sequential and ephemeral: ZooKeeper gives it the next number, and deletes it when the "
            "owner's session ends.\n\n"
            "The node zk runs Quorate's real ZooKeeper service. It stands for an ensemble, whose "
            "servers agree by majority among themselves.",
            model=ZooKeeperElection,
            script=_queue_up,
            sliders=(_CANDIDATES,),
        ),
        Step(
            title="Each watches its predecessor",
            text="Pings keep a session alive. After a little more than 3 seconds of silence "
            "ZooKeeper ends the session, deletes its znode, "
            "and notifies the candidate that watches it.\n\n"
            "A notification does not make a leader. The deleted znode may have been in the middle of "
            "the queue, so the candidate must list the queue again.",
            model=ZooKeeperElection,
            script=_succession,
            sliders=(_CANDIDATES,),
        ),
        Step(
            title="The herd",
            text="It seems simpler to let every candidate watch the leader's znode. The same candidate "
            "wins. But each change of leader now wakes all of them, and all list the whole queue at "
            "the same moment.",
            task="Move the slider to compare both ways.",
            model=ZooKeeperElection,
            script=_herd,
            sliders=(
                Slider("herd", "Candidates watch", (0, 1), 1, names=("their predecessor", "the leader")),
                attrs.evolve(_CANDIDATES, default=5),
            ),
            tables=_herd_sizes,
        ),
        Step(
            title="The leader was only asleep",
            text="Only the leader may write to the store. But a process can freeze at any line, for "
            "example in a long garbage collection. ZooKeeper cannot tell that from a crash.\n\n"
            "Another check before the write does not help: the freeze can come just after the last "
            "check.",
            model=ZooKeeperElection,
            script=_paused_leader,
            sliders=(_FENCE,),
        ),
        Step(
            title="The fence",
            text="Each leader sends a token with its writes: the id of the ZooKeeper transaction that "
            "created its znode. A later leader always has a higher token. The store remembers the "
            "highest token and rejects lower ones.\n\n"
            "Kafka's controller epoch and Raft's epoch are such tokens too.",
            model=ZooKeeperElection,
            script=_paused_leader,
            sliders=(attrs.evolve(_FENCE, default=1),),
        ),
    ),
    answer="ZooKeeper puts the candidates in one order, and the first leads for as long as its "
    "session lasts. A session can end while its owner lives, so the protected resource must "
    "reject the tokens of old leaders.",
    challenge="Cut the leader off instead of freezing it. Does it stop leading before the next "
    "candidate starts? Then crash zk: can any candidate lead without it?",
    words=(
        ("znode", "An entry in ZooKeeper's tree."),
        ("session", "A client's lease with ZooKeeper. Pings renew it."),
        ("watch", "A request for one notification when a znode changes or is deleted."),
        ("token", "A number that grows with each new leader."),
    ),
)
