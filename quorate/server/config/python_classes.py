"""Imports a class that a configuration names: a policy or an authorizer (shell: it runs the operator's code)."""

import importlib
from typing import Any


def dotted_name(name: str) -> str:
    """Returns `module.Class` for `module:Class`. Kafka's keys of the type "class" accept no colon."""
    return name.replace(":", ".", 1)


def import_class(name: str) -> Any:
    """Returns the class that is named as `package.module.Class` or as `package.module:Class`.

    Raises:
        LookupError: the name has no module.
        Exception: anything that importing the module raises, or AttributeError if it lacks the class.
    """
    module, _, attribute = name.rpartition(":" if ":" in name else ".")
    if not module:
        raise LookupError(f"{name!r} names no module")
    return getattr(importlib.import_module(module), attribute)
