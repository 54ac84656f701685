"""Finds the Prometheus JMX exporter in Kafka's environment, and derives the settings that replace it.

A relative path in the -javaagent flag is found only if the command runs in Kafka's working directory.
"""

import contextlib
import pathlib
import re
import zipfile
import zlib
from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.controller.config import JMX_RULES_KEY
from quorate.network.addresses import Address, is_loopback, is_wildcard, parse_named_bind_address
from quorate.server.config.jaas_file import FLAG_VARIABLES
from quorate.server.config.settings import InvalidSettings
lazy from quorate.controller.jmx.rule_file import read_rule_file

_LISTENER_KEY: Final = "quorate.metrics.listener"
_LISTENER_VARIABLE: Final = "QUORATE_METRICS_LISTENER"
_RULES_VARIABLE: Final = "QUORATE_METRICS_JMX_EXPORTER_CONFIG"
_VARIABLES: Final = (
    *FLAG_VARIABLES, "KAFKA_JMX_OPTS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "EXTRA_ARGS",
)  # fmt: skip
_ARGUMENT: Final = re.compile(r"""(?:"[^"]*"|'[^']*'|\S)+""")
_AGENT: Final = re.compile(r"-javaagent:([^=]+)=(?:(?:([\w.-]+|\[.+\]):)?([0-9]{1,5}):)?(.+?)(?=\s+-|\s*$)")
_EXPORTER_JAR: Final = re.compile(r"jmx.?(prometheus|exporter)[^/]*$")
_ISOLATED: Final = re.compile(r"(?:-javaagent:[^=]+=|,)(?=[^=,:]+\.jar=)")
"""What precedes each `JAR=PORT:FILE` in the flag of the exporter's isolator agent."""
_MANIFEST_BYTES: Final = 65_536
_GUIDE: Final = "docs/monitoring.md"
_RENAMED: Final = (
    "some metric names will change, because the JMX exporter is older than 1.0, and Quorate gives the names of 1.x: "
    "every counter ends in _total, and other series lose _total, _info, _created and _bucket. "
    f"Adapt the queries on those names ({_GUIDE})"
)


class Agent(NamedTuple):
    """An exporter's arguments. It has no address if it only pushes to OpenTelemetry."""

    address: Address | None
    rule_file: pathlib.Path
    jar: pathlib.Path

    def is_before_1_0(self) -> bool:
        """Tells whether the jar's name, or else its manifest, has a version 0.x."""
        if version := re.search(r"-([0-9]+)\.[0-9]", self.jar.name):
            return version[1] == "0"
        with (
            contextlib.suppress(OSError, KeyError, zipfile.BadZipFile, zlib.error),
            zipfile.ZipFile(self.jar) as archive,
            archive.open("META-INF/MANIFEST.MF") as manifest,
        ):
            return b"Implementation-Version: 0." in manifest.read(_MANIFEST_BYTES)
        return False


def find_agent(environment: Mapping[str, str]) -> Agent | None:
    """Returns the first exporter among the JVM flags. A renamed jar is recognized by its arguments."""
    arguments = _ARGUMENT.findall(" ".join(environment.get(name, "") for name in _VARIABLES))
    flags = [_ISOLATED.sub(" -javaagent:", re.sub("[\"']", "", argument)) for argument in arguments]
    agents = [agent for flag in flags for agent in _AGENT.findall(flag)]
    exporters = [(jar, host, port, file) for jar, host, port, file in agents if _EXPORTER_JAR.search(jar)]
    exporters += [(jar, host, port, file) for jar, host, port, file in agents if port]
    if not exporters:
        return None
    jar, host, port, file = exporters[0]
    try:
        address = parse_named_bind_address(f"{host or '0.0.0.0'}:{port}")
    except ValueError:
        address = None
    return Agent(address, pathlib.Path(file).absolute(), pathlib.Path(jar))


def monitoring_settings(
    environment: Mapping[str, str], configured: Mapping[str, str], *, replaces_node: bool, moves: bool
) -> tuple[dict[str, str], list[str]]:
    """Returns the settings to add to the `configured` ones, and the warnings about what is not carried over.

    `replaces_node` means that the Kafka process stops and frees its ports. `moves` means that the controller gets
    another address.
    """
    settings: dict[str, str] = {}
    warnings: list[str] = []
    listener = (environment.get(_LISTENER_VARIABLE) or configured.get(_LISTENER_KEY, "")).strip()
    agent = find_agent(environment)
    obstacle: str | None = "KAFKA_OPTS names no JMX exporter here, and Quorate has no JMX"
    if agent is not None:
        try:
            rules = read_rule_file(agent.rule_file)
        except InvalidSettings as error:
            obstacle = "the JMX exporter's file is unusable, so it may require TLS or passwords"
            problem = error.problems[0]
            warnings.append(
                f"{problem.origin}: {problem.why} To keep Kafka's metric names, set {JMX_RULES_KEY}"
            )
        else:
            settings[JMX_RULES_KEY] = configured.get(JMX_RULES_KEY) or str(agent.rule_file)
            obstacle = _port_obstacle(agent.address, replaces_node=replaces_node, moves=moves)
            if rules.is_protected:
                obstacle = "the JMX exporter's port has TLS or passwords, which Quorate's listener lacks"
            if rules.http_path != "/metrics":
                warnings.append(f"Prometheus must scrape /metrics instead of {rules.http_path!a}")
        if agent.is_before_1_0():
            warnings.append(_RENAMED)
        if listener and listener != str(agent.address):
            warnings.append(
                f"{_LISTENER_KEY} stays {listener}. Scrape that instead of the JMX exporter's port"
            )
        if not listener and obstacle is None:
            listener = settings[_LISTENER_KEY] = str(agent.address)
    if not listener:
        missing = _LISTENER_KEY if JMX_RULES_KEY in settings else f"{_LISTENER_KEY} and {JMX_RULES_KEY}"
        warnings.append(
            f"monitoring ends at this controller, which will serve no metrics: {obstacle}. "
            f"Set {missing} in the new file; see {_GUIDE}"
        )
    return settings, warnings


def _port_obstacle(address: Address | None, *, replaces_node: bool, moves: bool) -> str | None:
    if address is None:
        return "the JMX exporter's flag has no valid port"
    if not replaces_node:
        return f"the Kafka node keeps the JMX exporter's port {address.port}"
    if moves and not (is_wildcard(address.host) or is_loopback(address.host)):
        return f"the JMX exporter's address {address} may belong to another host"
    return None


def container_advice(environment: Mapping[str, str], configured: Mapping[str, object]) -> list[str]:
    """If a container has a JMX exporter's JVM flag, returns a warning that names the settings to use instead."""
    agent = find_agent(environment)
    if agent is None or _RULES_VARIABLE in environment or JMX_RULES_KEY in configured:
        return []
    listener = environment.get(_LISTENER_VARIABLE) or f"the address that you set in {_LISTENER_VARIABLE}"
    return [
        (
            f"the JMX exporter does not run in this image. To keep Kafka's metric names, set "
            f"{_RULES_VARIABLE}={agent.rule_file}, mount that file, and scrape {listener}, which has neither TLS nor "
            f"passwords ({_GUIDE})"
        ),
        *([_RENAMED] if agent.is_before_1_0() else []),
    ]
