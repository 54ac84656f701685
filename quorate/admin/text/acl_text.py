"""Formats an ACL as text and as JSON (pure)."""

from typing import Any

from quorate.metadata.acls.permissions import Acl, Operation, Pattern, Permission, Resource


def acl_sentence(acl: Acl) -> str:
    fields = acl_document(acl)
    right = f"{fields['permission']} {_camel_case(fields['operation'])}"
    kind = f"{fields['pattern_type']} {fields['resource_type']}".lower()
    return f"{right} on {kind} {acl.resource_name} for {acl.principal} from host {acl.host}"


def operation_name(operation: Operation) -> str:
    return _camel_case(operation.name)


def _camel_case(name: str) -> str:
    return name.title().replace("_", "")


def acl_document(acl: Acl) -> dict[str, Any]:
    return {
        "resource_type": _enum_name(Resource, acl.resource_type),
        "resource_name": acl.resource_name,
        "pattern_type": _enum_name(Pattern, acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": _enum_name(Operation, acl.operation),
        "permission": _enum_name(Permission, acl.permission_type),
    }


def _enum_name(kind: type[Resource] | type[Pattern] | type[Operation] | type[Permission], number: int) -> str:
    """Returns the name of an enum value, or its number if a newer Kafka sent one that is unknown here."""
    return next((member.name for member in kind if member == number), str(number))
