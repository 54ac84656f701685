"""Imports, creates and configures the custom Python authorizer that `authorizer.class.name` names (shell)."""

import inspect

from quorate.server.access.authorizer import is_python_class
from quorate.server.access.hook import AuthorizerHook
from quorate.server.config.node import NodeConfig
from quorate.server.config.python_classes import import_class
from quorate.server.config.settings import InvalidSettings, SettingProblem


def load_custom_authorizer(config: NodeConfig) -> AuthorizerHook | None:
    """Loads the Python authorizer that `authorizer.class.name` names. Returns None if it names no Python class.

    Raises:
        InvalidSettings: it cannot be found, created or configured.
    """
    if not is_python_class(config.authorizer_class):
        return None
    try:
        authorizer = import_class(config.authorizer_class)()
        method = getattr(authorizer, "authorize", None)
        if not callable(method) or inspect.iscoroutinefunction(method):
            raise TypeError("it needs a method authorize(context, actions) that is not async")
        if hasattr(authorizer, "configure"):
            if inspect.iscoroutinefunction(authorizer.configure):  # it would decide without its rules
                raise TypeError("its method configure must not be async")
            authorizer.configure({**config.static, **config.authorizer_configs})
    except (Exception, SystemExit) as error:  # it is the operator's code
        problem = SettingProblem(
            origin="the configuration",
            key="authorizer.class.name",
            value=config.authorizer_class,
            why=f"This authorizer cannot be used: {type(error).__name__}: {error}. Its module must be installed "
            "beside Quorate or be on PYTHONPATH; quorate.metadata.acls.authorizers describes the interface. "
            "Java classes cannot be loaded.",
        )
        raise InvalidSettings([problem]) from error
    return AuthorizerHook(authorizer, config.authorizer_timeout_ms)
