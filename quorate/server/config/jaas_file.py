"""Finds and reads Kafka's JAAS file, which has the login entries that `sasl.jaas.config` does not give (shell)."""

import contextlib
import os
import pwd
import re
from collections.abc import Mapping, Sequence
from typing import Final

from quorate.network.security import jaas
from quorate.network.security.file_names import parse_path
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, Reader, SettingProblem

JAAS_PROPERTY: Final = "java.security.auth.login.config"
KRB5_PROPERTY: Final = "java.security.krb5.conf"
FLAG_VARIABLES: Final = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS", "_JAVA_OPTIONS")
"""The variables whose flags reach Kafka's JVM. A later one overrides an earlier one."""
_FLAG: Final = re.compile(r"""(?<![^\s"'])-D([^\s=]+)=+("[^"]*"|'[^']*'|[^\s"']*)""")


def jvm_properties(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the system properties that Kafka would get from this environment."""
    flags = " ".join(environment.get(name, "") for name in FLAG_VARIABLES)
    return {name: value.strip("\"'") for name, value in _FLAG.findall(flags)}


def is_applied(flag: SettingProblem, environment: Mapping[str, str]) -> bool:
    """Tells whether a JVM flag has its effect here too, so that this warning about it is wrong."""
    value = jvm_properties(environment).get(flag.key)
    if flag.key == KRB5_PROPERTY:
        return bool(value) and environment.get("KRB5_CONFIG") == value
    return bool(value) and flag.key == JAAS_PROPERTY


def check_flags(reader: Reader, environment: Mapping[str, str]) -> None:
    """Rejects the JVM flags with which Kafka would have another Kerberos principal or realm."""
    flags = jvm_properties(environment)
    for entry in reader.login_entries.values():
        in_use = {
            "sun.security.krb5.principal": (entry.principal, "principal in the JAAS entry"),
            KRB5_PROPERTY: (environment.get("KRB5_CONFIG", "/etc/krb5.conf"), "the variable KRB5_CONFIG"),
            "java.security.krb5.realm": (None, "default_realm in krb5.conf"),
        }
        for name, (value, setting) in in_use.items():
            if entry.module == jaas.KERBEROS and flags.get(name, value) != value:
                remedy = f"Set {setting} to that, and remove the flag from this process's environment."
                reader.problem(
                    f"-D{name}",
                    f"With this JVM flag, Kafka would use {flags[name]}. Quorate does not. {remedy}",
                )


def jaas_path(configured: str | None, environment: Mapping[str, str]) -> str | None:
    """Returns the configured JAAS file, or else the one that Kafka would read in this environment."""
    path = configured or jvm_properties(environment).get(JAAS_PROPERTY, "")
    return re.sub(r"\Afile:(//)?", "", path) or None


def read_entry(
    configured: str | None, sections: Sequence[str], module: str, environment: Mapping[str, str] | None = None
) -> jaas.LoginEntry | None:
    """Returns the module's entry in the first of the sections that exists, or None if there is no JAAS file.

    Raises:
        ValueError: with the reason.
    """
    environment = os.environ if environment is None else environment
    path = jaas_path(configured, environment)
    if path is None:
        return None
    properties = {"user.home": os.path.expanduser("~"), **jvm_properties(environment)}
    with contextlib.suppress(KeyError):
        properties.setdefault("user.name", pwd.getpwuid(os.getuid()).pw_name)
    what = f"The JAAS file {path} cannot be used in its place"
    try:
        return jaas.kafka_entry(
            files.read_text(parse_path(path), strict=False), sections, module, properties.get
        )
    except InvalidSettings as error:
        raise ValueError(f"{what}. {error.problems[0].why.rstrip('.')}") from None
    except ValueError as error:
        kind = jaas.NoSection if isinstance(error, jaas.NoSection) else ValueError
        raise kind(f"{what}. {error}") from None
