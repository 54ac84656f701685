"""Renewals of keystores and truststores: which are adopted, which are refused, and why."""

import contextlib
import os
import pathlib
from functools import partial

import attrs
import pytest
import structlog.testing
import trio

from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.listener import Listener
from quorate.network.security.listener_security import ListenerSecurity
from quorate.network.security.settings import ListenerSettings, StoreSource, TlsSettings, TlsUse
from quorate.network.security.tls import TlsConfigError
from quorate.network.security.tls_contexts import TlsContexts
from tests.network.listener_rig import RecordingService
from tests.network.security.fake_credentials import FakeCredentials
from tests.rigs.pki import CLIENT, DAY, NOW, SERVER, authority, issue, presented_by

CA, OTHER_CA = authority("ca"), authority("other")
INTERMEDIATE = authority("intermediate", CA)
OLD_INTERMEDIATE = authority("intermediate", CA, days=(-9, -1))
NOT_A_CA = issue("leaf", CA)
OLD, NEW = issue("node", CA), issue("node", CA)

FOR_CLIENTS = TlsUse(name="EXTERNAL", serves=True, host="127.0.0.1")
BETWEEN_PEERS = TlsUse(name="CONTROLLER", serves=True, connects=True, host="127.0.0.1")
AS_CLIENT = TlsUse(name="CONTROLLER", connects=True)


class Node:
    """Two files, and the contexts that read them."""

    def __init__(self, directory, use=BETWEEN_PEERS, keystore=None, truststore=CA.pem, **settings):
        self.keystore, self.truststore = directory / "node.pem", directory / "ca.pem"
        self.keystore.write_text(keystore or OLD.keystore())
        self.truststore.write_text(truststore)
        tls = TlsSettings(
            identity=StoreSource(path=self.keystore),
            trusted=StoreSource(path=self.truststore),
            **{"client_auth": "required", **settings},
        )
        self.contexts = TlsContexts(tls, use, reread=lambda: tls)

    def renew(self, keystore=None, truststore=None, at=NOW):
        """The errors that were logged."""
        for file, text in ((self.keystore, keystore), (self.truststore, truststore)):
            if text is not None:
                file.write_text(text)
        with structlog.testing.capture_logs() as logs:
            self.adopted = self.contexts.renew(at)
        return "\n".join(line["why"] for line in logs if line["log_level"] == "error")

    @property
    def presents(self):
        return presented_by(self.contexts.server())

    @property
    def trusts(self):
        return {one["subject"][0][0][1] for one in self.contexts.client().get_ca_certs()}


REFUSED_KEYSTORES = {
    "CN=node expired at": issue("node", CA, days=(-5, -1)).keystore(),
    "CN=node is not valid before": issue("node", CA, days=(1, 5)).keystore(),
    "CN=intermediate expired at": issue("node", OLD_INTERMEDIATE).keystore(OLD_INTERMEDIATE),
    "lacks serverAuth": issue("node", CA, purposes=[CLIENT]).keystore(),
    "lacks digitalSignature": issue("node", CA, signs=False).keystore(),
    "not valid for the advertised host 127.0.0.1": issue("node", CA, host="127.0.0.2").keystore(),
    "the chain lacks CN=intermediate": issue("node", INTERMEDIATE).keystore(OTHER_CA),
    "a handshake with the certificate CN=node fails": issue("node", NOT_A_CA).keystore(NOT_A_CA),
    "the key does not belong to the certificate": NEW.pem + OLD.key(),
    "it is truncated": NEW.keystore()[:-100],
    "is encrypted": NEW.pem + NEW.key("secret"),
    "it is empty": "",
}


@pytest.mark.sampled(len(REFUSED_KEYSTORES))
@pytest.mark.parametrize("use", [FOR_CLIENTS, BETWEEN_PEERS], ids=lambda use: use.name)
@pytest.mark.parametrize("why", REFUSED_KEYSTORES)
def test_unusable_keystore_is_rejected_and_the_next_one_adopted(tmp_path, use, why):
    node = Node(tmp_path, use)

    assert why in node.renew(REFUSED_KEYSTORES[why])
    assert (node.presents, node.contexts.has_refused_renewal) == (OLD.pem, True)

    assert node.renew(NEW.keystore()) == ""
    assert (node.presents, node.contexts.has_refused_renewal) == (NEW.pem, False)


@pytest.mark.parametrize(
    ("use", "client_auth", "refused"),
    [
        (BETWEEN_PEERS, "required", True),
        (BETWEEN_PEERS, "requested", True),
        (BETWEEN_PEERS, "none", False),
        (FOR_CLIENTS, "required", False),
        (AS_CLIENT, "required", True),
        (AS_CLIENT, "none", False),
    ],
)
def test_client_auth_is_needed_only_where_the_certificate_is_presented_to_a_server(
    tmp_path, use, client_auth, refused
):
    node = Node(tmp_path, use, client_auth=client_auth)

    why = node.renew(issue("node", CA, purposes=[SERVER]).keystore())

    assert ("lacks clientAuth" in why, node.adopted) == (refused, not refused)


def test_client_certificate_needs_no_server_auth(tmp_path):
    node = Node(tmp_path, AS_CLIENT)

    assert node.renew(issue("node", CA, purposes=[CLIENT], host="127.0.0.2").keystore()) == ""
    assert node.adopted


def test_certificate_is_adopted_as_soon_as_it_is_valid(tmp_path):
    node, early = Node(tmp_path), issue("node", CA, days=(1, 5))
    assert "not valid before" in node.renew(early.keystore())

    assert node.renew(at=NOW + DAY - 1) == ""
    assert node.presents == OLD.pem
    node.renew(at=NOW + DAY)
    assert (node.presents, node.contexts.has_refused_renewal) == (early.pem, False)


def test_restoring_the_old_file_clears_a_rejected_renewal(tmp_path):
    node = Node(tmp_path)
    node.keystore.unlink()
    assert "No such file" in node.renew()
    assert node.renew(at=NOW + 60) == ""
    assert node.contexts.has_refused_renewal

    node.renew(OLD.keystore())
    assert not node.contexts.has_refused_renewal


def test_renewal_without_its_intermediate_is_rejected(tmp_path):
    node = Node(tmp_path, FOR_CLIENTS, issue("node", INTERMEDIATE).keystore(INTERMEDIATE), client_auth="none")
    renewed = issue("node", INTERMEDIATE)

    assert "the chain lacks CN=intermediate" in node.renew(renewed.keystore())
    assert node.renew(renewed.keystore(OLD_INTERMEDIATE, INTERMEDIATE)) == ""
    assert node.presents == renewed.pem


@pytest.mark.parametrize(("use", "refused"), [(BETWEEN_PEERS, True), (FOR_CLIENTS, False)])
def test_certificate_of_another_authority_is_rejected_if_peers_share_the_truststore(tmp_path, use, refused):
    node = Node(tmp_path, use)

    why = node.renew(issue("node", OTHER_CA).keystore())

    assert ("own truststore does not trust" in why, node.adopted) == (refused, not refused)


@pytest.mark.parametrize(
    ("truststore", "why"),
    [
        ("", "it is empty"),
        (CA.pem[:-100], "it is truncated"),
        (authority("ca", days=(-9, -1)).pem, "no valid authority"),
        (OTHER_CA.pem, "does not trust"),
        (authority("ca").pem, "does not trust"),
    ],
    ids=["empty", "half written", "expired", "another authority", "the same name with another key"],
)
def test_unusable_truststore_is_rejected(tmp_path, truststore, why):
    node = Node(tmp_path)
    before = node.contexts.client()

    assert why in node.renew(truststore=truststore)
    assert node.contexts.client() is before


def test_authority_can_be_replaced_in_three_steps(tmp_path):
    node, renewed = Node(tmp_path), issue("node", OTHER_CA)

    assert node.renew(truststore=CA.pem + OTHER_CA.pem) == ""
    assert node.renew(renewed.keystore()) == ""
    assert node.renew(truststore=OTHER_CA.pem) == ""
    assert (node.presents, node.trusts) == (renewed.pem, {"other"})


def test_stores_written_one_by_one_are_adopted_when_both_are_complete(tmp_path):
    node, renewed = Node(tmp_path), issue("node", OTHER_CA)

    assert "does not trust" in node.renew(truststore=OTHER_CA.pem)
    assert node.renew(renewed.keystore()) == ""
    assert (node.presents, node.trusts) == (renewed.pem, {"other"})


def test_rejected_keystore_does_not_block_the_truststore(tmp_path):
    node = Node(tmp_path)

    assert "expired" in node.renew(REFUSED_KEYSTORES["CN=node expired at"], CA.pem + OTHER_CA.pem)
    assert (node.presents, node.trusts) == (OLD.pem, {"ca", "other"})
    assert node.contexts.has_refused_renewal


def test_fault_of_the_certificate_in_use_does_not_block_its_renewal(tmp_path):
    old, new = (issue("node", OTHER_CA, host="127.0.0.2", purposes=[SERVER]) for _ in range(2))
    node = Node(tmp_path, keystore=old.keystore())
    assert {fault.kind.name for fault in node.contexts.faults(NOW)} == {"CLIENT_USAGE", "HOST", "TRUST"}

    assert node.renew(new.keystore()) == ""
    assert node.presents == new.pem


def test_any_valid_certificate_replaces_an_expired_one(tmp_path):
    node = Node(tmp_path, keystore=issue("node", CA, days=(-5, -1)).keystore())
    elsewhere = issue("node", CA, host="127.0.0.2")

    assert "expired" in node.renew(issue("node", CA, days=(-5, -2)).keystore())
    assert node.renew(elsewhere.keystore()) == ""
    assert node.presents == elsewhere.pem


def test_host_is_not_checked_without_endpoint_identification(tmp_path):
    node = Node(tmp_path, check_host=False)

    assert node.renew(issue("node", CA, host="127.0.0.2").keystore()) == ""
    assert node.adopted


def test_renewal_that_loses_super_user_status_is_rejected(tmp_path):
    node = Node(
        tmp_path, attrs.evolve(BETWEEN_PEERS, super_users=frozenset({"User:CN=node", "User:CN=next"}))
    )

    assert "User:CN=stranger, which is not in super.users" in node.renew(issue("stranger", CA).keystore())
    assert node.renew(issue("next", CA).keystore()) == ""


def test_store_expires_with_the_first_certificate_that_it_depends_on(tmp_path):
    short = authority("short", CA, days=(-1, 7))
    unused = authority("unused", days=(-9, -1))
    node = Node(tmp_path, keystore=issue("node", short).keystore(short), truststore=unused.pem + CA.pem)

    found = {store: (one.subject, one.not_after_s) for store, one in node.contexts.expiring(NOW).items()}

    assert found == {"keystore": ("CN=short", NOW + 7 * DAY), "truststore": ("CN=ca", NOW + 1000 * DAY)}


def test_truststore_from_a_pipe_is_read_once():
    reading, writing = os.pipe()
    os.write(writing, CA.pem.encode())
    os.close(writing)
    tls = TlsSettings(trusted=StoreSource(path=pathlib.Path(f"/dev/fd/{reading}")))
    contexts = TlsContexts(tls, AS_CLIENT, reread=lambda: tls)

    contexts.renew(NOW)
    os.close(reading)

    assert not contexts.has_refused_renewal


def test_endless_store_file_is_rejected():
    with pytest.raises(TlsConfigError, match="more than 16777216 bytes"):
        TlsContexts(TlsSettings(trusted=StoreSource(path=pathlib.Path("/dev/zero"))), AS_CLIENT)


# ---- with a peer


@contextlib.asynccontextmanager
async def peer(node, *, keystore=None, truststore=CA.pem, client_auth="required", versions=("TLSv1.3",)):
    """A listener on a socket, which the node has connected to."""
    tls = TlsSettings(
        identity=StoreSource(text=keystore or OLD.keystore()),
        trusted=StoreSource(text=truststore),
        client_auth=client_auth,
        versions=versions,
    )
    settings = ListenerSettings(name="CONTROLLER", protocol=SecurityProtocol.SSL, tls=tls)
    listener = Listener(
        "CONTROLLER",
        RecordingService(),
        security=ListenerSecurity(settings, FakeCredentials(), wall_ms=lambda: 0),
    )
    sources = await trio.open_tcp_listeners(0, host="127.0.0.1")
    node.contexts.reached(Address(*sources[0].socket.getsockname()))
    async with sources[0], trio.open_nursery() as nursery:
        await nursery.start(listener.serve, sources)
        yield lambda *stores, **when: trio.to_thread.run_sync(partial(node.renew, *stores, **when))
        nursery.cancel_scope.cancel()


@pytest.fixture(autouse=True)
def long_peer_timeout(monkeypatch):
    monkeypatch.setattr("quorate.network.security.tls_checks._PEER_TIMEOUT_S", 60)


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize(("own", "peers"), [("none", "required"), ("required", "none")])
async def test_handshake_with_the_server_decides_whether_client_auth_is_needed(tmp_path, own, peers, version):
    node = Node(tmp_path, AS_CLIENT, client_auth=own)
    async with peer(node, client_auth=peers, versions=(version,)) as renew:
        why = await renew(issue("node", CA, purposes=[SERVER]).keystore())

    assert ("a handshake with 127.0.0.1" in why, node.adopted) == (peers == "required", peers == "none")


async def test_truststore_that_does_not_trust_the_servers_is_rejected(tmp_path):
    node = Node(tmp_path, AS_CLIENT, client_auth="none")
    async with peer(node, client_auth="none") as renew:
        assert "its certificate is not trusted" in await renew(None, OTHER_CA.pem)
    assert node.trusts == {"ca"}

    async with peer(node, keystore=issue("node", OTHER_CA).keystore(), client_auth="none") as renew:
        await renew(at=NOW + 10)
    assert node.trusts == {"other"}


async def test_certificate_is_adopted_once_the_peers_trust_its_authority(tmp_path):
    node, renewed = Node(tmp_path, truststore=CA.pem + OTHER_CA.pem), issue("node", OTHER_CA)
    async with peer(node) as renew:
        assert "does not trust our certificate" in await renew(renewed.keystore())
    assert node.presents == OLD.pem

    async with peer(node, truststore=CA.pem + OTHER_CA.pem) as renew:
        await renew(at=NOW + 10)
    assert node.presents == renewed.pem


async def test_peers_that_all_change_both_stores_do_not_wait_for_each_other(tmp_path):
    node, renewed = Node(tmp_path), issue("node", OTHER_CA)
    async with peer(node) as renew:
        assert await renew(renewed.keystore(), OTHER_CA.pem) == ""
    assert node.presents == renewed.pem
