"""Describes a member's records and snapshot blocks as operations on paths, for the tools that print logs (pure).

The result is made of dictionaries, which the tools print as JSON or as text. The data of znodes, the passwords of
sessions and digest ids may be secret, so they are left out unless `reveal` is set.
"""

import base64
from typing import Any, Final

from quorate.ensemble.records import Entry, read_entry
from quorate.ensemble.snapshot import is_block, read_block
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.steps import finish
from quorate.zookeeper import transactions
from quorate.zookeeper.acls import Acl, Permission
from quorate.zookeeper.tree import Node
from quorate.zookeeper.znodes import CONTAINER, ErrorCode

Fields = dict[str, Any]

_OPS: Final = {
    transactions.Created: "CREATE",
    transactions.Deleted: "DELETE",
    transactions.DataSet: "SET_DATA",
    transactions.AclSet: "SET_ACL",
    transactions.Checked: "CHECK",
    transactions.SessionOpened: "OPEN_SESSION",
    transactions.SessionResumed: "RESUME_SESSION",
    transactions.SessionClosed: "CLOSE_SESSION",
    transactions.EnsembleBootstrapped: "FOUND_ENSEMBLE",
}
KINDS: Final = (*_OPS.values(), "MULTI", "REFUSED", "SYNC", "TREE", "SESSIONS", "ZNODES", "UNREADABLE")
"""The kinds of records and blocks. A record with a single operation has that operation's name as its kind."""
_LETTERS: Final = {
    "c": Permission.CREATE,
    "d": Permission.DELETE,
    "r": Permission.READ,
    "w": Permission.WRITE,
    "a": Permission.ADMIN,
}
"""The letter of each permission, as zkCli writes it."""


def operations(data: bytes, *, reveal: bool = False) -> Fields:
    """Describes a record or a block, as {"kind": …, its own fields, "ops": [{"op": …, the operation's fields}]}."""
    try:
        if is_block(data):
            return _block_fields(data, reveal)
        return _entry_fields(finish(read_entry(data)), reveal)
    except (InvariantViolated, RemoteProtocolError) as error:
        return {"kind": "UNREADABLE", "bytes": len(data), "why": str(error), "ops": []}


def _entry_fields(entry: Entry, reveal: bool) -> Fields:
    transaction = entry.transaction
    ops = [{"op": _OPS[type(change)], **_change_fields(change, reveal)} for change in transaction.changes]
    fields: Fields = {"kind": _kind_of(entry), "zxid": f"{transaction.zxid:#x}"}
    if transaction.session:
        fields["session"] = _session_id_text(transaction.session)
    if entry.error is not ErrorCode.OK:
        fields["error"] = entry.error.name
        if entry.failed_op >= 0:
            fields["failed_op"] = entry.failed_op
    fields["ops"] = ops
    return fields


def _kind_of(entry: Entry) -> str:
    changes = entry.transaction.changes
    if entry.error is not ErrorCode.OK:
        return "REFUSED"
    match changes:
        case []:
            return "SYNC"
        case [only_change]:
            return _OPS[type(only_change)]
        case _:
            return "MULTI"


def _change_fields(change: transactions.Change, reveal: bool) -> Fields:
    match change:
        case transactions.Created(path, data, acl, owner, lifetime):
            return {"path": path, **_data(data, reveal), "acl": _acl(acl, reveal), **_mode(owner, lifetime)}
        case transactions.DataSet(path, data, version):
            return {"path": path, **_data(data, reveal), "version": version}
        case transactions.AclSet(path, acl, version):
            return {"path": path, "acl": _acl(acl, reveal), "aversion": version}
        case transactions.Deleted(path) | transactions.Checked(path):
            return {"path": path}
        case transactions.SessionOpened(session, timeout_ms, password):
            return _session(session, timeout_ms, password, reveal)
        case transactions.SessionResumed(session, timeout_ms):
            return {"session": _session_id_text(session), "timeout_ms": timeout_ms}
        case transactions.SessionClosed(session):
            return {"session": _session_id_text(session)}
        case transactions.EnsembleBootstrapped():
            return {}


def _block_fields(data: bytes, reveal: bool) -> Fields:
    block = read_block(data)
    if isinstance(block, list):
        return {"kind": "ZNODES", "ops": [_znode(path, node, reveal) for path, node in block]}
    if not block.sessions:  # a block of sessions is never empty, so this is the header
        return {"kind": "TREE", "zxid": f"{block.last_zxid:#x}", "founded": block.is_bootstrapped, "ops": []}
    ops = [
        {"op": "SESSION", **_session(session_id, session.timeout_ms, session.password, reveal)}
        for session_id, session in block.sessions.items()
    ]
    return {"kind": "SESSIONS", "ops": ops}


def _znode(path: str, node: Node, reveal: bool) -> Fields:
    return {
        "op": "ZNODE",
        "path": path,
        **_data(node.data, reveal),
        "acl": _acl(node.stored_acl, reveal),
        **_mode(node.owner, node.lifetime),
        "czxid": f"{node.czxid:#x}",
        "mzxid": f"{node.mzxid:#x}",
        "version": node.version,
        "next_sequence": node.creates,
    }


def _session(session: int, timeout_ms: int, password: bytes, reveal: bool) -> Fields:
    secret = {"password_b64": base64.b64encode(password).decode()} if reveal else {}
    return {"session": _session_id_text(session), "timeout_ms": timeout_ms, **secret}


def _data(data: bytes | None, reveal: bool) -> Fields:
    if data is None:
        return {"bytes": None}
    if not reveal:
        return {"bytes": len(data)}
    try:
        return {"bytes": len(data), "data": data.decode()}
    except UnicodeDecodeError:
        return {"bytes": len(data), "data_b64": base64.b64encode(data).decode()}


def _acl(acl: tuple[Acl, ...], reveal: bool) -> str:
    """Returns an ACL as zkCli takes it, such as world:anyone:cdrwa."""
    texts = []
    for entry in acl:
        # A digest id is NAME:HASH. If the client's secret had no colon, NAME is that secret. So all of it is hidden.
        is_hidden = entry.scheme == "digest" and not reveal
        identity = "[redacted]" if is_hidden else entry.id
        letters = "".join(letter for letter, permission in _LETTERS.items() if entry.permissions & permission)
        texts.append(f"{entry.scheme}:{identity}:{letters}")
    return ",".join(texts)


def _mode(owner: int, lifetime: int) -> Fields:
    """Returns the field that marks an ephemeral, container or TTL znode. A persistent znode has none."""
    if owner:
        return {"owner": _session_id_text(owner)}
    if lifetime == CONTAINER:
        return {"container": True}
    if lifetime:
        return {"ttl_ms": lifetime}
    return {}


def _session_id_text(session: int) -> str:
    """Returns a session's id as ZooKeeper prints it: in hexadecimal digits, without a sign."""
    return f"{session % 2**64:#x}"
