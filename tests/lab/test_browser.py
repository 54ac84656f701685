"""The lab's page in Chromium, served by the real command."""

import contextlib
import shlex

import pytest
from playwright.sync_api import expect

from quorate.cli import app
from quorate.lab.lessons.menu import lessons
from quorate.lab.model import Click
from quorate.lab.page.site import exported_pages
from quorate.lab.state import MAX_CLICKS, State, from_text
from tests.rigs.browser import served_command
from tests.rigs.sizes import size

MARKUP = "<!--<script><img src=x>"
LAPTOP, PHONE = {"width": 1366, "height": 768}, {"width": 380, "height": 800}
LOW_LAPTOP = {"width": 1366, "height": 640}

# For each time: the texts of the labels, and what is covered by a label, as the browser has drawn it.
MEASURE_LABELS = """(times) => times.map((time) => {
  const [slider, stage] = ["time", "stage"].map((id) => document.getElementById(id));
  slider.value = time;
  slider.dispatchEvent(new Event("input"));
  stage.getAnimations({ subtree: true }).forEach((one) => one.finish());
  const boxes = (selector) => [...stage.querySelectorAll(selector)]
    .map((one) => ({ name: one.parentNode.textContent, box: one.getBoundingClientRect() }));
  const [labels, texts] = [boxes(".labels rect"), boxes(".labels text")];
  const others = [...labels, ...boxes(".halo, .role, .badge, .heading")];
  const meet = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  const holds = (a, b) => a.left <= b.left + 1 && b.right <= a.right + 1;
  return [labels.map((one) => one.name), labels.flatMap((one, index) => [
    ...others.filter((other) => other !== one && meet(one.box, other.box))
      .map((other) => `${one.name} covers ${other.name}`),
    ...holds(one.box, texts[index].box) && holds(stage.getBoundingClientRect(), one.box) ? [] : [`${one.name} is cut`],
  ])];
})"""

# Whether the middle of an element is in the window, and neither covered nor scrolled away.
IS_SEEN = """(element) => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}"""

# For each caption: by how many pixels the logs and the tables are higher than their room.
MEASURE_HIDDEN_ROWS = """(times) => times.map((time) => {
  const slider = document.getElementById("time");
  slider.value = time;
  slider.dispatchEvent(new Event("input"));
  return [...document.querySelectorAll("#logs, #tables")].map((one) => one.scrollHeight - one.clientHeight);
})"""

# At the highest speed, frames follow each other without a pause, and each counts as 100 ms.
FAST_FRAMES = """
let now = 0;
let planned = null;
window.cancelAnimationFrame = () => { planned = null; };
window.requestAnimationFrame = (draw) => {
  planned = draw;
  queueMicrotask(() => planned === draw && draw(now += 100));
};
addEventListener("DOMContentLoaded", () => {
  const speed = document.getElementById("speed");
  speed.selectedIndex = speed.length - 1;
  speed.dispatchEvent(new Event("change"));
});
"""


@pytest.fixture(scope="module")
def lab():
    with served_command("lab") as served:
        yield served


def ready(page):
    page.wait_for_selector("body[aria-busy=false]")


def open_paused(page, url):
    page.emulate_media(reduced_motion="reduce")
    page.goto(url)
    ready(page)


def node(page, name):
    return page.locator(f"[data-node={name}]")


def clicks(page):
    ready(page)
    return [(one.action, *one.nodes) for one in from_text(page.evaluate("location.hash")).clicks]


@pytest.fixture
def cluster(lab, page):
    """An empty cluster that has elected its leader."""
    open_paused(page, lab.entry_url(State("cluster", at_ms=4000).text()))
    return page


def test_the_first_page_plays_an_election_by_itself(lab, page):
    page.goto(lab.entry_url())
    page.select_option("#speed", "fastest")

    expect(page.locator(".node.leader")).to_have_count(1)
    expect(page.locator("#roles .occupied")).to_contain_text(["follower", "leader"])
    expect(page.locator("#menu a")).to_have_text([lesson.title for lesson in lessons()])


def test_the_tabs_fit_one_line_and_only_a_waiting_lesson_says_continue(lab, page):
    page.set_viewport_size({"width": 1280, "height": 720})
    page.add_init_script("window.requestAnimationFrame = () => 0")
    page.goto(lab.entry_url())
    controls = page.locator("#next, #player-state, #play")
    expect(controls).to_contain_text(["Skip", "Goes on in", "Pause"])
    page.keyboard.press("Space")
    expect(controls).to_have_text(["Continue", "Paused", "Play"])

    assert page.locator("#menu a").evaluate_all("tabs => new Set(tabs.map((tab) => tab.offsetTop)).size") == 1
    assert page.locator("#menu").evaluate("menu => menu.scrollWidth - menu.clientWidth") == 0


def check_labels(page, run):
    """At each caption and in the flight of some messages, every text is shown, and no label covers anything."""
    messages = [
        one for one in run["messages"] if one["kind"] != "heartbeat" and one["sent_ms"] >= run["begin_ms"]
    ]
    flights = {
        one["sent_ms"] + (one["arrives_ms"] - one["sent_ms"]) * part // 6
        for one in messages
        for part in (1, 3, 5)
    }
    times = sorted(flights)[:: len(flights) // size(8, full=1000) + 1] + [
        one["at_ms"] for one in run["captions"]
    ]
    times = [time for time in times if run["begin_ms"] <= time <= run["end_ms"]]
    for screen in (LAPTOP, PHONE):
        page.set_viewport_size(screen)
        page.wait_for_function("width => window.resizedTo === width", arg=screen["width"], polling=10)
        for time, (texts, faults) in zip(times, page.evaluate(MEASURE_LABELS, times), strict=True):
            flying = {
                one["label"]
                for one in messages
                if one["sent_ms"] < time < one["arrives_ms"] and not one["lost"]
            }
            assert (faults, flying - set(texts)) == ([], set()), (run["text"], screen, time)


ONLY_AT_FULL_SIZE = {"raft", "agreement", "paxos", "paxos-and-raft", "zookeeper", "zookeeper-mode-and-kraft"}
"""They take long in a browser. `test_captions.py` runs every lesson without one."""


@pytest.mark.parametrize(
    "lesson",
    [
        pytest.param(one, id=one.name, marks=pytest.mark.full if one.name in ONLY_AT_FULL_SIZE else ())
        for one in lessons()[:-1]
    ],
)
def test_every_lesson_plays_through_on_a_phone_screen_and_its_labels_cover_nothing(lab, page, lesson):
    page.add_init_script(FAST_FRAMES)
    page.add_init_script('addEventListener("resize", () => { window.resizedTo = innerWidth; })')
    page.set_viewport_size(PHONE)
    runs = []
    page.on("response", lambda response: response.url.endswith("/api/run") and runs.append(response))
    page.goto(lab.entry_url(lesson.name))

    for step in lesson.steps:
        expect(page.locator("#steps [aria-current]")).to_contain_text(step.title)
        expect(page.locator("#next")).to_contain_text("Next")
        expect(page.locator("#problem")).to_be_empty()
        assert page.locator("#story li").count() == page.locator("#marks .caption").count()
        assert page.locator(".node, #measured td").count() > 0
        assert page.evaluate("document.documentElement.scrollWidth") <= 380
        check_labels(page, runs[-1].json())
        if step is not lesson.steps[-1]:
            page.fill("#time", page.get_attribute("#time", "max"), force=True)
            page.locator("#next").dispatch_event("click")
    expect(page.locator("#ending")).to_contain_text(lesson.challenge)


@pytest.mark.parametrize(
    "screen", [LAPTOP, pytest.param(PHONE, marks=pytest.mark.full), {"width": 390, "height": 664}], ids=str
)
def test_the_outcome_of_a_click_is_in_view_with_the_picture_and_the_logs(lab, page, screen):
    page.set_viewport_size(screen)
    open_paused(page, lab.entry_url(State("split-brain", 2, at_ms=3700).text()))

    def click(name, action, outcome):
        node(page, name).click()
        page.click(f"#action-{action}")
        expect(page.locator("#caption")).to_contain_text(outcome)
        ready(page)
        assert page.locator("#caption").evaluate(IS_SEEN)

    click("n4", "crash", "n4 crashes")
    for value in ("v1", "v2", "v3"):
        click("n3", "write", f"Your write {value} at n3: waiting")
        newest = page.locator("#tables tr").last
        expect(newest).to_contain_text(f"write {value}")
        assert newest.evaluate(IS_SEEN)
    assert all(one.evaluate(IS_SEEN) for one in page.locator(".node, .log:first-child").all())
    if screen["height"] >= 768:
        assert page.locator(".log").last.evaluate(IS_SEEN)
    page.fill("#time", "9000")
    expect(page.locator("#caption")).to_contain_text("not acknowledged")
    assert page.locator("#caption").evaluate(IS_SEEN)


def test_a_slider_brings_its_result_into_view(lab, page):
    page.set_viewport_size(PHONE)
    open_paused(page, lab.entry_url("quorums/4"))

    page.press("#option-down", "End")
    expect(page.locator("#measured tr").last).to_contain_text("50.000%")
    expect(page.locator("#measured tr").last).to_be_in_viewport()
    page.press("#option-w", "End")
    expect(node(page, "writer")).to_contain_text("W = 5")
    expect(node(page, "writer")).to_be_in_viewport()


@pytest.mark.parametrize("screen", [LOW_LAPTOP, LAPTOP], ids=str)
def test_a_slider_beside_the_player_stays_in_view_and_its_notice_covers_none(lab, page, screen):
    page.set_viewport_size(screen)
    open_paused(page, lab.entry_url("quorums/2"))

    def sliders_are_seen():
        ready(page)
        return all(slider.evaluate(IS_SEEN) for slider in page.locator("#sliders input").all())

    page.press("#option-r", "End")
    expect(node(page, "reader")).to_contain_text("R = 5")
    assert sliders_are_seen()
    page.press("#option-n", "Home")
    expect(page.get_by_role("alert")).to_contain_text("Raise N")
    assert sliders_are_seen()
    assert page.get_by_role("alert").evaluate(IS_SEEN)
    page.press("#option-r", "Home")
    expect(page.get_by_role("alert")).to_have_count(0)


def test_the_keys_go_to_the_player_after_a_write_with_enter_until_the_value_is_edited(cluster):
    cluster.evaluate("() => { window.requestAnimationFrame = () => 0; }")
    cluster.locator(".node:not(.leader)").first.click()
    cluster.fill("#value", "mine")
    cluster.keyboard.press("Enter")
    expect(cluster.locator("#value")).to_have_value("mine")
    for label in ("Pause", "Play"):
        cluster.keyboard.press("Space")
        assert cluster.text_content("#play") == label
    cluster.keyboard.type("2 3")
    assert cluster.input_value("#value") == "mine2 3"

    cluster.click(".node.leader")
    cluster.press("#value", "Enter")
    expect(cluster.locator("#caption")).to_contain_text("waiting")
    ready(cluster)
    before = cluster.text_content("#clock")
    cluster.keyboard.press("ArrowRight")
    cluster.keyboard.type("next")
    assert (cluster.text_content("#clock") != before, cluster.input_value("#value")) == (True, "next")


@pytest.mark.parametrize("screen", [{"width": 1024, "height": 600}, LOW_LAPTOP], ids=str)
def test_a_low_window_shows_all_logs_while_a_node_is_selected(lab, page, screen):
    page.set_viewport_size(screen)
    with page.expect_response("**/api/run") as response:
        open_paused(page, lab.entry_url("split-brain/2"))
    node(page, "n3").click()

    times = [caption["at_ms"] for caption in response.value.json()["captions"]]
    assert [logs for logs, _ in page.evaluate(MEASURE_HIDDEN_ROWS, times)] == [0] * len(times)
    page.locator("#player").scroll_into_view_if_needed()
    assert [row.evaluate(IS_SEEN) for row in page.locator(".log").all()] == [True] * 5


def test_a_written_value_stays_text_and_is_committed(cluster):
    cluster.click(".node.leader")
    cluster.fill("#value", MARKUP)
    cluster.keyboard.press("Enter")
    expect(cluster.locator("#tables")).to_contain_text("waiting")
    cluster.fill("#time", "6000")

    expect(cluster.locator("#logs .committed", has_text=MARKUP)).to_have_count(5)
    expect(cluster.locator("#tables td")).to_contain_text([MARKUP, "acknowledged"])
    assert cluster.locator("img").count() == 0


def test_a_keyboard_action_in_the_past_drops_later_actions(cluster):
    node(cluster, "n1").press("Enter")
    cluster.press("#action-crash", "Enter")
    expect(node(cluster, "n1")).to_contain_text("down")
    cluster.keyboard.press("ArrowLeft")
    expect(node(cluster, "n1")).not_to_contain_text("down")
    cluster.press("#action-pause", "Enter")

    assert clicks(cluster) == [("pause", "n1")]


@pytest.mark.parametrize("action", [None, "pause", "crash", "write"])
def test_space_plays_and_pauses_after_a_click_with_the_mouse(cluster, action):
    node(cluster, "n1").click()
    if action:
        cluster.click(f"#action-{action}")
        expect(cluster.locator("#marks .click")).to_have_count(1)

    for label in ("Pause", "Play"):
        cluster.keyboard.press("Space")
        assert cluster.text_content("#play") == label
    assert clicks(cluster) == ([(action, "n1")] if action else [])


@contextlib.contextmanager
def while_loading(page, start):
    """Calls `start`, and holds its request for a run back until the end of the block."""
    page.evaluate("""() => {
      const real = fetch, held = new Promise((resolve) => { window.release = resolve; });
      window.fetch = (...args) => { window.fetch = real; return held.then(() => real(...args)); };
    }""")
    start()
    page.wait_for_selector("body[aria-busy=true]")
    yield
    page.evaluate("release()")
    ready(page)


def test_a_pause_and_a_rewind_count_while_a_run_loads(cluster):
    cluster.evaluate("() => { window.requestAnimationFrame = () => 0; }")
    node(cluster, "n1").click()
    cluster.click("#play")
    with while_loading(cluster, cluster.locator("#action-crash").click):
        cluster.keyboard.press("Space")
    assert (cluster.text_content("#player-state"), clicks(cluster)) == ("Paused", [("crash", "n1")])

    with while_loading(cluster, cluster.locator("#action-restart").click):
        cluster.keyboard.press("Space")
    assert cluster.text_content("#player-state") == "Playing"

    with while_loading(cluster, cluster.locator("#action-pause").click):
        cluster.fill("#time", "1000")
    assert cluster.locator("#player-state, #clock").all_text_contents() == ["Paused", "1.000 s"]


def test_the_keys_go_to_the_player_after_the_mouse_and_to_a_control_after_tab(cluster):
    def keys_reach_the_player():
        before = cluster.text_content("#clock")
        cluster.keyboard.press("ArrowRight")
        assert cluster.text_content("#clock") != before
        for label in ("Pause", "Play"):
            cluster.keyboard.press("Space")
            assert cluster.text_content("#play") == label

    cluster.get_by_text("Lost messages").click(position={"x": 5, "y": 8})
    cluster.select_option("#action-loss", "10")
    expect(cluster.locator("#caption")).to_contain_text("loses 10%")
    keys_reach_the_player()
    assert cluster.input_value("#action-loss") == "10"

    for close in (cluster.locator("#close").click, lambda: cluster.keyboard.press("Escape")):
        cluster.click("#share")
        expect(cluster.locator("#share-text")).to_be_visible()
        close()
        keys_reach_the_player()

    cluster.press("#action-loss", "Tab")
    cluster.keyboard.press("ArrowRight")
    expect(cluster.locator("#marks .click")).to_have_count(2)
    assert clicks(cluster) == [("loss",), ("delay",)]


def test_the_notice_about_another_release_appears_once_and_covers_no_button(lab, page):
    page.set_viewport_size({"width": 1280, "height": 800})
    shared = State("cluster", clicks=(Click(3000, "cut", ("n1", "n2")),), at_ms=4000, version="0.0.1")
    open_paused(page, lab.entry_url(shared.text()))
    expect(page.get_by_role("alert")).to_contain_text("0.0.1")
    notice, player = (page.locator(part).bounding_box() for part in ("#problem", "#player"))
    assert notice["x"] + notice["width"] <= player["x"]

    page.click("#action-heal")
    expect(page.locator("#marks .click")).to_have_count(2)
    assert page.text_content("#problem") == ""
    page.click("#again")
    expect(page.locator("#marks .click")).to_have_count(0)
    assert page.text_content("#problem") == ""


def test_a_low_window_shows_all_rows_at_each_caption(lab, page):
    page.set_viewport_size({"width": 1366, "height": 640})
    for address in ("split-brain/2", "paxos/2", "kraft-way/2"):
        page.goto("about:blank")
        with page.expect_response("**/api/run") as response:
            open_paused(page, lab.entry_url(address))
        times = [caption["at_ms"] for caption in response.value.json()["captions"]]
        assert page.evaluate(MEASURE_HIDDEN_ROWS, times) == [[0, 0]] * len(times), address
        assert page.locator("#actions button").last.evaluate(IS_SEEN)


def test_a_rejected_write_keeps_its_value_and_the_disk_button_says_what_is_in_force(cluster):
    cluster.locator(".node:not(.leader)").first.click()
    cluster.fill("#value", "mine")
    cluster.keyboard.press("Enter")
    expect(cluster.locator("#caption")).to_contain_text("not the leader")
    assert cluster.input_value("#value") == "mine"

    cluster.click(".node.leader")
    cluster.click("#action-write")
    expect(cluster.locator("#caption")).to_contain_text("waiting")
    assert cluster.input_value("#value") == ""

    for label in ("Disk: fast", "Disk: slow"):
        expect(cluster.locator("#action-disk")).to_have_text(label)
        cluster.click("#action-disk")
    expect(cluster.locator("#action-disk")).to_have_text("Disk: fast")


@pytest.mark.parametrize("action", ["crash", "write"])
def test_a_double_click_acts_once(cluster, action):
    node(cluster, "n1").click()
    cluster.dblclick(f"#action-{action}")
    expect(cluster.locator("#marks .click").first).to_be_attached()

    assert (clicks(cluster), cluster.text_content("#problem")) == ([(action, "n1")], "")


def test_a_setting_shows_the_value_that_is_in_force(lab, page):
    open_paused(
        page,
        lab.entry_url(State("cluster", clicks=(Click(100, "heal"),) * (MAX_CLICKS - 1), at_ms=200).text()),
    )
    page.select_option("#action-loss", "10")
    expect(page.locator("#caption")).to_contain_text("loses 10%")
    page.select_option("#action-loss", "30")
    expect(page.get_by_role("alert")).to_contain_text("at most 100 clicks")

    assert page.input_value("#action-loss") == "10"


def test_a_wide_value_leaves_room_for_its_response(cluster):
    cluster.set_viewport_size({"width": 1280, "height": 720})
    cluster.click(".node.leader")
    cluster.fill("#value", "W" * 24)
    cluster.keyboard.press("Enter")
    expect(cluster.locator("#tables")).to_contain_text("waiting")
    cluster.fill("#time", "6000")

    assert cluster.locator("#tables .table").evaluate("table => table.scrollWidth - table.clientWidth") == 0


def test_a_shared_link_reproduces_a_drawn_cut_in_an_independent_window(lab, cluster):
    box = cluster.locator("#stage").bounding_box()
    cluster.mouse.move(box["x"] + 5, box["y"] + box["height"] * 0.62)
    cluster.mouse.down()
    cluster.mouse.move(box["x"] + box["width"] - 5, box["y"] + box["height"] * 0.62)
    cluster.mouse.up()
    assert clicks(cluster) == [("cut", "n3", "n4")]
    cluster.fill("#time", "7000")
    cluster.click("#share")
    expect(cluster.locator("#share-text")).to_be_visible()
    command = cluster.input_value("#share-text")
    assert lab.token not in command + cluster.url

    other = cluster.context.new_page()
    open_paused(other, lab.entry_url(command.split()[-1]))
    assert other.text_content("main") == cluster.text_content("main")
    other.click("#action-heal")
    assert len(clicks(other)) == 2
    other.close()
    cluster.reload()
    assert len(clicks(cluster)) == 1


def test_a_bad_address_leaves_a_page_that_works(lab, page):
    open_paused(page, lab.entry_url(State("cluster", options={"voters": 50}).text()))
    expect(page.get_by_role("alert")).to_contain_text("not 50")

    page.get_by_role("link", name="An empty cluster").click()
    page.press("#option-voters", "End")
    expect(page.locator(".node")).to_have_count(7)
    page.press("#time", "End")
    end_ms = page.get_attribute("#time", "max")
    page.click("#play")
    expect(page.locator("#time")).not_to_have_attribute("max", end_ms)


def test_an_exported_page_needs_no_server(page, tmp_path):
    scenario = tmp_path / "mine.py"
    scenario.write_text(f"def scenario(run):\n    run.until(run.model.leader)\n    run.caption({MARKUP!r})")
    app.run(["lab", "export", str(tmp_path), "--scenario", str(scenario)])
    page.context.set_offline(True)

    open_paused(page, (tmp_path / "index.html").as_uri())
    page.click("#next")

    expect(page.locator("#caption")).to_have_text(MARKUP)
    expect(page.locator(".node.leader")).to_have_count(1)


def test_an_exported_page_says_how_to_start_the_lab_before_it_asks_for_a_change(page, tmp_path):
    for name, text in exported_pages([one for one in lessons() if one.name in ("paxos", "cluster")]):
        (tmp_path / name).write_text(text, encoding="utf-8")

    for address, place, words in (
        ("cluster.html", "#text", "cluster/1. Click a node"),
        ("paxos.html#paxos/4", "#text", "paxos/4. Give the proposers"),
        ("paxos.html#paxos/5", "#ending", "paxos/5. Restart the crashed node"),
    ):
        page.goto("about:blank")
        open_paused(page, f"{tmp_path.as_uri()}/{address}")
        assert f"first start quorate lab --open {words}" in page.text_content(place)
        assert page.locator("#sliders input").count() == 0


def test_the_commands_that_the_pages_of_a_custom_lesson_print_open_it(page, tmp_path):
    file = tmp_path / "it's mine.py"
    file.write_text(
        "import attrs\nfrom quorate.lab.lessons import cluster\nLESSON = attrs.evolve(cluster.LESSON, name='mine')"
    )
    app.run(["lab", "export", str(tmp_path), "--scenario", str(file)])
    open_paused(page, (tmp_path / "index.html").as_uri())
    _, *printed = shlex.split(page.text_content("#actions code"))

    with served_command(*printed) as served:
        open_paused(page, served.entry_url(printed[-1]))
        page.click("#share")
        expect(page.locator("#share-text")).to_be_visible()
        _, *shared, text = shlex.split(page.input_value("#share-text"))
    assert (shared, from_text(text).lesson) == (printed[:-1], "mine")
