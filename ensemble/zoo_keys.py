"""The keys of zoo.cfg that have no effect here, and the forms of its values (pure).

A key about security or voting is refused: ignoring it would admit clients, or count votes, against the operator's will.
Each parser raises ValueError with a sentence for operators.
"""

import base64
import re
from collections.abc import Mapping
from typing import Final

from quorate.ensemble.settings import Server
from quorate.metadata.ids import NodeId
from quorate.metadata.network.addresses import Address, parse_bind_address

MAX_INT: Final = 2**31 - 1

_RAFT: Final = "Raft has its own timeouts, quorate.election.timeout.ms and quorate.fetch.timeout.ms"
_SNAPSHOTS: Final = "snapshots follow quorate.snapshot.after.bytes, and old files quorate.retention.bytes"
_TUNING: Final = "it tunes Apache's server"
IGNORED: Final[Mapping[str, str]] = {
    r"(init|sync|connectToLearnerMaster)Limit|cnxTimeout|quorumCnxnTimeoutMs|electionAlg|fastleader\..*": _RAFT,
    r"autopurge\..*|snapCount|snapSizeLimitInKb|preAllocSize|snapshot(SizeFactor|\..*)|txnLogSizeLimitInKb": _SNAPSHOTS,
    r"admin\..*": "there is no AdminServer; metricsProvider.httpPort serves /metrics, /livez and /readyz",
    r"forceSync|syncEnabled": "every write is flushed to disk before it is acknowledged",
    r"ssl\.(hostnameVerification|allowReverseDnsLookup)": "clients verify the member's name, and the member does not "
    "verify theirs",
    r"client\.secure|sasl\.client(config|\..*)?": "only clients read it",
    r"leaderServes": "the leader serves clients too",
    r"jute\.maxbuffer\.extrasize": "the record of every request within jute.maxbuffer can be read",
    r"(db|datadir)\.autocreate": "an empty member fetches the log before it votes, and only empty ones found an "
    "ensemble",
    r"globalOutstandingLimit|(connection|request)_throttle.*|request_stale_.*|throttled_op_wait_time"
    r"|largeRequest\w+": "under load requests wait, and are not refused; docs/limits.md has the limits",
    r"extendedTypesEnabled|emulate353TTLNodes": "containers and TTL nodes are always offered",
    r"ssl\.(quorum\.)?(protocol|handshakeDetectionTimeoutMillis|sslProvider)|(client\.cert|sslQuorumReloadCertFiles)"
    r"(Reload)?|fips-mode": "OpenSSL negotiates TLS, and changed certificates are always read again",
    r"serverCnxnFactory|clientCnxnSocket|clientPortListenBacklog|tcpKeepAlive"
    r"|(nio|netty|commitProcessor|learner|leader|observer|follower|digest|serializeLastProcessedZxid"
    r"|metricsProvider|jvm\.pause|jmx|log|root|pathStats|fsync|watch(er)?[A-Z]\w*|flushDelay|observerMasterPort)(\..*)?"
    r"|max(BatchSize|WriteQueuePollTime|(GetChildren)?ResponseCacheSize)|commitLogCount|electionPortBindRetry"
    r"|znode\.container\.maxPerMinute|jaasLoginRenew|closeSessionTxn\.enabled|traceFile"
    r"|enableEagerACLCheck": _TUNING,
}
"""By a pattern of the key: why it has no effect."""

IGNORED_IF_ON: Final[Mapping[str, str]] = {
    "reconfigEnabled": "`quorate quorum` changes the voters, and reconfig answers RECONFIG_DISABLED",
    "readonlymode.enabled": "a member without a quorum serves no client",
    "localSessionsEnabled": "every session is known to the whole ensemble",
    "localSessionsUpgradingEnabled": "every session is known to the whole ensemble",
}
"""Switches that are off here. Clients get an error, or more than they asked for."""

_MUTUAL_TLS: Final = "Members authenticate each other by certificates only. Set sslQuorum=true instead."
_ONE_PROTOCOL: Final = "A port takes either TLS or plain connections."
_NO_REVOCATION: Final = "Revocation is not checked. Use certificates with a short life."
REFUSED_IF_ON: Final[Mapping[str, str]] = {
    "quorum.auth.enableSasl": _MUTUAL_TLS,
    "quorum.auth.learnerRequireSasl": _MUTUAL_TLS,
    "quorum.auth.serverRequireSasl": _MUTUAL_TLS,
    "portUnification": f"{_ONE_PROTOCOL} Stop all members to change sslQuorum.",
    "client.portUnification": f"{_ONE_PROTOCOL} Use clientPort beside secureClientPort.",
    "multiAddress.enabled": "A member has one address.",
    "enforceQuota": "Quotas are not offered.",
    "audit.enable": "There is no audit log.",
    "allowSaslFailedClients": "A failed login always closes the connection.",
    "ssl.clientHostnameVerification": "The host of a client is not compared with its certificate.",
    "ssl.crl": _NO_REVOCATION,
    "ssl.ocsp": _NO_REVOCATION,
    "ssl.quorum.crl": _NO_REVOCATION,
    "ssl.quorum.ocsp": _NO_REVOCATION,
}

REFUSED: Final[Mapping[str, str]] = {
    r"(group|weight)\..*|oraclePath": "Every voter has one vote, and a majority decides. Remove this key.",
    r"metricsProvider\.(ssl\..*|httpsPort)": "Metrics are served without TLS. Remove this key.",
    r"kerberos\..*|java\.security\.krb5\..*": "Kerberos is not offered. Use DIGEST-MD5 or certificates.",
    r"ssl\.(quorum\.)?ciphersuites": "OpenSSL chooses the cipher suites. Remove this key, and restrict them in the "
    "system-wide policy of OpenSSL.",
    r"ssl\.(quorum\.)?context\.supplier\.class": "Java classes cannot be loaded. Remove this key.",
    r"znode\.container\.maxNeverUsedIntervalMs": "A container that never had a child stays. Remove this key.",
}
"""By a pattern of the key."""

ONLY_VALUE: Final[Mapping[str, str]] = {
    "DigestAuthenticationProvider.enabled": "true",
    "DigestAuthenticationProvider.digestAlg": "SHA1",
    "ssl.authProvider": "x509",
    "sasl.serverconfig": "Server",
}

ONLY_IN_FILE: Final = re.compile(
    r"data(Log)?Dir|(secureC|c)lientPort(Address)?|tickTime|maxClientCnxns|(min|max)SessionTimeout|server\..*|peerType"
    r"|dynamicConfigFile|quorumListenOnAllIPs|standaloneEnabled|sslQuorum|metricsProvider\..*"
)
"""Apache's server does not read these from system properties."""

ABOUT_SECURITY: Final = re.compile(
    r"ssl|sasl|auth|acl|secur|super|jaas|kerberos|passw|^server\b", re.IGNORECASE
)
"""An unknown key that matches is refused, and its value is not shown."""

AUTH_PROVIDERS: Final = {
    f"org.apache.zookeeper.server.auth.{name}AuthenticationProvider": name.lower()
    for name in ("SASL", "X509", "Digest", "IP")
}
"""The scheme of each class."""


def reason(table: Mapping[str, str], key: str) -> str | None:
    """From a table of patterns."""
    return next((why for pattern, why in table.items() if re.fullmatch(pattern, key)), None)


def parse_number(text: str, lowest: int, highest: int = MAX_INT) -> int:
    if not re.fullmatch(r"[+-]?[0-9]{1,19}", text) or not lowest <= int(text) <= highest:
        raise ValueError(f"It must be a whole number from {lowest} to {highest}")
    return int(text)


def parse_java_number(text: str) -> int:
    """As `Integer.decode`, but of any size: decimal, hexadecimal after 0x or #, octal after 0."""
    match = re.fullmatch(r"([+-]?)(?:(?:0[xX]|#)([0-9a-fA-F]{1,99})|(0[0-7]{0,99})|([1-9][0-9]{0,99}))", text)
    if match is None:
        raise ValueError("It must be a number without a unit, as in 4194304 or 0x400000")
    return int(match[1] + (match[2] or match[3] or match[4]), 16 if match[2] else 8 if match[3] else 10)


def parse_switch(text: str) -> bool:
    if text.lower() not in ("true", "false", "yes", "no"):
        raise ValueError("It must be true or false")
    return text.lower() in ("true", "yes")


def parse_member_id(text: str) -> NodeId:
    return NodeId(parse_number(text, 0))


def parse_host(text: str) -> str:
    try:
        return parse_bind_address(f"{text}:0").host
    except ValueError:
        raise ValueError("It must be a host name or an address, without a port") from None


def parse_is_observer(text: str) -> bool:
    if text.lower() not in ("observer", "participant"):
        raise ValueError("The role must be participant or observer")
    return text.lower() == "observer"


def parse_super_digest(text: str) -> str:
    name, _, digest = text.rpartition(":")
    if not name or not re.fullmatch(r"[A-Za-z0-9+/]{27}=", digest) or len(base64.b64decode(digest)) != 20:
        raise ValueError(
            "It must be NAME:HASH, not a password. HASH is the output of: "
            "printf NAME:PASSWORD | openssl dgst -binary -sha1 | base64"
        )
    return text


_SERVER: Final = re.compile(r"(\[[^\]]*\]|[^:\[\]]*):([^:]*):([^:]*)(?::([^:]*))?")
_SERVER_FORM: Final = (
    "It must be HOST:PORT:PORT[:observer][;[CLIENT_HOST:]CLIENT_PORT], as in zk1:2888:3888;2181. An IPv6 address is "
    "written in brackets"
)


def parse_server(text: str) -> tuple[Server, Address | None]:
    """The value of `server.N`, and the client address in it."""
    if "|" in text:
        raise ValueError("A member has one address; remove the others")
    peers, *clients = (part.strip() for part in text.split(";"))
    match = _SERVER.fullmatch(peers)
    if match is None or not match[1] or len(clients) > 1:
        raise ValueError(_SERVER_FORM)
    address, election = (_with_port(f"{match[1]}:{port}") for port in (match[2], match[3]))
    client = None
    if any(clients):
        client = _with_port(clients[0] if ":" in clients[0] else f"0.0.0.0:{clients[0]}")
    server = Server(
        host=address.host,
        port=address.port,
        election_port=election.port,
        is_observer=match[4] is not None and parse_is_observer(match[4]),
        client_address=None if client is None else str(client),
    )
    return server, client


def _with_port(text: str) -> Address:
    address = parse_bind_address(text)
    if not address.port:
        raise ValueError(f"{text} has port 0, which cannot be connected to")
    return address
