"""Security files with several candidates for an identity."""

from quorate.network.security.jaas import PLAIN
from tests.rigs.jks_stores import jks
from tests.rigs.pkcs12_stores import certificate_bag, key_bag, store


def node_keys(protocol):
    return {
        "process.roles": "controller",
        "node.id": "1",
        "metadata.log.dir": "log",
        "listeners": "C://127.0.0.1:9093",
        "controller.listener.names": "C",
        "listener.security.protocol.map": f"C:{protocol}",
        "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
    }


def plain_entry(user):
    return f'{PLAIN} required username="{user}" password="hush" user_{user}="hush";'


def keystore(kind, keys):
    """Returns a JKS, PKCS12 or PEM store with these certificates and their keys, by alias."""
    if kind == "PEM":
        return "".join(issued.keystore() for issued in keys.values()).encode()
    if kind == "JKS":
        return jks({alias: issued.keystore() for alias, issued in keys.items()})
    return store(
        *(
            bag(issued, alias, alias.encode())
            for alias, issued in keys.items()
            for bag in (key_bag, certificate_bag)
        )
    )
