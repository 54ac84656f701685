"""Defines `quorate.testing.cluster()`, which runs a local cluster for an application's tests, and `LocalCluster`,
which provides client settings and kills, stops, restarts or pauses nodes. Calls block; the nodes run in another
thread or as processes.
"""

import contextlib
import os
import pathlib
import ssl
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any, Final

import attrs
import trio

from quorate.broker.config import BrokerConfig
from quorate.controller.config import RELEASE_KEY, ControllerConfig
from quorate.local import kafka_distribution
from quorate.local.child_process import ChildProcess
from quorate.local.cluster_files import ClusterSpec
from quorate.local.security_files import ADMIN, APP, MECHANISM, PROTOCOL, SecurityFiles
from quorate.metadata.explained import ExplainedError
from quorate.server.config.settings import closest_key
from quorate.testing.calls import ClusterError, as_cluster_error, call_cluster, config_texts, unused_directory
from quorate.testing.isolation import in_thread
from quorate.testing.launcher import KafkaBrokers, Node, Nodes, launch

Config = Mapping[str, str | int | float | bool]

_MAX_CONTROLLERS: Final = 9


class LocalCluster:
    """A running test cluster, as provided by `cluster` and the `quorate_cluster` fixture. All methods block.

    Raises:
        ClusterError: A wait timed out, a node exited unexpectedly, or the cluster is used after its block.
        ValueError: A method was given an unknown node id or user.

    Example::

        def test_failover(quorate_cluster):
            killed = quorate_cluster.kill_leader()
            assert quorate_cluster.leader() != killed
    """

    def __init__(self, nodes: Nodes, token: trio.lowlevel.TrioToken, timeout: float) -> None:
        self._nodes = nodes
        self._token = token
        self._timeout = timeout
        self.cluster_id = nodes.files.cluster_id
        """The cluster id."""
        self.directory = nodes.files.directory
        """The directory with the nodes' configurations, data and logs."""
        self.controllers = nodes.controllers
        """The controller ids, which start at 1."""
        self.brokers = nodes.brokers
        """The broker ids, which start at 101."""
        self.bootstrap_controllers = nodes.files.bootstrap_controllers
        """The controllers' addresses, separated by commas."""
        self.bootstrap_servers = ",".join(self.address(id) for id in self.brokers or self.controllers)
        """The brokers' addresses, separated by commas. Without brokers, it has the controllers' addresses."""

    def address(self, node_id: int) -> str:
        """Returns a node's `HOST:PORT`, which stays the same across restarts."""
        return self._node(node_id).files.address

    def client_options(self, user: str = ADMIN) -> dict[str, Any]:
        """Returns keyword arguments for kafka-python and aiokafka clients.

        Args:
            user: The super user "admin", or the ordinary user "app", which needs `secure=True`.
        """
        options: dict[str, Any] = {"bootstrap_servers": self.bootstrap_servers}
        if security := self._security(user):
            options.update(
                security_protocol=PROTOCOL,
                ssl_context=ssl.create_default_context(cafile=security.authority),
                sasl_mechanism=MECHANISM,
                sasl_plain_username=user,
                sasl_plain_password=security.password(user),
            )
        return options

    def librdkafka_config(self, user: str = ADMIN) -> dict[str, Any]:
        """Returns the configuration for confluent-kafka clients.

        Args:
            user: The user to authenticate as, as for `client_options`.
        """
        security = self._security(user)
        credentials = security.librdkafka_settings(user) if security else {}
        return {"bootstrap.servers": self.bootstrap_servers, **credentials}

    def leader(self) -> int:
        """The id of the active controller. Waits for an election that is under way."""
        return self._call(self._nodes.settled, (), self._timeout)

    def wait_until_ready(self) -> None:
        """Waits until there is a leader, running brokers are unfenced, and killed or paused ones are fenced."""
        self._call(self._nodes.settled, self.brokers, self._timeout)

    def kill_leader(self) -> int:
        """Kills the active controller and returns its id. Does not wait for the election."""
        leader = self.leader()
        self.kill(leader)
        return leader

    def kill(self, node_id: int) -> None:
        """Kills a node, as in a crash. Does not wait for the failover."""
        self._call(self._nodes.kill, self._node(node_id))

    def stop(self, node_id: int) -> None:
        """Stops a node with a controlled shutdown."""
        if node_id in self._nodes.paused:
            self.resume(node_id)
        self._call(self._node(node_id).stop, self._timeout)

    def start(self, node_id: int) -> None:
        """Restarts a node with its data. Waits until the cluster is ready, if a majority of controllers runs."""
        self._call(self._node(node_id).start)
        if self._nodes.has_majority():
            self.wait_until_ready()

    def pause(self, node_id: int) -> None:
        """Freezes a node's process; its connections stay open. Needs `processes=True`."""
        process = self._process(node_id)
        if not process.running:
            raise ClusterError(f"{process.name} is not running, so it cannot be paused.")
        process.suspend()
        self._nodes.paused.add(node_id)

    def resume(self, node_id: int) -> None:
        """Lets a paused node continue."""
        self._process(node_id).resume()
        self._nodes.paused.discard(node_id)

    def _node(self, node_id: int) -> Node:
        if node_id not in self._nodes.by_id:
            raise ValueError(f"There is no node {node_id!r}; the ids are {list(self._nodes.by_id)}.")
        return self._nodes.by_id[node_id]

    def _process(self, node_id: int) -> ChildProcess[Any]:
        node = self._node(node_id)
        if not isinstance(node, ChildProcess):
            raise ClusterError("Only a process can be paused: create the cluster with processes=True.")
        return node

    def _security(self, user: str) -> SecurityFiles | None:
        security = self._nodes.files.security
        if user not in (ADMIN, APP):
            raise ValueError(f"There is no user {user!r}; the users are {ADMIN!r} and {APP!r}.")
        if security is None and user != ADMIN:
            raise ClusterError("This cluster has no users: create it with secure=True.")
        return security

    def _call[T](self, function: Callable[..., Awaitable[T]], *arguments: object) -> T:
        return call_cluster(self._token, function, *arguments)


@contextlib.contextmanager
def cluster(
    *,
    controllers: int = 3,
    brokers: int | None = None,
    processes: bool = False,
    secure: bool = False,
    kafka: str | os.PathLike[str] | None = None,
    controller_config: Config | None = None,
    broker_config: Config | None = None,
    directory: str | os.PathLike[str] | None = None,
    timeout: float = 120.0,
) -> Iterator[LocalCluster]:
    """Runs a cluster on loopback for the duration of a `with` block. It is ready when the block begins.

    Args:
        controllers: The number of controllers, from 1 to 9.
        brokers: The number of brokers. The default is 3, or 1 with `kafka`.
        processes: Run each node as a process, which takes seconds to start. By default, nodes share a thread.
        secure: Enable TLS, SASL and ACLs, with the super user "admin" and the ordinary user "app".
        kafka: Run Apache Kafka brokers, which store messages and need Java 17 or newer. Pass a release such as "4.4.0",
            which Maven downloads once, or the path of an unpacked distribution. The cluster gets its feature levels.
        controller_config: Additional controller settings; see docs/configuration.md.
        broker_config: Additional broker settings.
        directory: A new or empty directory in which to keep data and logs. The default is a temporary directory, which
            is kept only if an error message names it.
        timeout: How many seconds any wait may take before it raises `ClusterError`.

    Raises:
        ClusterError: The cluster did not start, or a configuration key is misspelled.
        ValueError: A node count is out of range, or `directory` is not empty.

    Example::

        with quorate.testing.cluster(brokers=1) as cluster:
            admin = KafkaAdminClient(**cluster.client_options())
    """
    if brokers is None:
        brokers = 3 if kafka is None else 1
    if not 1 <= controllers <= _MAX_CONTROLLERS or brokers < 0:
        raise ValueError(f"A cluster has 1 to {_MAX_CONTROLLERS} controllers, and 0 or more brokers.")
    _reject_misspelt_keys("controller_config", controller_config or {})
    _reject_misspelt_keys("broker_config", broker_config or {})
    spec = ClusterSpec(
        controllers=controllers,
        brokers=brokers if kafka is None else 0,
        secure=secure,
        controller_settings=config_texts(controller_config or {}),
        broker_settings=config_texts(broker_config or {}),
    )
    with contextlib.ExitStack() as stack:
        path = stack.enter_context(unused_directory(directory))
        with as_cluster_error():
            kafka_brokers = None if kafka is None else _find_kafka(kafka, brokers)
            if kafka_brokers is not None and RELEASE_KEY not in spec.controller_settings:
                level = kafka_distribution.newest_metadata_version(kafka_brokers.class_path)
                spec = attrs.evolve(spec, metadata_version=level)
            nodes, token = stack.enter_context(
                in_thread(launch(path, spec, kafka_brokers, processes=processes, timeout=timeout))
            )
        yield LocalCluster(nodes, token, timeout)


def _reject_misspelt_keys(option: str, config: Config) -> None:
    """Raises `ClusterError` for a misspelled key. A node would only warn, in a log that nobody reads."""
    known_keys = ControllerConfig.known_keys() | BrokerConfig.known_keys()
    for key in config.keys() - known_keys:
        if not key.startswith("listener.name.") and (suggestion := closest_key(key, known_keys)) is not None:
            raise ClusterError(f"{option} has the unknown key {key}. Did you mean {suggestion}?")


def _announce(message: str) -> None:
    sys.stderr.write(f"{message}\n")


def _find_kafka(kafka: str | os.PathLike[str], count: int) -> KafkaBrokers:
    if not isinstance(kafka, str | os.PathLike):
        raise TypeError(f'kafka is a release such as "4.4.0", or a directory; not {kafka!r}.')
    java = kafka_distribution.java()
    if not isinstance(kafka, str) or os.sep in kafka:
        class_path = kafka_distribution.from_home(pathlib.Path(kafka).expanduser())
    else:
        try:
            class_path = kafka_distribution.from_maven(kafka, _announce)
        except ExplainedError as error:
            error.remedy = (
                'kafka= takes a release such as "4.4.0", which needs Maven, or an unpacked distribution'
            )
            raise
    return KafkaBrokers(count=count, java=java, class_path=class_path)
