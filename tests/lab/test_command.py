"""`quorate lab` without a browser: scenarios, exports and bad arguments."""

import re
import socket
import subprocess
import sys
import textwrap

import pytest

from quorate.cli import app
from quorate.lab.lessons.menu import lessons
from quorate.lab.page.scenario_file import load_scenario
from quorate.metadata.command_errors import Refused, WrongUsage
from tests import ROOT
from tests.rigs.commands import quorate

MANUAL = (ROOT / "docs/lab.md").read_text(encoding="utf-8")


@pytest.fixture
def scenario(tmp_path):
    path = tmp_path / "mine.py"
    path.write_text(textwrap.dedent(re.search(r"^    OPTIONS.*?\n(?=\S)", MANUAL, re.M | re.S)[0]))
    return path


def test_the_manual_lists_every_lesson():
    assert [lesson.name for lesson in lessons() if f"| `{lesson.name}` |" not in MANUAL] == []


def test_the_last_caption_of_the_manuals_scenario_names_the_leader_in_the_picture(scenario):
    run = load_scenario(scenario).steps[0].play()

    assert run.captions[-1][1].startswith(f"{run.model.leader()} is the new leader")


@pytest.mark.slow
def test_the_menu_loads_without_importing_the_controller():
    program = "import sys, quorate.lab.lessons.menu as menu; menu.lessons(); print(*sys.modules)"

    assert (
        "quorate.controller"
        not in subprocess.check_output([sys.executable, "-c", program], text=True).split()
    )


@pytest.mark.slow
def test_the_manuals_scenario_gives_the_same_page_in_every_process(scenario, tmp_path):
    option, export = ["--scenario", str(scenario)], ["export", str(tmp_path)]
    app.run(["lab", *option, *export])
    first = (tmp_path / "scenario.html").read_text()

    quorate("lab", *export, *option, env={"PYTHONHASHSEED": "5"}).checked()

    assert "write hello: acknowledged" in first
    assert (tmp_path / "scenario.html").read_text() == first


def test_only_a_task_asks_for_a_click_or_a_slider():
    texts = [step.text for lesson in lessons() for step in lesson.steps]

    assert [
        text
        for text in texts
        if re.search(r"\b(click|drag|slider|raise|give the|change the|set both)", text, re.I)
    ] == []


def test_an_export_overwrites_no_other_page(scenario, tmp_path):
    (tmp_path / "index.html").write_text("mine")

    with pytest.raises(Refused, match="not a page of the lab"):
        app.run(["lab", "export", str(tmp_path), "--scenario", str(scenario)])
    assert (tmp_path / "index.html").read_text() == "mine"


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("", "neither a function"),
        ("def scenario(run)\n", "SyntaxError.*line 1"),
        ("def scenario(run):\n    run.click('crash', 'n9')", "line 2\n.*no node 'n9'"),
        ("def scenario(run):\n    run.until(lambda: False, 50)", "line 2\n.*did not hold"),
        ("def scenario(run):\n    run.wait(0.5)\n    run.wait(1)", "line 2\n.*whole milliseconds"),
        ("OPTIONS = {'voters': 50}\ndef scenario(run): pass", "from 1 to 7, not 50"),
    ],
)
def test_a_mistake_in_a_scenario_is_named(scenario, source, words):
    scenario.write_text(source)

    with pytest.raises(WrongUsage, match=words):
        load_scenario(scenario)


def test_an_unknown_state_and_an_occupied_port_are_refused():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        with pytest.raises(WrongUsage, match="no lesson 'rafd'"):
            app.run(["lab", "--no-browser", "--port", port, "--open", "rafd"])
        with pytest.raises(Refused, match=port):
            app.run(["lab", "--no-browser", "--port", port])
