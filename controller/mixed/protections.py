"""Defines for each setting whether a different value blocks a controller from taking over from another node, as in a
migration or a quorum shared with Kafka controllers, and why (pure).

A difference blocks if the successor loses a protection, or may lock out a node or a client. Any other is a warning.
"""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from quorate.controller.mixed import compared_settings as keys

DEPENDS_ON_LEADER: Final = "what a client may do would depend on which node decides"
LOST_PROTECTION: Final = "lost-protection"
ADMISSION: Final = "admission"
_CLIENT_AUTH_RANKS: Final = {"none": 0, "requested": 1, "required": 2}


def _always(_new: str, _old: str) -> bool:
    return True


def _never(_new: str, _old: str) -> bool:
    return False


def _is_on(new: str, _old: str) -> bool:
    return new == "true"


def _is_missing(new: str, _old: str) -> bool:
    return not new


def _is_lower(new: str, old: str) -> bool:
    return new.isdecimal() and old.isdecimal() and int(new) < int(old)


def _is_higher(new: str, old: str) -> bool:
    """Whether the new limit is higher. An empty value means no limit."""
    return not new or _is_lower(old, new)


def _has_further_member(new: str, old: str) -> bool:
    return not keys.members(new, ",") <= keys.members(old, ",")


def _has_further_suite(new: str, old: str) -> bool:
    """Whether the new list allows more. An empty one is no restriction."""
    return bool(old) and (not new or _has_further_member(new, old))


def has_further_user(new: str, old: str) -> bool:
    return not keys.members(new, ";") <= keys.members(old, ";")


def _asks_for_less(new: str, old: str) -> bool:
    return _CLIENT_AUTH_RANKS.get(new, 0) < _CLIENT_AUTH_RANKS.get(old, 0)


class Rule(NamedTuple):
    """What a difference in one setting means."""

    why: str
    blocks: Callable[[str, str], bool] = _never
    """Gets the successor's value and the predecessor's, which differ."""
    code: str = LOST_PROTECTION
    """The code of the finding, if the difference blocks."""
    remedy: str = "give it the same value in both configurations"
    allows_more: Callable[[str, str], bool] = _always
    """For a blocking difference, whether the successor may allow more. Otherwise it only locks out nodes or
    clients.
    """


_ONLY_ONE_ADMITS: Final = Rule("a node or a client could be admitted by only one of them", _always, ADMISSION)
_LIMIT: Final = Rule("it limits the load that clients can put on the controller", _is_higher)
_TOKEN_LIFE: Final = Rule("it limits how long a delegation token is valid", _is_higher)
_OTHER: Final = Rule("the active controller decides by its own value")
_RULES: Final[Mapping[str, Rule]] = {
    keys.AUTHORIZER: Rule(DEPENDS_ON_LEADER, _always, "authorizer", allows_more=lambda _new, old: bool(old)),
    keys.ALLOW_EVERYONE: Rule(DEPENDS_ON_LEADER, _always, "authorizer", allows_more=_is_on),
    keys.SUPER_USERS: Rule(
        "each controller admits the other nodes, and the administrators, by its own list",
        _always,
        "super-users",
        allows_more=has_further_user,
    ),
    keys.TOKEN_SECRET: Rule(
        "a delegation token that one has issued would be invalid at the other",
        _always,
        "token-secret",
        allows_more=_never,
    ),
    **dict.fromkeys(keys.POLICIES, Rule("only the active controller applies a policy", _is_missing)),
    "delegation.token.expiry.time.ms": _TOKEN_LIFE,
    "delegation.token.max.lifetime.ms": _TOKEN_LIFE,
    "delete.topic.enable": Rule("the active controller decides whether topics can be deleted", _is_on),
    "default.replication.factor": Rule("the active controller gives new topics their replicas", _is_lower),
    "min.insync.replicas": Rule(
        "the active controller decides by it which replicas are safe to elect", _is_lower
    ),
    "unclean.leader.election.enable": Rule("an unclean election loses acknowledged messages", _is_on),
    keys.PLAIN_USERS: _ONLY_ONE_ADMITS,
    keys.TLS_VERSIONS: _ONLY_ONE_ADMITS._replace(allows_more=_has_further_member),
    keys.PER_ADDRESS: _ONLY_ONE_ADMITS._replace(allows_more=_is_higher),
    keys.ADDRESS_OVERRIDES: _ONLY_ONE_ADMITS,
    keys.SASL_BYTES: _ONLY_ONE_ADMITS._replace(allows_more=_is_higher),
    keys.AUTHORITIES: _ONLY_ONE_ADMITS._replace(remedy="put the same authorities into both truststores"),
    keys.ISSUER: Rule(
        "the brokers may not trust that authority",
        _always,
        ADMISSION,
        "get a certificate from the same authority",
        _never,
    ),
    keys.CLIENT_AUTH: _ONLY_ONE_ADMITS._replace(
        remedy="set the same value with the listener's prefix. Without the prefix, Kafka ignores this key on SASL_SSL",
        allows_more=_asks_for_less,
    ),
    keys.MECHANISMS: _ONLY_ONE_ADMITS._replace(
        code="sasl-mechanism",
        remedy="enable the same mechanisms. Quorate has GSSAPI, PLAIN and SCRAM, but not OAUTHBEARER",
        allows_more=_has_further_member,
    ),
    keys.MAPPING_RULES: Rule(
        "a certificate could have another principal at each of them", _always, ADMISSION
    ),
    keys.KERBEROS_RULES: Rule(
        "a Kerberos principal could be another user at each of them", _always, ADMISSION
    ),
    keys.HOST_CHECK: Rule("without it, any trusted certificate can pose as a voter's", _is_missing),
    keys.REAUTHENTICATION: Rule("it ends the sessions of users who have lost their credentials", _is_higher),
    keys.FAILURE_DELAY: Rule("it slows down the guessing of passwords", _is_lower),
    keys.CIPHER_SUITES: Rule(
        "one of them would negotiate a cipher suite that the other refuses",
        _always,
        allows_more=_has_further_suite,
    ),
    keys.TLS_PROVIDER: Rule(
        "OpenSSL decides this for Quorate", _always, remedy="set the same in OpenSSL's system-wide policy"
    ),
    keys.CREATION_RATE: _LIMIT._replace(
        remedy="set it without a prefix: Quorate has one limit for all listeners"
    ),
    **{key: _LIMIT._replace(remedy=f"set {own} to that value") for key, own in keys.OWN_LIMITS.items()},
    "broker.session.timeout.ms": Rule(
        "the leader with the shorter timeout may fence healthy brokers between two heartbeats",
        _is_lower,
        ADMISSION,
        allows_more=_never,
    ),
    "controller.quorum.fetch.timeout.ms": Rule(
        "the voter with the shorter timeout gives up on a leader first"
    ),
    "controller.quorum.election.timeout.ms": Rule("the voter with the shorter timeout wins most elections"),
}


def rule_of(key: str) -> Rule:
    return _RULES.get(key, _OTHER)
