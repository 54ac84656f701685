"""Defines the HTTP routes of `quorate lab`, which list the consensus lessons and replay their simulations, and
exports the lessons as static HTML.

The browser holds the state, so windows are independent of each other.
"""

import pathlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import trio

from quorate.lab.lesson import Lesson
from quorate.lab.model import LabError
from quorate.lab.replay import outline, replay
from quorate.lab.state import State, from_document, from_text
from quorate.metadata.command_errors import WrongUsage
from quorate.web import pages
from quorate.web.site import Site

_FOLDER: Final = pathlib.Path(__file__).parent
_REPLAYS_AT_ONCE: Final = 2


@contextmanager
def as_usage_error() -> Iterator[None]:
    try:
        yield
    except LabError as error:
        raise WrongUsage(str(error)) from error


def lab_site(lessons: Sequence[Lesson]) -> Site:
    """Builds the lab's site, with routes that list the lessons and replay a run."""
    limiter = trio.CapacityLimiter(_REPLAYS_AT_ONCE)

    async def menu(_: dict[str, Any]) -> object:
        return [outline(lesson) for lesson in lessons]

    async def run(body: dict[str, Any]) -> object:
        with as_usage_error():
            state = from_text(str(body["text"])) if "text" in body else from_document(body)
            return await trio.to_thread.run_sync(
                replay, lessons, state, limiter=limiter, abandon_on_cancel=True
            )

    async def text(body: dict[str, Any]) -> object:
        with as_usage_error():
            return from_document(body).text()

    return Site(
        name="lab",
        folder=_FOLDER,
        template="lab.html",
        reads={"lessons": menu},
        changes={"run": run, "text": text},
    )


def exported_pages(lessons: Sequence[Lesson]) -> Iterator[tuple[str, str]]:
    """Yields the file name and HTML of each lesson's page. The first lesson also serves as the index."""
    menu = [outline(lesson) for lesson in lessons]
    for lesson in lessons:
        runs = [replay(lessons, State(lesson.name, index + 1)) for index in range(len(lesson.steps))]
        page = pages.export(_FOLDER, "lab.html", {"lessons": menu, "runs": runs})
        if lesson is lessons[0]:
            yield "index.html", page
        yield f"{lesson.name}.html", page
