"""Names the configs of a connection to ZooKeeper, which a controller must know without loading the client (pure).

`quorate.zookeeper.client.connect_settings` reads their values.
"""

from typing import Final

JUTE_MAXBUFFER: Final = 0xFFFFF
"""ZooKeeper's default limit of a request. A server closes the connection of a larger one."""

SASL_PREFIX: Final = "quorate.zookeeper.sasl."
PASSWORD_OPTIONS: Final = ("username", "password")
KERBEROS_OPTIONS: Final = ("keytab", "principal", "server.principal")
SASL_OPTIONS: Final = ("mechanism", *PASSWORD_OPTIONS, *KERBEROS_OPTIONS)
DIGEST: Final = "quorate.zookeeper.digest"
SET_ACL: Final = "zookeeper.set.acl"
TIMEOUTS: Final = ("zookeeper.session.timeout.ms", "zookeeper.connection.timeout.ms")
KEYS: Final = frozenset({
    DIGEST,
    SET_ACL,
    *(SASL_PREFIX + name for name in SASL_OPTIONS),
    *TIMEOUTS,
    "zookeeper.ssl.client.enable",
    "zookeeper.ssl.endpoint.identification.algorithm",
    "zookeeper.ssl.keystore.location",
    "zookeeper.ssl.keystore.password",
    "zookeeper.ssl.truststore.location",
    "zookeeper.ssl.truststore.password",
})  # fmt: skip
SECRET: Final = frozenset(key for key in KEYS if key == DIGEST or key.endswith(".password"))
