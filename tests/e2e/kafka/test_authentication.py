"""A Kafka broker reaches a Quorate controller with Kerberos and JKS stores. Commands reach it with OAUTHBEARER."""

import pytest

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.network.security.oauth_settings import OAUTH_MODULE, TOKEN_URL
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS
from tests.ensemble.kdc import running_realm
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.issuer import PACKAGE, Issuer, response
from tests.rigs.jks_stores import jks
from tests.rigs.nodes import Kind
from tests.rigs.secured import Certificates

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


class KerberosCluster(Cluster):
    within_s = 120

    def __init__(self, directory, version, realm, issuer):
        certificates = Certificates(directory)
        node = certificates.issue("node.pem", "localhost", "127.0.0.1").read_text()
        (directory / "node.jks").write_bytes(jks({"node": node}, "sesame", "of the key"))
        (directory / "trust.jks").write_bytes(jks({"ca": certificates.authority.read_text()}))
        key_set = directory / "keys.json"
        key_set.write_text(issuer.key_set())
        self._common = {
            "ssl.truststore.location": str(directory / "trust.jks"),
            "sasl.kerberos.service.name": "kafka",
        }
        nodes = self._common | {
            "listener.security.protocol.map": "CONTROLLER:SASL_SSL,PLAINTEXT:SASL_SSL",
            "ssl.keystore.location": str(directory / "node.jks"),
            "ssl.keystore.password": "sesame",
            "ssl.key.password": "of the key",
            "super.users": "User:kafka;User:admin",
            "listener.name.controller.gssapi.sasl.jaas.config": realm.jaas_entry("kafka/localhost"),
            "listener.name.controller.gssapi.connections.max.reauth.ms": "5000",
        }
        own = "listener.name.plaintext"
        broker = {
            f"{own}.sasl.enabled.mechanisms": "GSSAPI,OAUTHBEARER",
            f"{own}.gssapi.sasl.jaas.config": realm.jaas_entry("kafka/localhost"),
            f"{own}.oauthbearer.sasl.jaas.config": f"{OAUTH_MODULE} required;",
            f"{own}.oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.OAuthBearerValidatorCallbackHandler",
            "sasl.oauthbearer.jwks.endpoint.url": key_set.as_uri(),
            "sasl.oauthbearer.expected.issuer": "test",
            "sasl.oauthbearer.expected.audience": "kafka",
        }
        flags = (
            f"-Djava.security.krb5.conf={realm.krb5_conf}",
            f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={key_set.as_uri()}",
        )
        layout = Layout(
            version=version,
            controller_kind=Kind.QUORATE,
            controllers=1,
            brokers=1,
            level=21,
            jvm_options=flags,
            settings=nodes,
            broker_settings=broker,
        )
        super().__init__(directory, layout)
        self._admin = credentials_from(self._client_file({"sasl.jaas.config": realm.jaas_entry("admin")}))

    def _client_file(self, settings):
        path = self.directory / "client.properties"
        path.write_text(properties_text(settings | self._common | {"security.protocol": "SASL_SSL"}))
        return path

    def credentials_at(self, node):
        return self._admin

    async def create(self, topic, settings, bootstrap=None, timeout=60):
        options = (
            "--bootstrap",
            bootstrap or self.bootstrap,
            "--command-config",
            self._client_file(settings),
        )
        return await self.try_quorate(
            "topics", "create", topic, "--debug", "--timeout", str(timeout), *options
        )


@pytest.mark.parametrize("version", [pytest.param(VERSIONS[0], marks=pytest.mark.full), VERSIONS[-1]])
async def test_commands_authenticate_with_tokens_and_print_no_secret(tmp_path, version):
    needs("java")
    token = tmp_path / "token"
    with running_realm(tmp_path) as realm, Issuer() as issuer:
        async with KerberosCluster(tmp_path / "cluster", version, realm, issuer) as cluster:
            await cluster.start()
            credentials = issuer.client_settings('extension_pool="p"')
            from_file = credentials | {TOKEN_URL: token.as_uri()}

            (await cluster.create("a", credentials)).checked(0)
            assert len(issuer.requests) == 1
            token.write_text(issuer.token())
            (await cluster.create("b", from_file)).checked(0)
            token.write_text(issuer.token(sub="alice"))
            assert "AUTHORIZATION_FAILED" in (await cluster.create("c", from_file)).err
            token.write_text(issuer.token(aud="other"))
            assert "invalid_token" in (await cluster.create("c", from_file)).err
            assert (
                "401 invalid_client" in (await cluster.create("c", issuer.client_settings(secret="hush"))).err
            )
            at_controller = await cluster.create("c", credentials, bootstrap=cluster.bootstrap_controllers)
            assert "does not support OAUTHBEARER" in at_controller.err
            issuer.fixed_response = response(503, "hush")
            assert "status 503" in (await cluster.create("c", credentials, timeout=30)).err  # it retries

    logs = (cluster.directory / "commands.log", cluster.voters[0].files.home / "server.log")
    printed = "".join(log.read_text() for log in logs)
    assert "invalid_client" in printed
    assert [secret for secret in ("hush", *issuer.tokens) if secret in printed] == []
