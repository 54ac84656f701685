"""Reads a node's configuration file, of either role, for the commands."""

import os
import pathlib
import socket
from typing import TypeVar

from quorate.admin.cli.output import warn
from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.metadata.server.config.files import read
from quorate.metadata.server.config.node import NodeConfig
from quorate.metadata.server.config.node_checks import process_roles
from quorate.metadata.server.config.settings import RawSettings, overlay

Kind = TypeVar("Kind", bound=NodeConfig)


def load_controller(path: pathlib.Path) -> ControllerConfig:
    """A controller's file, with the environment; warnings go to stderr.

    Raises:
        InvalidSettings: lists all errors in the file.
    """
    return _validated(ControllerConfig, read(path))


def load_broker(raw: RawSettings) -> BrokerConfig:
    """As `load_controller`, for a file that is already read."""
    return _validated(BrokerConfig, raw)


def load_either(path: pathlib.Path) -> NodeConfig:
    """The file of a node of either role."""
    raw = read(path)
    named = process_roles(overlay(raw, os.environ, ("process.roles",)))
    return load_broker(raw) if named == ("broker",) else _validated(ControllerConfig, raw)


def _validated(kind: type[Kind], raw: RawSettings) -> Kind:
    config, warnings = kind.from_file(raw, os.environ, socket.gethostname())
    warn(warnings)
    return config
