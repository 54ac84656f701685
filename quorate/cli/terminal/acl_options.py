"""Defines the options that name the resources and operations of ACLs, which are those of kafka-acls."""

from collections.abc import Sequence
from typing import Annotated, Protocol

import attrs
import typer

from quorate.admin.text import parsing
from quorate.admin.text.acl_text import operation_name
from quorate.cli.terminal.make_command import OptionGroup
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.command_errors import WrongUsage


@attrs.frozen
class Target:
    """A resource that ACLs apply to."""

    type: Resource
    name: str

    def as_added(self) -> list[Target]:
        """Splits a list of topics, and trims names as kafka-acls does, which leaves transactional ids as they are."""
        if self.type is Resource.TRANSACTIONAL_ID:
            return [self]
        trimmed = parsing.trim(self.name)
        names = parsing.names([trimmed]) if self.type is Resource.TOPIC else []
        return [Target(self.type, parsing.trim(name)) for name in names or [trimmed]]


@attrs.frozen
class ResourceOptions(OptionGroup):
    """The options that select the resources of ACLs."""

    topic: Annotated[
        list[str] | None,
        typer.Option("--topic", metavar="NAME", help="ACLs of this topic; * means all topics."),
    ] = None
    group: Annotated[
        list[str] | None,
        typer.Option("--group", metavar="NAME", help="ACLs of this consumer group; * means all groups."),
    ] = None
    cluster: Annotated[bool, typer.Option("--cluster", help="ACLs of the cluster itself.")] = False
    transactional_id: Annotated[
        list[str] | None,
        typer.Option("--transactional-id", metavar="ID", help="ACLs of this transactional id."),
    ] = None
    delegation_token: Annotated[
        list[str] | None,
        typer.Option("--delegation-token", metavar="ID", help="ACLs of this delegation token."),
    ] = None
    user_principal: Annotated[
        list[str] | None,
        typer.Option(
            "--user-principal",
            metavar="USER",
            help="ACLs of this user as a resource (for delegation tokens).",
        ),
    ] = None
    resource_pattern_type: Annotated[
        str,
        typer.Option(
            "--resource-pattern-type",
            metavar="TYPE",
            help="Pattern type: literal or prefixed. `list` and `remove` also accept match (every ACL that "
            "applies to the name) and any.",
        ),
    ] = "literal"


def targets_of(resources: ResourceOptions) -> list[Target]:
    """Returns the resources that the options name. Names are not split, because some kinds may contain commas."""
    named = (
        (Resource.TOPIC, resources.topic),
        (Resource.GROUP, resources.group),
        (Resource.CLUSTER, [CLUSTER_NAME] if resources.cluster else None),
        (Resource.TRANSACTIONAL_ID, resources.transactional_id),
        (Resource.DELEGATION_TOKEN, resources.delegation_token),
        (Resource.USER, resources.user_principal),
    )
    return list(dict.fromkeys(Target(kind, name) for kind, names in named for name in names or ()))


class OperationOptions(Protocol):
    """The options that name operations, directly or by a client's role."""

    @property
    def operation(self) -> list[str] | None: ...
    @property
    def producer(self) -> bool: ...
    @property
    def consumer(self) -> bool: ...
    @property
    def idempotent(self) -> bool: ...


def required_targets(targets: list[Target]) -> list[Target]:
    if not targets:
        raise WrongUsage(
            "No resource given.",
            remedy="add --topic NAME, --group NAME, --cluster, or --transactional-id ID",
        )
    return targets


def resource_operations(
    targets: Sequence[Target], access: OperationOptions
) -> list[tuple[Target, Operation]]:
    """Returns each (resource, operation) that the options name. The default operation is All, as in Kafka."""
    named = [_operation(text) for text in parsing.names(access.operation or ())]
    producer, consumer = access.producer, access.consumer
    if not (producer or consumer):
        if access.idempotent:
            raise WrongUsage("--idempotent requires --producer.", remedy="add --producer")
        return [(target, operation) for target in targets for operation in named or (Operation.ALL,)]
    if named:
        raise WrongUsage("Invalid --operation.", why="--producer and --consumer imply their operations")
    kinds = {target.type for target in targets}
    _check_short_forms(kinds, producer=producer, consumer=consumer)
    needed: list[tuple[Resource, Operation]] = []
    if producer:
        on_topic = (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE)
        needed += [(Resource.TOPIC, operation) for operation in on_topic]
        needed += [
            (Resource.TRANSACTIONAL_ID, operation) for operation in (Operation.WRITE, Operation.DESCRIBE)
        ]
    if consumer:
        needed += [(Resource.TOPIC, operation) for operation in (Operation.READ, Operation.DESCRIBE)]
        needed += [(Resource.GROUP, Operation.READ)]
    rights = [(target, operation) for kind, operation in needed for target in targets if target.type is kind]
    if access.idempotent:
        rights.append((Target(Resource.CLUSTER, CLUSTER_NAME), Operation.IDEMPOTENT_WRITE))
    return list(dict.fromkeys(rights))


def _operation(text: str) -> Operation:
    """Parses an operation in any spelling of Kafka's tools: DescribeConfigs, describe-configs, DESCRIBE_CONFIGS."""
    operations = {member.name.replace("_", "").lower(): member for member in Operation}
    operation = operations.get(text.replace("_", "").replace("-", "").lower())
    if operation is None:
        raise WrongUsage(
            "Invalid --operation.",
            why=f"{text!r} is not an operation",
            remedy=f"use one of {', '.join(operation_name(member) for member in Operation)}",
        )
    return operation


def _check_short_forms(kinds: set[Resource], *, producer: bool, consumer: bool) -> None:
    if Resource.TOPIC not in kinds:
        raise WrongUsage("No topic given.", remedy="add --topic NAME to --producer or --consumer")
    if consumer and Resource.GROUP not in kinds:
        raise WrongUsage("No group given.", remedy="add --group NAME to --consumer")
    applicable = {Resource.TOPIC} | ({Resource.TRANSACTIONAL_ID} if producer else set())
    applicable |= {Resource.GROUP} if consumer else set()
    inapplicable = sorted(kind.name.lower().replace("_", "-") for kind in kinds - applicable)
    if inapplicable:
        raise WrongUsage(
            f"Invalid --{inapplicable[0]}.",
            why="--producer and --consumer do not use this resource",
        )
