"""Builds the `quorate history restore` command that the web console prints beside a change (pure)."""

import shlex
from typing import Final

from quorate.history.changes import Change
from quorate.history.state import State
from quorate.history.subjects import names_token
from quorate.metadata.acls.permissions import Acl, Pattern, Resource
from quorate.metadata.image.configs import TOPIC
from quorate.procedures.undo.plan import THROTTLES

_MAX_CHARACTERS: Final = 1_000
_RESOURCE_OPTIONS: Final[dict[int, str]] = {
    Resource.TOPIC: "--topic",
    Resource.GROUP: "--group",
    Resource.TRANSACTIONAL_ID: "--transactional-id",
    Resource.DELEGATION_TOKEN: "--delegation-token",
    Resource.USER: "--user-principal",
}
_ENTITY_OPTIONS: Final = {"user": "--user", "client-id": "--client", "ip": "--ip"}


def restore_command(change: Change, offset: int, before: State, after: State) -> str | None:
    """Returns the command that brings the changed item back to `before`, the state at `offset`, if there is one.

    A name with control characters gets no command, because a terminal would act on them when it is pasted.
    """
    selection = _selection(change, before, after) if offset >= 0 else []
    command = shlex.join(["quorate", "history", "restore", f"--at={offset}", *selection])
    return command if selection and command.isprintable() and len(command) <= _MAX_CHARACTERS else None


def _selection(change: Change, before: State, after: State) -> list[str]:
    """Writes each option as `--name=value`, so that no name can be read as another option."""
    if change.kind == "acl":
        return _acl_selection(change.key, is_added=change.verb == "added")
    if change.kind == "quota" and all(kind in _ENTITY_OPTIONS for kind, _ in change.key):
        return [
            _ENTITY_OPTIONS[kind] + ("-defaults" if name is None else f"={name}") for kind, name in change.key
        ]
    if change.kind == "config" and change.topic and _can_restore_configs(change.topic, before, after):
        return [f"--topic={change.topic}", "--only=configs"]
    return []


def _acl_selection(acl: Acl, *, is_added: bool) -> list[str]:
    names = acl.resource_name, *acl.principal.split(":", 1)
    if any(name != name.strip() for name in names) or (
        acl.resource_type == Resource.TOPIC and "," in names[0]
    ):
        return []  # the command would trim or split the name, and select other ACLs
    if names_token(acl):
        return []  # the console does not know the token's id
    option = _RESOURCE_OPTIONS.get(acl.resource_type)
    return [
        f"{option}={acl.resource_name}" if option else "--cluster",
        *["--resource-pattern-type=prefixed"] * (acl.pattern_type == Pattern.PREFIXED),
        f"--principal={acl.principal}",
        "--only=acls",
        *["--remove-added-acls"] * is_added,
    ]


def _can_restore_configs(topic: str, before: State, after: State) -> bool:
    """Tells whether the topic existed before, and more than its replication throttles has changed."""
    old, new = ({*state.image.configs.of(TOPIC, topic).items()} for state in (before, after))
    changed = {key for key, _ in old ^ new} - {*THROTTLES}
    return bool(changed) and before.image.topics.by_name(topic) is not None
