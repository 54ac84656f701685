"""Defines `--port` and `--no-browser` for commands that serve a web page. This module imports no web library."""

from typing import Annotated

import typer

PortOption = Annotated[
    int,
    typer.Option(
        "--port",
        metavar="PORT",
        min=0,
        max=65535,
        show_default=False,
        help="The page's port on 127.0.0.1. Default: any free port.",
    ),
]
NoBrowserOption = Annotated[
    bool, typer.Option("--no-browser", help="Print how to open the page instead of opening it.")
]
