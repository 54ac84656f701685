"""Configures and runs a node in ZooKeeper mode: a broker that may be elected controller."""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from functools import partial
from typing import Final

import attrs
import trio

from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.policy_loading import load_policies
from quorate.network.security.tls_contexts import TlsContexts
from quorate.server.authorizer_loading import load_custom_authorizer
from quorate.server.config import files as config_files
from quorate.server.config import providers as config_providers
from quorate.server.config import settings
from quorate.server.config.settings import InvalidSettings, RawSettings, SettingProblem
from quorate.server.node_certificates import NodeCertificates
from quorate.zookeeper.client.session import KazooZooKeeper, connected
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper_mode.broker import load_certificates, run_zookeeper_broker
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from quorate.zookeeper_mode.controller import ControllerFactory, ZooKeeperController
from quorate.zookeeper_mode.controller_config import ZooKeeperControllerConfig
from quorate.zookeeper_mode.directory import check_directory

_KEYS: Final = ZooKeeperBrokerConfig.known_keys() | ZooKeeperControllerConfig.known_keys()


@attrs.frozen
class ZooKeeperNode:
    """The broker and controller configurations of one node, read from the same file."""

    broker: ZooKeeperBrokerConfig
    controller: ZooKeeperControllerConfig


def load_zookeeper_node(
    file: pathlib.Path | RawSettings, environ: Mapping[str, str], host_name: str | None = None
) -> tuple[ZooKeeperNode, tuple[SettingProblem, ...]]:
    """Loads a node's configuration from a file and the environment. `host_name` is used for listeners without a
    host.

    Raises:
        InvalidSettings: all errors, of both parts.
    """
    raw = file if isinstance(file, RawSettings) else config_files.read(file)
    raw = settings.overlay(raw, environ, _KEYS)
    return zookeeper_node(config_providers.resolved(raw, environ), host_name)


def zookeeper_node(
    raw: RawSettings, host_name: str | None = None
) -> tuple[ZooKeeperNode, tuple[SettingProblem, ...]]:
    """Parses raw settings into a node's broker and controller configurations.

    Raises:
        InvalidSettings
    """
    problems: list[SettingProblem] = []
    broker = _read(
        problems,
        lambda: ZooKeeperBrokerConfig.from_raw(
            raw, host_name, also_used=ZooKeeperControllerConfig.used_keys()
        ),
    )
    controller = _read(
        problems,
        lambda: ZooKeeperControllerConfig.from_raw(
            raw, host_name, also_used=ZooKeeperBrokerConfig.used_keys()
        ),
    )
    if broker is None or controller is None:
        raise InvalidSettings(_first_per_key(problems))
    warnings = dict.fromkeys((*broker[1], *controller[1]))
    return ZooKeeperNode(broker[0], controller[0]), tuple(warnings)


def _read[Loaded](problems: list[SettingProblem], load: Callable[[], Loaded]) -> Loaded | None:
    try:
        return load()
    except InvalidSettings as error:
        problems += error.problems
        return None


def _first_per_key(problems: Iterable[SettingProblem]) -> list[SettingProblem]:
    """Keeps one problem per key, because the broker and the controller both validate the shared keys."""
    first: dict[str, SettingProblem] = {}
    for problem in problems:
        first.setdefault(problem.key, problem)
    return [first[key] for key in sorted(first)]


def check_zookeeper_start(node: ZooKeeperNode) -> tuple[NodeCertificates, ControllerFactory]:
    """Loads the certificates and plugins, and checks the directory, without changing any file.

    Both the broker's start and `storage info` call it.
    """
    loaded = load_certificates(node.broker), controller_factory(node, load_policies(node.controller))
    check_directory(node.broker)
    return loaded


async def run_zookeeper_node(
    node: ZooKeeperNode,
    *,
    stop: trio.Event,
    task_status: trio.TaskStatus[object] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Runs the broker until `stop` is set.

    Raises:
        InvalidSettings: a policy or the authorizer cannot be loaded.
        see `run_zookeeper_broker`.
    """
    certificates, make_controller = check_zookeeper_start(node)
    await KazooZooKeeper(node.broker.zookeeper, certificates.zookeeper).check_credentials()
    await run_zookeeper_broker(
        node.broker,
        partial(_connect, node.broker, certificates.zookeeper),
        make_controller,
        stop=stop,
        certificates=certificates,
        task_status=task_status,
    )


def controller_factory(node: ZooKeeperNode, policies: Policies) -> ControllerFactory:
    hook = load_custom_authorizer(node.controller)

    def make(zookeeper: ZooKeeper, cluster_id: str) -> ZooKeeperController:
        return ZooKeeperController(
            node.controller,
            zookeeper,
            cluster_id,
            rng=random.Random(),
            policies=policies,
            hook=hook,
            own_keys={**ZooKeeperControllerConfig.own_keys(), **ZooKeeperBrokerConfig.own_keys()},
        )

    return make


@contextlib.asynccontextmanager
async def _connect(config: ZooKeeperBrokerConfig, tls: TlsContexts | None) -> AsyncIterator[ZooKeeper]:
    async with connected(config.zookeeper, tls) as zookeeper:
        await zookeeper.ensure_chroot()
        yield zookeeper
