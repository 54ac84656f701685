"""Converts Kafka's ACL and delegation token znodes to metadata records, and reports invalid ones."""

import hashlib
import uuid
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.metadata.acls.permissions import Acl, Pattern
from quorate.metadata.findings import Category
from quorate.metadata.image.writer import acl_record
from quorate.metadata.records import AnyDataRecord, DelegationTokenRecord
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.reading import Batch
from quorate.zookeeper.kafka_znodes.security import (
    RESOURCE_NODES,
    AclNode,
    decode_acls,
    decode_token,
)

ACLS_PER_BATCH: Final = 100

_STORES: Final = ((paths.LITERAL_ACLS, Pattern.LITERAL.value), (paths.PREFIXED_ACLS, Pattern.PREFIXED.value))


def acl_id(cluster_id: str | None, acl: Acl) -> uuid.UUID:
    """The id of an ACL from ZooKeeper, where ACLs have none.

    It is a hash of the ACL, so that a repeated copy yields the same records. Kafka's ids are random.
    """
    identity = repr((cluster_id, attrs.astuple(acl))).encode()
    return uuid.UUID(bytes=hashlib.sha256(identity).digest()[:16], version=4)


@attrs.define
class SecurityReader:
    """Reads literal and prefixed ACLs, and tokens."""

    child_index: ChildIndex
    issues: FindingCollector
    cluster_id: str | None

    def acls(self) -> Iterator[Batch]:
        """Yields the ACLs, literal ones first, by resource type and name.

        The batches have the same size as in Kafka's migration.
        """
        records: list[AnyDataRecord] = []
        seen: set[Acl] = set()
        for node in self._nodes():
            for acl in self._acls_of(node):
                if acl in seen:
                    message = f"Duplicate ACL of {acl.principal}"
                    self.issues.note(Category.ACLS, node.path, "double-acl", message)
                    continue
                seen.add(acl)
                records.append(acl_record(acl_id(self.cluster_id, acl), acl))
                if len(records) == ACLS_PER_BATCH:
                    yield Batch(category=Category.ACLS, path=node.path, records=tuple(records))
                    records = []
        if records:
            yield Batch(category=Category.ACLS, path=paths.LITERAL_ACLS, records=tuple(records))

    def _nodes(self) -> Iterator[AclNode]:
        for store, pattern in _STORES:
            for kind in self.child_index.children(store):
                if kind not in RESOURCE_NODES:
                    message = f"There is no resource type {kind}: its ACLs have no effect"
                    self.issues.note(Category.ACLS, f"{store}/{kind}", "unknown-resource", message)
                    continue
                for name in self.child_index.children(f"{store}/{kind}"):
                    yield AclNode(RESOURCE_NODES[kind], pattern, name)

    def _acls_of(self, node: AclNode) -> Iterator[Acl]:
        try:
            entries = decode_acls(node, self.child_index.data(node.path))
        except ZnodeFormatError as error:
            self.issues.undecodable(Category.ACLS, node.path, error, "All ACLs of this resource are left out")
            return
        for entry in entries:
            if entry.acl is None:
                problem = entry.error or ZnodeFormatError("not-json", "an ACL cannot be decoded")
                self.issues.undecodable(Category.ACLS, node.path, problem, "The ACL is left out")
                continue
            if entry.error is not None:
                message = (
                    f"{entry.error}: it is copied as an ACL for an unknown operation, which has no effect"
                )
                self.issues.warn(
                    Category.ACLS, node.path, entry.error.code, message, "Remove it with kafka-acls"
                )
            yield entry.acl

    def tokens(self) -> Iterator[Batch]:
        """Yields the delegation tokens by id. A znode with null or empty data is a deleted token."""
        for name in self.child_index.children(paths.TOKENS):
            path = paths.token(name)
            data = self.child_index.data(path)
            if not data:
                continue
            try:
                token_id, token = decode_token(data)
                if token_id != name:
                    raise ZnodeFormatError("wrong-value", "its tokenId differs from its name")
            except ZnodeFormatError as error:
                self.issues.undecodable(Category.TOKENS, path, error, "The token is left out")
                continue
            record = DelegationTokenRecord(
                owner=token.owner,
                requester=token.requester,
                renewers=token.renewers,
                issue_timestamp=token.issue_timestamp,
                max_timestamp=token.max_timestamp,
                expiration_timestamp=token.expiration_timestamp,
                token_id=token_id,
            )
            yield Batch(category=Category.TOKENS, path=path, records=(record,))
