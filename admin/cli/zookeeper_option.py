"""`--zookeeper`: the option that names an ensemble."""

from typing import Annotated, Final

import typer

from quorate.admin.errors import WrongUsage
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
            _check_server(one)
    except ValueError as error:
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why=str(error)) from None
    if slash and (not chroot or chroot.endswith("/") or "//" in chroot):
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why="the chroot must be a path such as /kafka")


def _check_server(text: str) -> None:
    server = parse_server(text if ":" in text else f"{text}:{_PORT}")
    if "[" in text and ":" not in server.host:
        raise ValueError(f"{text} has {server.host} in brackets, which is not an IPv6 address")
