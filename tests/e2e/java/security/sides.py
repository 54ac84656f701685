"""Java and Quorate as the side of a handshake that verifies. Both meet OpenSSL, which presents anything."""

import contextlib
import functools
import os
import pathlib
import ssl
import subprocess

import attrs

from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.metadata import system
from quorate.network.addresses import SecurityProtocol
from quorate.network.security.host_names import caller_mismatch
from quorate.network.security.principals import PrincipalRules
from quorate.network.security.settings import client_settings, listener_settings
from quorate.network.security.tls import TlsConfigError, make_context, read_stores
from quorate.network.security.tls_stream import client_name
from quorate.network.security.values import SecurityValues
from quorate.server.config.settings import InvalidSettings
from quorate.zookeeper.client.connect_settings import connect_settings
from quorate.zookeeper.client.tls_settings import tls_settings
from tests.e2e.java.artifacts import QUICK_START, VERSIONS, class_path
from tests.rigs.sizes import size

CONNECTED = "connected"
"""What a client gets of a server that it accepts. A server gets the client's principal."""
CALLERS = {"127.0.0.1": "localhost", "127.0.0.2": "a.kafka.test", "127.0.0.3": "kafka.test"}
"""Addresses with their names. Java resolves them from a file, so no lookup leaves the process."""
_ROUNDS = 4


class Refused(Exception):
    pass


@attrs.frozen
class Peer:
    """`keystore`: PEM; None: it presents nothing. `host`: that of a server, or a client's address."""

    keystore: str | None = attrs.field(repr=False)
    host: str = "127.0.0.1"
    version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3

    def meets(self, feed, *, serves):
        """Whether the other side completes a handshake. `feed` takes bytes, and gives (bytes, is complete)."""
        if (context := _presenting(self.keystore, self.version, serves)) is None:
            return False
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        own = context.wrap_bio(incoming, outgoing, server_side=serves)
        for _ in range(_ROUNDS):
            with contextlib.suppress(ssl.SSLError):
                own.do_handshake()
            data, is_complete = feed(outgoing.read())
            if is_complete:
                return True
            incoming.write(data)
        return False


@functools.lru_cache(64)
def _presenting(keystore, version, serves):
    """None: OpenSSL cannot read this certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if serves else ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("ALL:@SECLEVEL=0")
    context.maximum_version = version
    if keystore is not None:
        with system.memory_file(keystore.encode()) as chain, system.memory_file(keystore.encode()) as key:
            try:
                context.load_cert_chain(chain, key)
            except ssl.SSLError:
                return None
    return context


class Java:
    """One JVM with Control.java. `trusted`: a PKCS12 store that stands for the system's authorities."""

    def __init__(self, directory: pathlib.Path, trusted: pathlib.Path, hosts):
        kafka, zookeeper = (class_path(version).split(os.pathsep) for version in (VERSIONS[-1], VERSIONS[0]))
        jars = [one for one in kafka if "kafka-clients" in one or "slf4j-api" in one]
        jars += [one for one in zookeeper if "/zookeeper" in one or "netty" in one]
        lines = [*CALLERS.items(), *(("127.0.0.9", one) for one in hosts if one not in CALLERS.values())]
        (directory / "hosts").write_text("".join(f"{address} {name}\n" for address, name in lines))
        options = [f"-Djdk.net.hosts.file={directory / 'hosts'}", f"-Djavax.net.ssl.trustStore={trusted}"]
        source = pathlib.Path(__file__).with_name("Control.java")
        with (directory / "java.log").open("w") as log:
            self._process = subprocess.Popen(
                [
                    "java",
                    *size(QUICK_START, full=QUICK_START[1:]),
                    "-Xmx256m",
                    *options,
                    "-cp",
                    os.pathsep.join(jars),
                    source,
                ],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self._log = directory / "java.log"
        self.why = ""
        """Of the last refusal."""

    def close(self):
        self._process.kill()
        self._process.communicate()

    def ask(self, *words):
        """Raises Refused for an exception."""
        print(*(word.encode().hex() for word in words), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line, self._log.read_text()
        status, *response = (bytes.fromhex(word).decode() for word in line.rstrip("\n").split(" "))
        if status != "ok":
            self.why = response[0]
            raise Refused(self.why)
        return response

    def admits(self, role, settings, peers):
        """What each peer gets, or None. Raises Refused if the settings are."""
        self.ask(role, *(word for pair in _for_java(role, settings).items() for word in pair))
        return [self._admits(role, peer) for peer in peers]

    def _admits(self, role, peer):
        def feed(data):
            sent, state = self.ask("feed", data.hex())
            return bytes.fromhex(sent), state == "done"

        with contextlib.suppress(Refused):
            self.ask("open", peer.host)
            if peer.meets(feed, serves=role.endswith("client")):
                return CONNECTED if role.endswith("client") else self.ask("principal")[0]
        return None


def _for_java(role, settings):
    """ZooKeeper's system properties, as Kafka and ZooKeeper's server make them of their keys."""
    if role == "zookeeper client":
        found = {key.replace("store.", "Store."): value for key, value in settings.items()}
        algorithm = settings.get("zookeeper.ssl.endpoint.identification.algorithm", "HTTPS")
        return found | {"zookeeper.ssl.hostnameVerification": str(algorithm.upper() == "HTTPS").lower()}
    if role.startswith("zookeeper"):
        return {f"zookeeper.{key}": value for key, value in settings.items()}
    return settings


class Quorate:
    """The same questions, to the code that a node runs."""

    def __init__(self, directory: pathlib.Path):
        self._directory = directory

    def admits(self, role, settings, peers):
        try:
            tls, rules = self._settings(role, settings)
            context = make_context(tls, read_stores(tls), serves=not role.endswith("client"))
        except (TlsConfigError, InvalidSettings) as error:
            raise Refused(str(error)) from None
        return [_admits(context, tls, rules, peer) for peer in peers]

    def _settings(self, role, settings):
        def refuse(key, why):
            raise Refused(f"{key}: {why}")

        if role == "client":
            return client_settings({"security.protocol": "SSL", **settings}, refuse).tls, None
        if role == "listener":
            found = listener_settings(SecurityValues(settings, refuse), "CONTROLLER", SecurityProtocol.SSL)
            return found.tls, found.rules
        if role == "zookeeper client":
            given = {"zookeeper.ssl.client.enable": "true", **settings}
            return tls_settings(connect_settings("localhost:1", given, refuse)), None
        (self._directory / "myid").write_text("1")
        lines = [f"dataDir={self._directory}", *(f"server.{id}=127.0.0.1:{id}1:{id}2" for id in (1, 2, 3))]
        lines += ["clientPort=1", "sslQuorum=true" if role == "zookeeper peer" else "secureClientPort=2"]
        (self._directory / "zoo.cfg").write_text("\n".join(lines))
        (contexts,) = read_zoo_cfg(self._directory / "zoo.cfg", settings)[0].certificates.values()
        return contexts.settings, PrincipalRules()


def _admits(context, tls, rules, peer):
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    serves = rules is not None

    def feed(data):
        incoming.write(data)
        try:
            own.do_handshake()
        except ssl.SSLWantReadError:
            return outgoing.read(), False
        return b"", True

    try:
        host = None if serves else peer.host.removesuffix(".")
        own = context.wrap_bio(incoming, outgoing, server_side=serves, server_hostname=host)
        if not peer.meets(feed, serves=not serves):
            return None
        if not serves:
            return CONNECTED
        name = client_name(own)
    except ssl.SSLError, ValueError:
        return None
    if tls.check_caller and caller_mismatch(own.getpeercert(), peer.host, CALLERS.get(peer.host)):
        return None
    return "User:ANONYMOUS" if name is None else rules.principal(name)
