"""`--zookeeper`: the option that names an ensemble."""

from typing import Annotated, Final

import typer

from quorate.admin.cli.errors import WrongUsage
from quorate.metadata.network.addresses import parse_server

_PORT: Final = 2181
"""The default port."""

ZooKeeperOption = Annotated[
    str | None,
    typer.Option(
        "--zookeeper",
        metavar="HOST:PORT,…/CHROOT",
        envvar="QUORATE_ZOOKEEPER",
        help="The ensemble, in the form of Kafka's zookeeper.connect.",
    ),
]


def check_hosts(hosts: str) -> None:
    """
    Raises:
        WrongUsage: it is not of the form HOST:PORT,…/CHROOT.
    """
    servers, slash, chroot = hosts.partition("/")
    try:
        for one in servers.split(","):
            parse_server(one if ":" in one else f"{one}:{_PORT}")
    except ValueError as error:
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why=str(error)) from None
    if slash and (not chroot or chroot.endswith("/") or "//" in chroot):
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why="the chroot must be a path such as /kafka")
