"""Loads the create-topic and alter-config policies that the controller's configuration names (shell: it imports the
operator's code).
"""

import importlib.metadata
import inspect
from typing import Any, Final

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.policy_checks import Policies
from quorate.server.config.python_classes import import_class
from quorate.server.config.settings import InvalidSettings, SettingProblem

CREATE_TOPIC_GROUP: Final = "quorate.create_topic_policy"
ALTER_CONFIG_GROUP: Final = "quorate.alter_config_policy"
_CREATE_KEY: Final = "create.topic.policy.class.name"
_ALTER_KEY: Final = "alter.config.policy.class.name"


def load_policies(config: ControllerConfig) -> Policies:
    """Loads the configured policies. Raises `InvalidSettings` if one cannot be found or instantiated."""
    problems: list[SettingProblem] = []
    create = _load(config, _CREATE_KEY, config.create_topic_policy, CREATE_TOPIC_GROUP, problems)
    alter = _load(config, _ALTER_KEY, config.alter_config_policy, ALTER_CONFIG_GROUP, problems)
    if problems:
        raise InvalidSettings(problems)
    return Policies(create, alter)


def _load(
    config: ControllerConfig, key: str, name: str | None, group: str, problems: list[SettingProblem]
) -> Any | None:
    if not name:
        return None
    try:
        policy = _find(name, group)()
        if not callable(getattr(policy, "validate", None)):
            raise TypeError("it has no method validate(request)")
        configure = getattr(policy, "configure", None)
        if any(map(inspect.iscoroutinefunction, (policy.validate, configure))):  # it would never run
            raise TypeError("its methods must not be async")
        if configure is not None:
            configure(dict(config.static))
    except (Exception, SystemExit) as error:  # noqa: BLE001  it is the operator's code
        problems.append(
            SettingProblem(
                origin="the configuration",
                key=key,
                value=name,
                why=f"This policy cannot be used: {type(error).__name__}: {error}. Name a Python class as "
                f"package.module.Class or package.module:Class, or an entry point of the group {group}; "
                "quorate.controller.policies describes the interface. Java classes cannot be loaded.",
            )
        )
        return None
    return policy


def _find(name: str, group: str) -> Any:
    for point in importlib.metadata.entry_points(group=group, name=name):
        return point.load()
    return import_class(name)
