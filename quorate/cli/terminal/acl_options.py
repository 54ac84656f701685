"""Defines the options that name the resources of ACLs, which are those of kafka-acls."""

from typing import Annotated

import attrs
import typer

from quorate.admin.text import parsing
from quorate.cli.terminal.make_command import OptionGroup
from quorate.metadata.acls.permissions import CLUSTER_NAME, Resource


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
