"""Warns about ACL hosts (IPv6 spellings) and SCRAM user names in the metadata that Quorate controllers match
differently from Kafka controllers.
"""

from collections.abc import Iterable, Iterator

from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.controller.wording import listed, one_line
from quorate.metadata.acls.hosts import java_spelling
from quorate.metadata.image.image import MetadataImage
from quorate.network.security.salted import is_scram_user


def spelling_findings(image: MetadataImage) -> Iterator[Incompatibility]:
    hosts = set(filter(_matches_only_in_quorate, {acl.host for acl in image.acls.by_id.values()}))
    if hosts:
        yield Incompatibility(
            "acl-host",
            VoterSeverity.WARNING,
            f"The ACLs of these hosts apply only on Quorate controllers: {_listed(hosts)}.",
            why="Kafka matches an IPv6 address only as Java spells it",
            remedy="remove them, or add them again with all eight groups, such as 0:0:0:0:0:0:0:1",
        )
    users = [user for user in image.credentials.users() if not is_scram_user(user)]
    if users:
        yield Incompatibility(
            "scram-name",
            VoterSeverity.WARNING,
            f"These users cannot authenticate with SCRAM to Quorate controllers: {_listed(users)}.",
            why="Quorate normalizes a name by SASLprep, and Kafka does not",
            remedy="if they connect to controllers, give them names in ASCII",
        )


def _matches_only_in_quorate(host: str) -> bool:
    return host != java_spelling(host)


def _listed(names: Iterable[str]) -> str:
    return listed([one_line(name) for name in sorted(names)])
