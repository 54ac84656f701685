"""The keys of Apache ZooKeeper that have no effect here, each with the reason that the operator is given (pure).

Most of them tune that server, and are ignored with a warning. A key about security or voting is refused, so the member
does not start: ignoring it would admit clients, or count votes, against the operator's will.
"""

import re
from collections.abc import Mapping
from typing import Final

_RAFT: Final = "Raft has its own timeouts, quorate.election.timeout.ms and quorate.fetch.timeout.ms"
_SNAPSHOTS: Final = "snapshots follow quorate.snapshot.after.bytes, and old files quorate.retention.bytes"
_TUNING: Final = "it tunes Apache's server"
IGNORED: Final[Mapping[str, str]] = {
    r"(init|sync|connectToLearnerMaster)Limit|cnxTimeout|quorumCnxnTimeoutMs|electionAlg|fastleader\..*": _RAFT,
    r"autopurge\..*|snapCount|snapSizeLimitInKb|preAllocSize|snapshot(SizeFactor|\..*)|txnLogSizeLimitInKb": _SNAPSHOTS,
    r"admin\..*": "the AdminServer is closed, or has no such setting: it only reports, in plain HTTP",
    r"forceSync|syncEnabled": "every write is flushed to disk before it is acknowledged",
    r"ssl\.(hostnameVerification|allowReverseDnsLookup)": "clients verify the member's name, and the member does not "
    "verify theirs",
    r"client\.secure|sasl\.client(config|\..*)?": "only clients read it",
    r"kerberos\.canonicalizeHostNames": "the hosts of the server lines are used as they are written",
    r"quorum\.auth\.(learner|server)\.loginContext": "Apache's server ignores it too, though many guides have it. The "
    "key that names the section ends in saslLoginContext",
    r"leaderServes": "the leader serves clients too",
    r"jute\.maxbuffer\.extrasize": "the record of every request within jute.maxbuffer can be read",
    r"(db|datadir)\.autocreate": "an empty member fetches the log before it votes, and only empty ones create an "
    "ensemble",
    r"globalOutstandingLimit|(connection|request)_throttle.*|request_stale_.*|throttled_op_wait_time"
    r"|largeRequest\w+": "under load requests wait, and are not refused; docs/limits.md has the limits",
    r"extendedTypesEnabled|emulate353TTLNodes": "containers and TTL nodes are always offered",
    r"ssl\.(quorum\.)?(protocol|handshakeDetectionTimeoutMillis|sslProvider)|(client\.cert|sslQuorumReloadCertFiles)"
    r"(Reload)?|fips-mode": "OpenSSL negotiates TLS, and changed certificates are always read again",
    r"serverCnxnFactory|clientCnxnSocket|clientPortListenBacklog"
    r"|(nio|netty|commitProcessor|learner|leader|observer|follower|digest|serializeLastProcessedZxid"
    r"|metricsProvider|jvm\.pause|jmx|log|root|pathStats|fsync|watch(er)?[A-Z]\w*|flushDelay|observerMasterPort)(\..*)?"
    r"|max(BatchSize|WriteQueuePollTime|(GetChildren)?ResponseCacheSize)|commitLogCount|electionPortBindRetry"
    r"|znode\.container\.maxPerMinute|jaasLoginRenew|closeSessionTxn\.enabled|traceFile"
    r"|enableEagerACLCheck": _TUNING,
}
"""The keys that are ignored whatever their value. Each entry has a pattern of keys, and why they have no effect."""

IGNORED_IF_ON: Final[Mapping[str, str]] = {
    "reconfigEnabled": "`quorate quorum` changes the voters, and reconfig answers RECONFIG_DISABLED",
    "readonlymode.enabled": "a member without a quorum serves no client",
    "localSessionsEnabled": "every session is known to the whole ensemble",
    "localSessionsUpgradingEnabled": "every session is known to the whole ensemble",
}
"""Switches that are always off here. That is safe: a client gets an error, or more than it has asked for."""

_ONE_PROTOCOL: Final = "The quorum port takes either TLS or plain connections."
_NO_REVOCATION: Final = "Revocation is not checked. Use certificates with a short life."
REFUSED_IF_ON: Final[Mapping[str, str]] = {
    "portUnification": f"{_ONE_PROTOCOL} Stop all members to change sslQuorum.",
    "multiAddress.enabled": "A member has one address.",
    "enforceQuota": "Quotas are not offered.",
    "audit.enable": "There is no audit log.",
    "ssl.clientHostnameVerification": "The host of a client is not compared with its certificate.",
    "ssl.crl": _NO_REVOCATION,
    "ssl.ocsp": _NO_REVOCATION,
    "ssl.quorum.crl": _NO_REVOCATION,
    "ssl.quorum.ocsp": _NO_REVOCATION,
}
"""Switches that are always off here, and whose effect an operator who turns them on would rely on."""

REFUSED: Final[Mapping[str, str]] = {
    r"(group|weight)\..*|oraclePath": "Every voter has one vote, and a majority decides. Remove this key.",
    r"metricsProvider\.(ssl\..*|httpsPort)": "Metrics are served without TLS. Remove this key.",
    r"java\.security\.krb5\..*": "Kerberos reads /etc/krb5.conf, or the file that the variable KRB5_CONFIG names. "
    "Remove this key.",
    r"ssl\.(quorum\.)?ciphersuites": "OpenSSL chooses the cipher suites. Remove this key, and restrict them in the "
    "system-wide policy of OpenSSL.",
    r"ssl\.(quorum\.)?context\.supplier\.class": "Java classes cannot be loaded. Remove this key.",
    r"znode\.container\.maxNeverUsedIntervalMs": "A container that never had a child stays. Remove this key.",
}
"""The keys that are refused whatever their value. Each entry has a pattern of keys, and the reason."""

FIXED_VALUES: Final[Mapping[str, str]] = {
    "DigestAuthenticationProvider.digestAlg": "SHA1",
    "ssl.authProvider": "x509",
}
"""The keys that are accepted only with Apache's default, and that value."""

ZOO_CFG_ONLY_KEYS: Final = re.compile(
    r"data(Log)?Dir|(secureC|c)lientPort(Address)?|tickTime|maxClientCnxns|(min|max)SessionTimeout|server\..*|peerType"
    r"|dynamicConfigFile|quorumListenOnAllIPs|standaloneEnabled|sslQuorum|metricsProvider\..*"
    r"|quorum\.auth\..*|quorum\.cnxn\.threads\.size"
)
"""Matches the keys that Apache ZooKeeper reads only from zoo.cfg, and not from system properties."""

ABOUT_SECURITY: Final = re.compile(
    r"ssl|sasl|auth|acl|secur|super|jaas|kerberos|passw|^server\b", re.IGNORECASE
)
"""An unknown key that matches is refused, and its value is not shown."""


def reason(table: Mapping[str, str], key: str) -> str | None:
    """Returns the reason beside the first pattern in the table that matches the key, or None."""
    for pattern, why in table.items():
        if re.fullmatch(pattern, key):
            return why
    return None
