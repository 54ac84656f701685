"""A member's records and snapshot blocks as operations on paths, for tools (pure).

The data of znodes, the passwords of sessions and digest ids are left out unless `reveal` is set.
"""

import base64
from typing import Any, Final

from quorate.ensemble.records import Entry, read_entry
from quorate.ensemble.snapshot import is_block, read_block
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.steps import finish
from quorate.metadata.zookeeper import transactions
from quorate.metadata.zookeeper.acls import Acl, Permission
from quorate.metadata.zookeeper.tree import Node
from quorate.metadata.zookeeper.znodes import CONTAINER, ErrorCode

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
    transactions.EnsembleFounded: "FOUND_ENSEMBLE",
}
KINDS: Final = (*_OPS.values(), "MULTI", "REFUSED", "SYNC", "TREE", "SESSIONS", "ZNODES", "UNREADABLE")
"""A record with one op has that op's name."""
_LETTERS: Final = {
    "c": Permission.CREATE,
    "d": Permission.DELETE,
    "r": Permission.READ,
    "w": Permission.WRITE,
    "a": Permission.ADMIN,
}
"""As in zkCli."""


def operations(data: bytes, *, reveal: bool = False) -> Fields:
    """{"kind", the record's own fields, "ops": [{"op", its fields}]}."""
    try:
        if is_block(data):
            return _of_block(data, reveal)
        return _of_entry(finish(read_entry(data)), reveal)
    except (InvariantViolated, RemoteProtocolError) as error:
        return {"kind": "UNREADABLE", "bytes": len(data), "why": str(error), "ops": []}


def _of_entry(entry: Entry, reveal: bool) -> Fields:
    one = entry.transaction
    ops = [{"op": _OPS[type(change)], **_of_change(change, reveal)} for change in one.changes]
    own: Fields = {"zxid": f"{one.zxid:#x}"} | ({"session": _id(one.session)} if one.session else {})
    if entry.error is not ErrorCode.OK:
        failed = {"failed_op": entry.failed_op} if entry.failed_op >= 0 else {}
        return {"kind": "REFUSED", **own, "error": entry.error.name, **failed, "ops": ops}
    return {"kind": "MULTI" if len(ops) > 1 else ops[0]["op"] if ops else "SYNC", **own, "ops": ops}


def _of_change(change: transactions.Change, reveal: bool) -> Fields:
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
            return {"session": _id(session), "timeout_ms": timeout_ms}
        case transactions.SessionClosed(session):
            return {"session": _id(session)}
        case transactions.EnsembleFounded():
            return {}


def _of_block(data: bytes, reveal: bool) -> Fields:
    block = read_block(data)
    if isinstance(block, list):
        return {"kind": "ZNODES", "ops": [_znode(path, node, reveal) for path, node in block]}
    if not block.sessions:
        return {"kind": "TREE", "zxid": f"{block.last_zxid:#x}", "founded": block.is_founded, "ops": []}
    ops = [
        {"op": "SESSION", **_session(session, one.timeout_ms, one.password, reveal)}
        for session, one in block.sessions.items()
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
    return {"session": _id(session), "timeout_ms": timeout_ms, **secret}


def _data(data: bytes | None, reveal: bool) -> Fields:
    if data is None or not reveal:
        return {"bytes": None if data is None else len(data)}
    try:
        return {"bytes": len(data), "data": data.decode()}
    except UnicodeDecodeError:
        return {"bytes": len(data), "data_b64": base64.b64encode(data).decode()}


def _acl(acl: tuple[Acl, ...], reveal: bool) -> str:
    """The id of a secret without a colon begins with that secret, so a digest id is left out whole."""
    return ",".join(
        f"{one.scheme}:{one.id if reveal or one.scheme != 'digest' else '[redacted]'}:"
        + "".join(letter for letter, permission in _LETTERS.items() if one.permissions & permission)
        for one in acl
    )


def _mode(owner: int, lifetime: int) -> Fields:
    if owner:
        return {"owner": _id(owner)}
    return {"container": True} if lifetime == CONTAINER else {"ttl_ms": lifetime} if lifetime else {}


def _id(session: int) -> str:
    return f"{session % 2**64:#x}"
