"""States, their texts, and the runs that they give."""

import base64
import contextlib
import random
import zlib

import attrs
import pytest

from quorate.lab.lessons.menu import lessons
from quorate.lab.model import Click, LabError
from quorate.lab.replay import find_step, replay
from quorate.lab.run import MAX_RUN_MS, Run
from quorate.lab.state import State, from_document, from_text
from quorate.metadata.errors import InvariantViolated
from tests.rigs.sizes import size

MENU = lessons()
STATE = State("cluster", 1, 7, {"voters": 3}, (Click(900, "write", ("n1",), "<ü> ✓"),), 1000)
each_lesson = pytest.mark.parametrize("lesson", MENU, ids=lambda lesson: lesson.name)


@pytest.mark.slow
@each_lesson
def test_a_replay_matches_the_run_of_its_script(lesson):
    most = 7 if lesson.name == "raft" else 6
    assert lesson.name == "cluster" or (3 <= len(lesson.steps) <= most and lesson.answer and lesson.challenge)
    for step in lesson.steps:
        alone = attrs.evolve(lesson, steps=(attrs.evolve(step, tables=None),))
        run = replay([alone], State(lesson.name))
        assert run["notice"] == ""
        if run["violation"] is None:
            assert run["lines"] == [attrs.asdict(line) for line in step.play().model.lines]


@pytest.mark.sampled(2)
@each_lesson
def test_any_offered_click_can_be_applied(lesson):
    for number, step in enumerate(lesson.steps * size(1, full=20)):
        rng, run = random.Random(number), Run(step.model(step.seed, step.defaults))
        names = [node.name for node in run.model.scene().nodes]
        # Some steps of other lessons violate an invariant on purpose.
        is_safe = lesson.name in ("raft", "kraft-way", "cluster")
        with contextlib.nullcontext() if is_safe else contextlib.suppress(InvariantViolated):
            for _ in range(40 if names and run.model.actions else 0):
                action = rng.choice(run.model.actions)
                nodes = [rng.choice(names)] if action.when or action.name == "cut" else []
                with contextlib.suppress(LabError):
                    run.click(action.name, *nodes, value=rng.choice(action.choices or "ab"))
                    assert run.outcome().text, run.clicks[-1]
                run.wait(rng.choice([0, 10, 300]))
            assert run.clicks or not (names and run.model.actions)


def test_a_click_keeps_the_past_and_ends_the_script():
    scripted = replay(MENU, State("raft", 6))
    at_ms = scripted["captions"][2]["at_ms"]
    leader = scripted["clicks"][0]["nodes"]

    changed = replay(MENU, State("raft", 6, clicks=(Click(at_ms, "read", leader),)))

    past = [line for line in scripted["lines"] if line["at_ms"] <= at_ms]
    assert changed["lines"][: len(past)] == past
    assert changed["captions"] == scripted["captions"][:3]
    assert changed["clicks"][-1]["action"] == "read"
    assert ("X", "committed") in [(entry["text"], entry["state"]) for entry in changed["entries"]]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("place", "clicks", "first", "last"),
    [
        ("split-brain/2", ["write n3"], "Your write v at n3: waiting for a majority.", "acknowledged."),
        ("split-brain/2", ["crash n4", "write n3"], "waiting", "not acknowledged: leadership lost."),
        ("split-brain/2", ["write n4"], "rejected: not the leader.", "rejected: not the leader."),
        ("split-brain/2", ["read n1"], "Your read at n1: A (out of date).", "A (out of date)."),
        ("split-brain/2", ["confirmed-read n3"], "Your confirmed read at n3: waiting", ": Y."),
        ("split-brain/2", ["crash n4"], "n4 crashes", "n4 crashes"),
        ("split-brain/2", ["heal"], "The cut heals.", "The cut heals."),
        ("split-brain/4", ["write n3", "heal"], "The cut is healed.", "The cut is healed."),
        ("split-brain/4", ["heal", "write n3"], "Your write v at n3", "acknowledged, and then lost."),
        ("agreement/1", ["write x2"], "rejected: not the leader.", "rejected: not the leader."),
        ("agreement/1", ["write n1"], "waiting for a majority.", "acknowledged."),
        ("agreement/1", ["cut x1 n1"], "A cut separates x1, n1", "A cut separates x1, n1"),
        ("quorums/1", ["write writer"], "waiting for 3 of 5 replicas.", "acknowledged."),
        ("quorums/4", ["read reader"], "waiting for 3 of 5 replicas.", "failed."),
        ("paxos/1", ["write P2"], "It knows no chosen value yet.", "The chosen value is tea."),
        ("paxos/5", ["write n2"], "waiting.", "acknowledged."),
        ("zookeeper/5", ["write c2"], "not stored so far.", "stored with token 7."),
        ("zookeeper/5", ["write c3"], "rejected: not the leader.", "rejected: not the leader."),
    ],
)
def test_the_frames_tell_the_outcome_of_the_latest_click(place, clicks, first, last):
    state = from_text(place)
    at_ms = find_step(MENU, state).play().now_ms
    own = tuple(
        Click(at_ms, action, tuple(nodes), "v" * (action == "write"))
        for action, *nodes in map(str.split, clicks)
    )

    frames = replay(MENU, attrs.evolve(state, clicks=own))["frames"]

    told = [frame["outcome"]["text"] for frame in frames if frame["at_ms"] >= at_ms]
    assert first in told[0]
    assert last in told[-1]


def test_a_run_cannot_continue_beyond_its_time_limit():
    run = replay(MENU, State("cluster", options={"voters": 1}, at_ms=MAX_RUN_MS - 1))

    assert (run["end_ms"], run["can_continue"]) == (MAX_RUN_MS, False)


@pytest.mark.parametrize(
    "form", ["{}{}", " '{}\n  {}'.", "http://127.0.0.1:1/#{}{}", "quorate lab --open {}{}"]
)
def test_a_state_text_survives_being_pasted(form):
    assert from_text(form.format(STATE.text()[:20], STATE.text()[20:])) == STATE


def test_a_truncated_or_oversized_state_text_is_rejected():
    text = STATE.text()
    inflated = base64.urlsafe_b64encode(zlib.compress(b"[1]" + b" " * 1_000_000)).decode()
    for damaged in ["", "raft.é", f"raft.{inflated}", *(text[:end] for end in range(9, len(text)))]:
        with pytest.raises(LabError, match="incomplete or damaged"):
            from_text(damaged)


def test_a_state_of_another_version_gets_a_notice():
    assert (
        "the run may differ" in replay(MENU, from_text(attrs.evolve(STATE, version="0.0.1").text()))["notice"]
    )


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"lesson": "rafd"}, "The lessons are: raft"),
        ({"step": 0}, "steps 1 to 1"),
        ({"seed": "x"}, "not a state"),
        ({"options": {"voters": 50}}, "6, 7, not 50"),
        ({"options": {"voters": 3.0}}, "not a state"),
        ({"options": {"nodes": 3}}, "no option"),
        ({"at_ms": 10**9}, "at most 120000"),
        ({"clicks": [[50, "heal", [], ""]] * 1000}, "at most 100 clicks"),
        ({"clicks": [[60, "heal", [], ""], [50, "heal", [], ""]]}, "must ascend"),
        ({"clicks": [[50, "crash", [[]], ""]]}, "damaged"),
        ({"clicks": [[50, "burn", [], ""]]}, "no action"),
        ({"clicks": [[50, "crash", ["n9"], ""]]}, "no node"),
        ({"clicks": [[50, "crash", [], ""]]}, "takes one of"),
        ({"clicks": [[50, "restart", ["n1"], ""]]}, "n1 is up"),
        ({"clicks": [[50, "cut", [], ""]]}, "each side"),
        ({"clicks": [[50, "loss", [], "x"]]}, "takes one of"),
        ({"clicks": [[50, "write", ["n1"], "\ud800"]]}, "printable"),
    ],
)
def test_an_invalid_state_is_rejected_with_a_reason(change, words):
    with pytest.raises(LabError, match=words):
        replay(MENU, from_document({"lesson": "cluster"} | change))
