"""Which certificate a controller listener presents after a change of its CA, and what it reports."""

import contextlib
import json
import ssl

import attrs
import pytest
import trio
import trio.testing

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.network.addresses import SecurityProtocol
from quorate.network.certificate_reports import MAX_REPORT_BYTES, CertificateReport
from quorate.network.security import former_certificates, listener_security, tls_contexts
from quorate.network.security.former_certificates import FALLBACK_MS, MAX_FORMER
from quorate.network.security.listener_security import ListenerSecurity
from quorate.network.security.settings import ListenerSettings, StoreSource, TlsSettings, TlsUse
from quorate.network.security.tls import TlsConfigError, make_context, read_stores
from quorate.network.security.tls_contexts import TlsContexts
from quorate.network.security.tls_stream import TlsStream
from tests.network.listener_rig import RecordingService
from tests.network.security.fake_credentials import FakeCredentials
from tests.rigs.pki import DAY, NOW, authority, issue

OLD_CA, NEW_CA = authority("old"), authority("new")
BOTH = OLD_CA.pem + NEW_CA.pem
OLD, NEW = issue("node", OLD_CA), issue("node", NEW_CA)
CONTROLLER = TlsUse(name="CONTROLLER", serves=True, keeps_former=True)


class Server:
    """A listener's security. Its clients connect in memory, and name their own address."""

    def __init__(self, monkeypatch, use=CONTROLLER, keystore=None, **settings):
        self._texts = {"identity": keystore or OLD.keystore(), "trusted": BOTH}
        self._settings = {"client_auth": "required", **settings}
        self.contexts = TlsContexts(self._read(), use, reread=self._read)
        listener = ListenerSettings(name=use.name, protocol=SecurityProtocol.SSL, tls=self._read())
        self.now_s = NOW
        self._security = ListenerSecurity(
            listener, FakeCredentials(), wall_ms=lambda: self.now_s * 1000, tls=self.contexts
        )
        self._host = ""
        self.session = None
        monkeypatch.setattr(listener_security, "host_of", lambda _: self._host)

    def _read(self):
        return TlsSettings(
            **{key: StoreSource(text=text) for key, text in self._texts.items()}, **self._settings
        )

    def renew(self, **texts):
        self._texts |= texts
        assert self.contexts.renew(self.now_s)

    async def connect(self, context, host="10.0.0.1", session=None):
        """Returns what the listener has noted of the handshake, or "failed"."""
        self._host = host
        server_side, client_side = trio.testing.memory_stream_pair()
        result = "failed"

        async def run_client():
            stream = TlsStream(client_side, context, server_hostname="127.0.0.1")
            if session is not None:
                stream._tls.session = session
            with contextlib.suppress(trio.BrokenResourceError):
                await stream.do_handshake()
                await stream.receive_some(1)
                self.session, self.was_resumed = stream._tls.session, stream._tls.session_reused

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_client)
            try:
                accepted = await self._security.authenticate(
                    server_side, FrameBuffer(100), RecordingService()
                )
                await accepted.stream.send_all(b"x")
                result = accepted.handshake
            except RemoteProtocolError:
                nursery.cancel_scope.cancel()
        return result

    async def attempts(self, context, count, host="10.0.0.1"):
        results = [await self.connect(context, host) for _ in range(count)]
        return [
            result if result == "failed" else "former" if result.is_fallback else "current"
            for result in results
        ]


def client(trusts, keystore=None):
    settings = TlsSettings(
        identity=StoreSource(text=keystore or OLD.keystore()), trusted=StoreSource(text=trusts)
    )
    context = make_context(settings, read_stores(settings), serves=False)
    context.sslobject_class = ssl.SSLObject  # unlike Java's clients, Quorate's resume no session
    return context


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize("new_ca", [NEW_CA, authority("old")], ids=["another name", "the same name"])
async def test_only_the_address_that_rejects_the_new_certificate_gets_the_former_for_a_while(
    monkeypatch, autojump_clock, version, new_ca
):
    server = Server(monkeypatch, versions=(version,))
    before = await server.connect(client(OLD_CA.pem))
    server.renew(identity=issue("node", new_ca).keystore(), trusted=OLD_CA.pem + new_ca.pem)
    repaired = client(OLD_CA.pem + new_ca.pem)

    assert await server.attempts(client(OLD_CA.pem), 3) == ["failed", "former", "former"]
    assert (await server.connect(repaired)).ca == before.ca != server.contexts.report.current.ca
    assert await server.attempts(repaired, 1, "10.0.0.2") == ["current"]
    await trio.sleep(FALLBACK_MS / 1000)
    assert await server.attempts(repaired, 1) == ["current"]


async def test_clients_of_either_ca_behind_one_proxy_connect_at_their_second_attempt(monkeypatch):
    server = Server(monkeypatch)
    server.renew(identity=NEW.keystore())

    for _ in range(2):
        assert await server.attempts(client(OLD_CA.pem), 2) == ["failed", "former"]
        assert await server.attempts(client(NEW_CA.pem), 2) == ["failed", "current"]


async def test_the_current_truststore_verifies_clients_also_with_the_former_certificate(monkeypatch):
    server, revoked = Server(monkeypatch), client(OLD_CA.pem)
    server.renew(identity=NEW.keystore())
    assert await server.attempts(revoked, 2) == ["failed", "former"]
    session = server.session

    server.renew(trusted=NEW_CA.pem)

    assert await server.attempts(client(OLD_CA.pem, NEW.keystore()), 2) == ["failed", "former"]
    assert await server.connect(revoked, session=session) == "failed"


async def test_a_failure_that_is_not_about_the_listeners_certificate_causes_no_fallback(monkeypatch):
    server = Server(monkeypatch)
    server.renew(identity=NEW.keystore())

    assert await server.connect(client(BOTH, issue("node", authority("other")).keystore())) == "failed"
    assert await server.attempts(client(BOTH), 1) == ["current"]


async def test_another_listener_keeps_no_former_certificate(monkeypatch):
    server = Server(monkeypatch, attrs.evolve(CONTROLLER, keeps_former=False))
    server.renew(identity=NEW.keystore())

    assert await server.attempts(client(OLD_CA.pem), 2) == ["failed", "failed"]
    assert (await server.connect(client(BOTH)), server.contexts.report) == (None, None)


async def test_an_expired_former_certificate_is_neither_presented_nor_kept(monkeypatch):
    server = Server(monkeypatch, keystore=issue("node", OLD_CA, days=(-2, 1)).keystore())
    server.renew(identity=NEW.keystore())
    server.now_s += 2 * DAY

    assert await server.attempts(client(OLD_CA.pem), 2) == ["failed", "failed"]
    server.renew(identity=issue("node", NEW_CA).keystore())
    assert server.contexts.report.former == ()


def test_a_renewal_under_the_same_root_keeps_nothing(monkeypatch):
    server, intermediate = Server(monkeypatch), authority("intermediate", OLD_CA)
    first = server.contexts.report.current.ca

    server.renew(identity=issue("node", intermediate).keystore(intermediate))
    server.renew(trusted=issue("old", ca=True, key=OLD_CA.private_key).pem)

    assert (server.contexts.report.current.ca, server.contexts.report.former) == (first, ())


async def test_the_former_certificates_and_the_addresses_are_bounded(monkeypatch):
    monkeypatch.setattr(former_certificates, "MAX_REJECTING_HOSTS", 2)
    server, cas = Server(monkeypatch), [authority(f"ca{number}") for number in range(MAX_FORMER + 1)]
    for ca in cas:
        server.renew(identity=issue("node", ca).keystore())

    assert await server.attempts(client(OLD_CA.pem), 5, "old") == ["failed"] * 5
    assert await server.attempts(client(cas[0].pem), 4, "a") == ["failed"] * MAX_FORMER + ["former"]
    for host in "bc":
        await server.connect(client(cas[0].pem), host)
    assert await server.attempts(client(cas[-1].pem), 1, "a") == ["current"]


def test_a_former_certificate_that_cannot_be_loaded_does_not_block_a_reload(monkeypatch):
    server = Server(monkeypatch)

    def fail_for_former(settings, stores, *, serves):
        if stores.keystore.content.decode() == OLD.keystore():
            raise TlsConfigError("Cannot read the keystore")
        return make_context(settings, stores, serves=serves)

    monkeypatch.setattr(tls_contexts, "make_context", fail_for_former)
    server.renew(identity=NEW.keystore())

    assert server.contexts.report.former == ()


@pytest.mark.parametrize(("days", "near_day"), [((-10, 90), 76), ((-2, 6), 4), ((-0.5, 0.5), 0.25)])
async def test_a_certificate_is_near_its_expiry_at_14_days_or_a_quarter_of_its_lifetime(
    monkeypatch, days, near_day
):
    keystore = issue("node", OLD_CA, days=days).keystore()
    server = Server(monkeypatch, keystore=keystore)

    handshake = await server.connect(client(BOTH, keystore))

    for certificate in (handshake.client, server.contexts.report.current):
        assert (certificate.near_expiry_s, certificate.expires_s) == (
            NOW + near_day * DAY,
            NOW + days[1] * DAY,
        )


async def test_a_clients_chain_is_known_after_a_resumption_and_matches_any_trusted_issuer(monkeypatch):
    server, intermediate = Server(monkeypatch), authority("intermediate", OLD_CA, days=(-50, 50))
    context = client(BOTH, issue("node", intermediate).keystore(intermediate))

    first = await server.connect(context)
    assert await server.connect(context, session=server.session) == first
    assert server.was_resumed
    assert first.client.expires_s == NOW + 50 * DAY

    for truststore, is_trusted in ((intermediate, True), (OLD_CA, True), (authority("old"), False)):
        server.renew(trusted=truststore.pem)
        assert (not server.contexts.report.trusted.isdisjoint(first.client.issuers)) == is_trusted
        assert (await server.connect(context) != "failed") == is_trusted


@pytest.mark.parametrize("is_sent", [True, False])
async def test_the_root_replaces_a_trusted_intermediate_only_for_a_client_that_sends_it(monkeypatch, is_sent):
    server, intermediate = Server(monkeypatch), authority("intermediate", NEW_CA)
    server.renew(trusted=BOTH + intermediate.pem)
    context = client(OLD_CA.pem, issue("node", intermediate).keystore(*[intermediate] * is_sent))
    issuers = (await server.connect(context)).client.issuers
    assert not server.contexts.report.trusted.isdisjoint(issuers)

    server.renew(trusted=BOTH)

    assert (await server.connect(context) != "failed") == is_sent
    assert (not server.contexts.report.trusted.isdisjoint(issuers)) == is_sent


def test_a_report_survives_its_encoding_and_ignores_the_fields_of_later_releases(monkeypatch):
    server = Server(monkeypatch)
    before = CertificateReport.of({"C": server.contexts.report})
    server.renew(identity=NEW.keystore())
    report = attrs.evolve(CertificateReport.of({"C": server.contexts.report}), tried=frozenset("a"))
    document = json.loads(
        json.dumps(report.document()),
        object_hook=lambda fields: fields if "C" in fields else fields | {"later": 1},
    )

    assert CertificateReport.from_document(document) == report
    assert 0 != before.digest != report.digest
    for malformed in (None, [], {}, {"listeners": {"C": {"certificates": []}}}, {"listeners": 3}):
        assert CertificateReport.from_document(malformed) == CertificateReport()


def test_a_report_that_is_too_large_is_not_sent(monkeypatch):
    trusted = frozenset(f"{number:012}" for number in range(MAX_REPORT_BYTES // 12))
    report = CertificateReport.of({"C": attrs.evolve(Server(monkeypatch).contexts.report, trusted=trusted)})

    assert (report.digest, report.document()) == (0, None)
