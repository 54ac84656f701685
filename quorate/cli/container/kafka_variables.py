"""Translates the KAFKA_* environment variables of Apache Kafka's container image into a Quorate controller's
configuration (pure).

The result is validated like a file, which rejects combined roles and Kafka's unsupported security keys. This module
rejects what that validation cannot see: security variables that name no Kafka key.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

from quorate.cli.container.format_args import read_format_args
from quorate.cli.container.variables import (
    DEFAULT,
    ENVIRONMENT,
    has_line_break,
    plain_value,
    property_text,
    rejected,
    without_service_links,
)
from quorate.controller.config import KAFKA_IMAGE_CLUSTER_ID, ControllerConfig
from quorate.ensemble.config.jvm_flags import unused_jvm_flags
from quorate.metadata.configs.keys import base_name
from quorate.network.addresses import canonical_voters
from quorate.raft.bootstrap.remedies import new_cluster_advice
from quorate.raft.bootstrap.reports import CLUSTER_ID_KEY
from quorate.server.config import jaas_file
from quorate.server.config.node_checks import process_roles
from quorate.server.config.settings import (
    InvalidSettings,
    RawSettings,
    SettingProblem,
    Text,
    overlay,
)

SECRETS: Final = "/etc/kafka/secrets"
_DIRECTORY_KEYS: Final = ("metadata.log.dir", "log.dirs", "log.dir")
_AUTHORIZER: Final = "authorizer.class.name"
_SUPER_USERS: Final = "super.users"
_INPUTS: Final = (
    "node.id",
    "controller.listener.names",
    "quorate.bootstrap.voters",
    _AUTHORIZER,
    *_DIRECTORY_KEYS,
)
"""Other settings are derived from these keys, so their QUORATE_* overrides are applied first."""
_PREFIX: Final = "KAFKA_"
_JVM_VARIABLE: Final = re.compile(r"KAFKA_(VERSION|HOME|(\w+_)?OPTS|JMX_\w+|(TOOLS_)?LOG4J_\w+)")
_SECURITY_VARIABLE: Final = re.compile(r"_(SSL|TLS|SASL|JAAS|KERBEROS|SECURITY|ACLS?|AUTH|PASSWORDS?)(_|$)")
_STORE_FILES: Final = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
}
_PASSWORD_FILES: Final = {
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
_REAL_SUFFIXES: Final = (
    (".filename", ".location"),
    (".credentials", ".password"),
    ("ssl.key.credentials", "ssl.keystore.password"),  # Kafka's default for ssl.key.password
)
"""How the key of a `*_FILENAME` or `*_CREDENTIALS` variable ends, and how the key ends that Kafka reads instead."""
_HARMLESS_FLAGS: Final = ("jute.maxbuffer", "org.apache.kafka.sasl.oauthbearer.allowed.")
"""The JVM flags that only get a warning. A controller never uses OAuth, so a limit on its URLs protects nothing."""
_BOOTSTRAP: Final = "BOOTSTRAP_QUORUM"
_BITNAMI_ID_KEY: Final = "kraft.cluster.id"
_LOG_LEVEL: Final = "KAFKA_LOG4J_ROOT_LOGLEVEL"
_LEVELS: Final = {"trace": "debug", "all": "debug", "warn": "warning", "fatal": "error", "off": "error"}


def kafka_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables that hold server settings."""
    return {
        name: value
        for name, value in without_service_links(environment).items()
        if name.startswith(_PREFIX) and not _JVM_VARIABLE.fullmatch(name)
    }


def key_of(name: str) -> str:
    """Returns a variable's key: one underscore is a dot, two are an underscore, and three are a hyphen."""
    separators = {"_": ".", "__": "_", "___": "-"}
    return re.sub("_{1,3}", lambda match: separators[match[0]], name.removeprefix(_PREFIX).lower())


def controller_settings(
    environment: Mapping[str, str],
    *,
    mounted: Mapping[str, Text],
    default_directory: str,
    read_secret: Callable[[str], str],
    has_file: Callable[[str], bool],
    successor_directory: Callable[[str, str], str | None],
    would_format: Callable[[str], bool],
) -> RawSettings:
    """Returns a controller's settings. The variables override `mounted`, which is Kafka's server.properties.

    `successor_directory` gets the configured directory and the node id. If the node continues a Kafka voter, it
    returns the directory to use. `would_format` tells whether Kafka's image would now format the configured directory.

    Raises:
        InvalidSettings: a variable cannot be honored, and ignoring it would be unsafe.
    """
    texts, superseded, warnings = _with_variables(mounted, environment, read_secret, has_file)
    texts = dict(overlay(RawSettings(file=ENVIRONMENT, texts=texts), environment, _INPUTS).texts)
    if problems := list(_unsupported(environment, texts, superseded)):
        raise InvalidSettings(problems)
    for key in ("advertised.listeners", "controller.quorum.bootstrap.servers", *_DIRECTORY_KEYS):
        if not _value(texts, key):  # Compose passes an unset ${VARIABLE} as an empty one
            texts.pop(key, None)
    if texts.keys().isdisjoint(_DIRECTORY_KEYS):
        texts["log.dir"] = Text(default_directory, DEFAULT)
    if level := plain_value(environment, _LOG_LEVEL).lower():
        texts.setdefault("quorate.log.level", property_text(_LOG_LEVEL, _LEVELS.get(level, level)))
    configured = texts[next(key for key in _DIRECTORY_KEYS if key in texts)]
    first = configured.cleaned.partition(",")[0].strip()
    directory = successor_directory(first, _node_id(texts))
    if directory is not None and directory != first:
        texts["metadata.log.dir"] = Text(directory, configured.origin)
    voters = texts.pop("controller.quorum.voters", None)
    if directory is None:
        format_args = read_format_args(environment)
        if format_args.problems and would_format(first):
            raise InvalidSettings(format_args.problems)
        voters = voters if voters is not None and voters.value else format_args.voters
    if voters is not None and voters.value:
        texts = _quorum_defaults(voters, texts, is_successor=directory is not None) | texts
    warnings += _set_cluster_id(environment, texts)
    warnings += _line_break_warnings(environment)
    if superseded:
        why = "ignored, as on a Kafka controller, in favor of the stores' locations and passwords"
        warnings.append(
            SettingProblem(origin=ENVIRONMENT, key=", ".join(superseded), why=why, is_warning=True)
        )
    return RawSettings(
        file=ENVIRONMENT, texts=texts, warnings=tuple(warnings), default_cluster_id=KAFKA_IMAGE_CLUSTER_ID
    )


def _with_variables(
    mounted: Mapping[str, Text],
    environment: Mapping[str, str],
    read_secret: Callable[[str], str],
    has_file: Callable[[str], bool],
) -> tuple[dict[str, Text], list[str], list[SettingProblem]]:
    """Returns the mounted settings with those of the variables, the names of the superseded variables, and warnings."""
    variables = kafka_variables(environment)
    texts = dict(mounted) | {key_of(name): property_text(name, value) for name, value in variables.items()}
    superseded = [name for name in variables if _is_superseded(name, environment, texts, has_file)]
    from_files: dict[str, Text] = {}
    for name in variables:
        if name in superseded:
            texts.pop(key_of(name), None)
        elif name in _STORE_FILES | _PASSWORD_FILES:
            origin, file_name = texts.pop(key_of(name)).origin, plain_value(environment, name)
            if file_name and name in _STORE_FILES:
                from_files[_STORE_FILES[name]] = Text(f"{SECRETS}/{file_name}", origin)
            elif file_name:
                from_files[_PASSWORD_FILES[name]] = Text(_password(name, file_name, read_secret), origin)
    warnings = [
        SettingProblem(
            origin=text.origin,
            key=key,
            why=f"it replaces the value of {texts[key].origin}, which a Kafka controller uses. Remove the wrong one",
            is_warning=True,
        )
        for key, text in from_files.items()
        if _value(texts, key) and texts[key].value != text.value
    ]
    return texts | from_files, superseded, warnings


def _line_break_warnings(environment: Mapping[str, str]) -> Iterator[SettingProblem]:
    """Yields a warning for each value that Kafka's image would truncate. It never shows one, which may be a secret."""
    why = (
        "its value has a line break. Quorate uses the whole value, but Kafka's image would cut it there, and read "
        "the other lines as further settings. Write it on one line, or end each line but the last with a backslash"
    )
    for name, value in kafka_variables(environment).items():
        if has_line_break(value):
            yield SettingProblem(origin=ENVIRONMENT, key=name, why=why, is_warning=True)


def _is_superseded(
    name: str, environment: Mapping[str, str], texts: Mapping[str, Text], has_file: Callable[[str], bool]
) -> bool:
    """Tells whether a `*_FILENAME` or `*_CREDENTIALS` variable is ignored, because its real key is set.

    Kafka's images apply five of them, for brokers. Those are applied here too, if their file exists.
    """
    key, file_name = key_of(name), plain_value(environment, name)
    if not file_name or not _SECURITY_VARIABLE.search(name) or name.startswith("KAFKA_CFG_"):
        return False
    if name in _STORE_FILES | _PASSWORD_FILES and has_file(f"{SECRETS}/{file_name}"):
        return False
    real_keys = (key.removesuffix(suffix) + real for suffix, real in _REAL_SUFFIXES if key.endswith(suffix))
    return any(real in texts and texts[real].value for real in real_keys)


def _password(name: str, file_name: str, read_secret: Callable[[str], str]) -> str:
    try:
        return read_secret(f"{SECRETS}/{file_name}").rstrip("\r\n")
    except InvalidSettings as error:  # its text has the file name, which may be the password by mistake
        why = f"It must name a password file in {SECRETS}. {error.problems[0].why}"
        raise InvalidSettings([rejected(name, why)]) from None


def _set_cluster_id(environment: Mapping[str, str], texts: dict[str, Text]) -> list[SettingProblem]:
    """Adds the cluster id to `texts`, with the permission to create a quorum that has it. Returns the warnings."""
    bootstrap = plain_value(environment, _BOOTSTRAP, "true").lower()
    if bootstrap not in ("true", "false"):
        raise InvalidSettings([rejected(_BOOTSTRAP, "It must be true or false.")])
    if official_id := environment.get("CLUSTER_ID", "").strip():
        texts["cluster.id"] = property_text("CLUSTER_ID", official_id)
    is_bitnami = not (_value(texts, "cluster.id") or plain_value(environment, "QUORATE_CLUSTER_ID"))
    cluster_id = texts.pop(_BITNAMI_ID_KEY, None) if is_bitnami else texts.get("cluster.id")
    warnings = []
    if cluster_id is None or not cluster_id.value:
        if bootstrap == "false":
            why = "It is false, so CLUSTER_ID must name the cluster to join."
            raise InvalidSettings([rejected(_BOOTSTRAP, why)])
    elif bootstrap == "false":
        texts["cluster.id"] = cluster_id
    elif _value(texts, "quorate.bootstrap.voters") and CLUSTER_ID_KEY not in texts:
        if official_id or is_bitnami or _BOOTSTRAP in environment:
            texts[CLUSTER_ID_KEY] = cluster_id
        else:  # the key cluster.id means an existing cluster, whose brokers would follow an empty quorum
            advice = new_cluster_advice(
                f"set {_BOOTSTRAP}=true, or use CLUSTER_ID, which Kafka's image reads too"
            )
            why = f"with it, an empty controller only joins an existing quorum; {advice}"
            warnings.append(
                SettingProblem(origin=cluster_id.origin, key="cluster.id", why=why, is_warning=True)
            )
    return warnings


def _quorum_defaults(voters: Text, texts: Mapping[str, Text], *, is_successor: bool) -> dict[str, Text]:
    """Returns the defaults for Kafka's static or initial voters. Only a Kafka voter's successor keeps them static."""
    entries = [entry.rpartition("@") for entry in canonical_voters(voters.cleaned.split(","))]
    addresses = {_canonical(node_id): address for node_id, _, address in entries}
    defaults = {
        "quorate.bootstrap.voters": voters,
        "controller.quorum.bootstrap.servers": Text(
            ",".join(address for _, _, address in entries), voters.origin
        ),
    }
    own_address = addresses.get(_node_id(texts))
    listener = _value(texts, "controller.listener.names").partition(",")[0].strip()
    if own_address and listener:
        # A container's host name is often random, and changes when the container is replaced.
        defaults["advertised.listeners"] = Text(f"{listener}://{own_address}", voters.origin)
        if is_successor:
            defaults["controller.quorum.voters"] = defaults.pop("quorate.bootstrap.voters")
        else:  # in Kafka, such a voter votes again after it lost its volume
            defaults["controller.quorum.auto.join.enable"] = Text("true", voters.origin)
    return defaults


def _unsupported(
    environment: Mapping[str, str], texts: Mapping[str, Text], superseded: Collection[str]
) -> Iterator[SettingProblem]:
    if "broker" in process_roles(RawSettings(file=ENVIRONMENT, texts=texts)):
        yield SettingProblem(
            origin=texts["process.roles"].origin,
            key="process.roles",
            why="It must be controller. This image stores no messages: run the brokers from Kafka's image. "
            "For an existing node with both roles, see docs/combined-mode.md.",
        )
    known_keys = ControllerConfig.known_keys()
    for name, value in kafka_variables(environment).items():
        key = key_of(name)
        if key == _SUPER_USERS and has_line_break(value):
            yield rejected(
                name,
                "Its value has a line break, at which Kafka's image would cut it. The principals after it would be "
                "super users only in Quorate. Write those that should be super users on one line.",
            )
        if not value or name in _STORE_FILES | _PASSWORD_FILES or base_name(key) in known_keys:
            continue
        if name in superseded or name.startswith("KAFKA_CONFLUENT_"):
            continue
        if name.startswith("KAFKA_CFG_"):
            yield rejected(
                name, f"Only Bitnami's image reads it. Rename it to {name.replace('_CFG', '', 1)}."
            )
        elif key.startswith("authorizer") and not _value(texts, _AUTHORIZER):
            yield rejected(name, "No ACL would be enforced. Set KAFKA_AUTHORIZER_CLASS_NAME, or unset it.")
        elif _SECURITY_VARIABLE.search(name) and not key.startswith(("config.providers.", "authorizer.")):
            yield rejected(name, f"There is no security setting {key}. See docs/security.md, and unset it.")
    for flag in unused_jvm_flags(environment, remedy=""):
        if jaas_file.is_applied(flag, environment):
            continue
        if not flag.key.startswith(_HARMLESS_FLAGS):  # all others configure security, or may hide such a flag
            yield rejected(
                flag.origin,
                f"{flag.key} has no effect without a JVM. Remove it, and use the keys in docs/security.md, "
                "such as sasl.jaas.config.",
            )


def _node_id(texts: Mapping[str, Text]) -> str:
    return _canonical(_value(texts, "node.id") or _value(texts, "broker.id"))


def _canonical(node_id: str) -> str:
    return node_id.strip().removeprefix("+").lstrip("0") or "0"


def _value(texts: Mapping[str, Text], key: str) -> str:
    return texts[key].cleaned.strip() if key in texts else ""
