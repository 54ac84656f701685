"""`python -m tests.lab.picture` takes docs/lab.png: the split-brain lesson, when only one side has committed."""

from playwright.sync_api import sync_playwright

from quorate.lab.lessons.split_brain import LESSON
from quorate.lab.state import State
from tests import ROOT
from tests.rigs.browser import CHROMIUM, served_command

STEP = 2


def main() -> None:
    captions = LESSON.steps[STEP - 1].play().captions
    at_ms = next(at_ms for at_ms, text in captions if text.startswith("Y is on 3 of 5 disks"))
    with (
        served_command("lab") as served,
        sync_playwright() as driver,
        driver.chromium.launch(executable_path=CHROMIUM) as browser,
    ):
        page = browser.new_page(viewport={"width": 1360, "height": 785}, reduced_motion="reduce")
        page.goto(served.entry_url(State(LESSON.name, STEP, at_ms=at_ms).text()))
        page.wait_for_selector("body[aria-busy=false] .node.leader")
        page.screenshot(path=ROOT / "docs" / "lab.png")


if __name__ == "__main__":
    main()
