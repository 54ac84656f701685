"""Copies the seven fields of an ACL or an ACL filter between the classes that have them (pure).

Kafka's requests, responses and records all carry these fields, under slightly different names.
"""

from collections.abc import Callable
from functools import cache
from operator import attrgetter
from typing import Any, Final

import attrs

_SPELLINGS: Final[tuple[tuple[str, ...], ...]] = (
    ("resource_type", "resource_type_filter"),
    ("resource_name", "resource_name_filter"),
    ("pattern_type", "pattern_type_filter", "resource_pattern_type"),
    ("principal", "principal_filter"),
    ("host", "host_filter"),
    ("operation",),
    ("permission_type",),
)


def convert_acl[Target](source: object, target: type[Target], **other_fields: object) -> Target:
    """Builds an instance of `target` from the seven ACL fields of `source`.

    Raises:
        TypeError: one of the two classes lacks a field.
    """
    classes: tuple[Any, Any] = type(source), target
    names, read = _mapping(*classes)
    return target(**dict(zip(names, read(source), strict=True)), **other_fields)


@cache
def _mapping(source: type, target: type) -> tuple[list[str], Callable[[object], Any]]:
    return _field_names(target), attrgetter(*_field_names(source))


def _field_names(acl_class: type) -> list[str]:
    fields = attrs.fields_dict(acl_class)
    names = [name for spellings in _SPELLINGS for name in spellings if name in fields]
    if len(names) != len(_SPELLINGS):
        raise TypeError(f"{acl_class.__name__} does not have the seven fields of an ACL")
    return names
