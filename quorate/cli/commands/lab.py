"""`quorate lab`: serves interactive consensus lessons in a browser, or exports them as static pages. The simulator
and the web libraries are imported on use.
"""

import pathlib
from functools import partial
from typing import Annotated

import typer
lazy import trio

from quorate.admin.text.wording import plural
from quorate.cli.terminal.alias_group import AliasGroup
from quorate.cli.terminal.help_text import App
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer, say
from quorate.cli.terminal.page_options import NoBrowserOption, PortOption
from quorate.metadata.command_errors import Refused
from quorate.metadata.path_checks import exists
lazy from quorate.cli.terminal.show_page import show
lazy from quorate.lab.lessons.menu import lessons
lazy from quorate.lab.page.scenario_file import load_scenario
lazy from quorate.lab.page.site import as_usage_error, exported_pages, lab_site
lazy from quorate.lab.replay import find_step, version_notice
lazy from quorate.lab.state import from_text

app = App(cls=AliasGroup, rich_markup_mode=None, add_completion=False)

ScenarioOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        metavar="FILE", exists=True, dir_okay=False, help="Run your own scenario from this Python file."
    ),
]


@app.callback(invoke_without_command=True)
def lab(
    context: typer.Context,
    text: Annotated[
        str | None,
        typer.Option(
            "--open", metavar="TEXT", help="A lesson's name, or the text from the page's Share button."
        ),
    ] = None,
    scenario: ScenarioOption = None,
    port: PortOption = 0,
    no_browser: NoBrowserOption = False,
) -> None:
    """Opens consensus lessons in a browser, until Ctrl-C. Crash nodes, partition the network, and step back in time."""
    if context.invoked_subcommand is not None:
        context.default_map = {"export": {"scenario": scenario}}
        return
    menu, fragment = lessons(), ""
    if scenario is not None:
        custom_lesson = load_scenario(scenario)
        menu = (custom_lesson, *(lesson for lesson in menu if lesson.name != custom_lesson.name))
    if text is not None:
        with as_usage_error():
            state = from_text(text)
            if notice := version_notice(state):
                say(notice, err=True)
            find_step(menu, state)
        fragment = state.text()
    trio.run(partial(show, lab_site(menu), port=port, browser=not no_browser, fragment=fragment))


@app.command("export")
@offline_command
def export(
    printer: Printer,
    directory: Annotated[
        pathlib.Path, typer.Argument(metavar="DIR", help="Output directory; created if missing.")
    ],
    scenario: ScenarioOption = None,
) -> None:
    """Writes all lessons, or a scenario, as static pages."""
    menu = lessons() if scenario is None else (load_scenario(scenario),)
    files = []
    try:
        directory.mkdir(parents=True, exist_ok=True)
        pages = {directory / name: page for name, page in exported_pages(menu)}
        for path in pages:
            if exists(path) and b"<title>Quorate lab</title>" not in path.read_bytes():
                raise Refused(
                    "No page was written.",
                    why=f"{path} is not a page of the lab",
                    remedy="choose another DIR",
                )
        for path, page in pages.items():
            path.write_text(page, encoding="utf-8")
            files.append(str(path))
    except OSError as error:
        raise Refused(
            "The pages cannot be written.",
            where=str(directory),
            why=error.strerror,
            remedy="choose another DIR",
        ) from error
    printer.show({"files": files}, f"Wrote {plural(len(menu), 'lesson')}. Open {files[0]}.")
