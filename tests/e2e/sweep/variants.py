"""The mistakes of the sweep. Wrong addresses are ports that the cluster has reserved."""

from collections.abc import Mapping
from typing import Final

from quorate.network.ports import LOOPBACK
from tests.e2e.sweep.cluster import LOGINS_KEY, SweptCluster
from tests.rigs.nodes import Kind

Mistake = Mapping[str, str | None]
"""The lines that differ from the right file. None drops a line."""

UNCHANGED: Final = "unchanged"
UNSEEN: Final = {
    Kind.KAFKA: {"one-more-authority", "one-more-super-user", "allows-everyone"},
    Kind.QUORATE: {"one-more-authority"},
}
"""The mistakes that a running voter cannot see, by the kind of the other voters. docs/differences.md lists them."""


def variants(cluster: SweptCluster, right: Mapping[str, str]) -> dict[str, Mistake]:
    return {
        UNCHANGED: {},
        **_of_access(right),
        **_of_listeners(cluster, right),
        **_of_tls(cluster),
        "no-role": {"process.roles": None},
        "id-of-a-peer": {"node.id": "1"},
        "other-directory": {"metadata.log.dir": str(cluster.directory / "elsewhere")},
        "short-session": {"broker.session.timeout.ms": "600"},
        "short-fetch-timeout": {"controller.quorum.fetch.timeout.ms": "400"},
        "no-election-timeout": {"controller.quorum.election.timeout.ms": None},
        "short-request-timeout": {"controller.quorum.request.timeout.ms": "4"},
        "no-snapshot-size": {"metadata.log.max.record.bytes.between.snapshots": None},
    }


def _replaced(right: Mapping[str, str], old: object, new: object, *keys: str) -> dict[str, str]:
    return {key: right[key].replace(str(old), str(new)) for key in keys}


def _of_access(right: Mapping[str, str]) -> dict[str, Mistake]:
    return {
        "no-authorizer": {"authorizer.class.name": None},
        "no-super-users": {"super.users": None},
        "broker-is-no-super-user": _replaced(right, "User:broker;", "", "super.users"),
        "one-more-super-user": {"super.users": right["super.users"] + ";User:ANONYMOUS"},
        "allows-everyone": {"allow.everyone.if.no.acl.found": "true"},
        "deletes-topics": {"delete.topic.enable": None},
        "no-mapping-rules": {"ssl.principal.mapping.rules": None},
        "maps-all-to-one": _replaced(right, "$1", "controller", "ssl.principal.mapping.rules"),
        "other-mechanism": {"sasl.enabled.mechanisms": "SCRAM-SHA-256"},
        "no-logins": {LOGINS_KEY: None},
        "wrong-password": _replaced(right, '="', '="not ', LOGINS_KEY),
    }


def _of_listeners(cluster: SweptCluster, right: Mapping[str, str]) -> dict[str, Mistake]:
    first, second, unused = cluster.places[3].port, cluster.second_ports[3], cluster.new_port()
    advertised, protocols = "advertised.listeners", "listener.security.protocol.map"
    return {
        "no-second-listener": {
            **_replaced(right, f",BROKERS://{LOOPBACK}:{second}", "", "listeners", advertised),
            "controller.listener.names": "CONTROLLER",
        },
        "listeners-in-other-order": {"controller.listener.names": "BROKERS,CONTROLLER"},
        "binds-other-first-port": _replaced(right, first, unused, "listeners"),
        "binds-other-second-port": _replaced(right, second, unused, "listeners"),
        "advertises-other-first-port": _replaced(right, first, unused, advertised),
        "advertises-other-second-port": _replaced(right, second, unused, advertised),
        "advertises-a-peer": _replaced(right, first, cluster.places[1].port, advertised),
        "no-protocol-map": {protocols: None},
        "second-listener-without-tls": _replaced(right, "SASL_SSL", "SASL_PLAINTEXT", protocols),
        "wrong-bootstrap-servers": {"controller.quorum.bootstrap.servers": f"{LOOPBACK}:{unused}"},
    }


def _of_tls(cluster: SweptCluster) -> dict[str, Mistake]:
    trusted, foreign = cluster.trusted, cluster.foreign
    both = cluster.directory / "both-authorities.pem"
    both.write_bytes(trusted.authority.read_bytes() + foreign.authority.read_bytes())
    keystores = {
        "foreign-certificate": foreign.issue("node.pem", LOOPBACK, common_name="controller"),
        "certificate-of-other-host": trusted.issue("host.pem", "other.example.org", common_name="controller"),
        "certificate-of-other-user": trusted.issue("user.pem", LOOPBACK, common_name="stranger"),
    }
    return {
        **{name: {"ssl.keystore.location": str(path)} for name, path in keystores.items()},
        "wrong-keystore-type": {"ssl.keystore.type": "PKCS12"},
        "no-truststore-type": {"ssl.truststore.type": None},
        "other-authority": {"ssl.truststore.location": str(foreign.authority)},
        "one-more-authority": {"ssl.truststore.location": str(both)},
        "no-client-auth": {"listener.name.controller.ssl.client.auth": None},
        "optional-client-auth": {"listener.name.controller.ssl.client.auth": "requested"},
    }
