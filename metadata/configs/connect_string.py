"""Parses ZooKeeper connect strings, `HOST:PORT,HOST:PORT/CHROOT` (pure)."""

from typing import NamedTuple

from quorate.metadata.configs.java_values import split_list


class ConnectString(NamedTuple):
    """The unvalidated parts of a connect string."""

    servers: tuple[str, ...]
    chroot: str
    """A path without a final slash. It is empty for the root."""

    @classmethod
    def parse(cls, text: str) -> ConnectString:
        """As ZooKeeper's Java client does, it ignores blanks around a server, empty entries and the chroot `/`."""
        servers, slash, path = text.partition("/")
        return cls(tuple(split_list(servers)), (slash + path).rstrip("/"))


def normalized(text: str) -> str:
    """Returns a connect string without the parts that `ConnectString.parse` ignores, some of which kazoo rejects."""
    servers, chroot = ConnectString.parse(text)
    return ",".join(servers) + chroot
