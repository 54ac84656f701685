"""`python -m benchmarks.lab_page`: how soon `quorate lab` shows an election, and how long its frames take."""

import json
import statistics
import time
from typing import Final

from playwright.sync_api import Browser, Page, sync_playwright

from quorate.lab.lessons.cluster import LESSON
from quorate.lab.run import Run
from quorate.lab.state import State
from tests.browser import CHROMIUM, served_command

EVENTS: Final = 3000


def busy_state() -> State:
    """Five nodes whose leader takes a write and crashes, again and again."""
    step = LESSON.steps[0]
    run = Run(step.model(step.seed, step.defaults))
    while run.model.world.trace.events < EVENTS:
        run.until(run.model.settled)
        leader = run.model.leader()
        for action in ("write", "crash", "restart"):
            run.click(action, leader, value=f"v{len(run.clicks)}")
            run.wait(600)
    return State(LESSON.name, clicks=tuple(run.clicks), at_ms=run.now_ms)


def start_seconds(page: Page) -> float:
    began = time.monotonic()
    with served_command("lab") as served:
        page.goto(served.entry_url())
        page.click("#next")  # ends the reading time of the first caption
        page.wait_for_selector(".message.vote")
        return time.monotonic() - began


def traced_tasks(browser: Browser, page: Page) -> list[dict[str, int]]:
    """Each frame's script, layout and paint at the highest speed, where a frame changes most."""
    state = busy_state()
    with served_command("lab") as served:
        page.goto(served.entry_url(state.text()))
        page.select_option("#speed", "fastest")
        page.press("#time", "Home")
        browser.start_tracing(
            page=page, categories=["devtools.timeline", "disabled-by-default-devtools.timeline"]
        )
        page.keyboard.press("Space")
        while int(page.input_value("#time")) < state.at_ms:
            page.wait_for_timeout(250)
        events = json.loads(browser.stop_tracing())["traceEvents"]
    frames = [one for one in events if one["name"] == "FireAnimationFrame"]
    tasks = [
        one for one in events if one["name"] == "RunTask" and one["tid"] == frames[0]["tid"] and "tdur" in one
    ]
    return [task for task in tasks if any(0 <= frame["ts"] - task["ts"] <= task["dur"] for frame in frames)]


def main() -> None:
    with sync_playwright() as driver, driver.chromium.launch(executable_path=CHROMIUM) as browser:
        page = browser.new_page(viewport={"width": 1360, "height": 900})
        starts = ", ".join(f"{start_seconds(page):.2f} s" for _ in range(3))
        print(f"From the command to the first vote request in a running browser: {starts}")
        frames = traced_tasks(browser, page)
    for clock, field in (("wall", "dur"), ("CPU", "tdur")):
        times = [frame[field] / 1000 for frame in frames]
        print(
            f"{len(times)} frames, {clock}: median {statistics.median(times):.1f} ms, longest {max(times):.1f} ms"
        )


if __name__ == "__main__":
    main()
