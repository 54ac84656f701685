"""Defines the `--zookeeper` option, which takes a ZooKeeper connection string."""

from typing import Annotated

import typer

ZooKeeperOption = Annotated[
    str | None,
    typer.Option(
        "--zookeeper",
        metavar="HOST:PORT,…/CHROOT",
        envvar="QUORATE_ZOOKEEPER",
        help="The ZooKeeper ensemble, in the format of Kafka's zookeeper.connect.",
    ),
]
