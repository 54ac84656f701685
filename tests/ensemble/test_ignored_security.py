"""A member refuses to start exactly if a security setting is meant for it and is not in effect."""

import os

import pytest

from quorate.ensemble.config.ignored_security import JAAS_FILE
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.local.ensemble import MemberProcess, member_files
from quorate.network.security.jaas import DIGEST
from quorate.server.config.settings import InvalidSettings
from tests.rigs.commands import call_main
from tests.rigs.pki import authority, issue

REQUIRE = "-Dzookeeper.sessionRequireClientSASLAuth=true"
USERS = f"{JAAS_FILE}=server.jaas\n"
TLS = "secureClientPort=2281\nssl.keyStore.location=member.pem\nssl.clientAuth=none\n"
BROKER = (
    f"-D{JAAS_FILE}=broker.jaas -Dzookeeper.sasl.client=true -Dzookeeper.sasl.clientconfig=Client "
    "-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=/t -Dzookeeper.ssl.crl=true "
    "-Dzookeeper.server.principal=zk -Djavax.net.ssl.trustStore=/t -Djava.security.krb5.conf=/k"
)


@pytest.fixture
def read(tmp_path, monkeypatch):
    """`place` is a variable or a file beside zoo.cfg."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "server.jaas").write_text(f'Server {{ {DIGEST} required user_a="sesame"; }};')
    (tmp_path / "no-users.jaas").write_text(f"Server {{ {DIGEST} required; }};")
    (tmp_path / "broker.jaas").write_text(
        f'KafkaServer {{ {DIGEST} required; }}; Client {{ {DIGEST} required username="a" password="b"; }};'
    )
    (tmp_path / "flags").write_text(f'\ufeffX="{REQUIRE}"\r\n')

    def read(place, text, lines):
        if place.isupper():
            monkeypatch.setenv(place, text)
        else:
            (tmp_path / place).write_text(text)
        if TLS in lines:
            member = issue("member", authority("ca"))
            (tmp_path / "member.pem").write_text(member.key() + member.pem)
        (tmp_path / "zoo.cfg").write_text(f"dataDir=data\nclientPort=2181\n{lines}")
        return read_zoo_cfg(tmp_path / "zoo.cfg")[0]

    return read


@pytest.mark.parametrize(
    ("place", "text", "lines"),
    [
        ("KAFKA_OPTS", REQUIRE, USERS),
        ("KAFKA_OPTS", "-Dzookeeper.requireClientAuthScheme=sasl", USERS),
        ("KAFKA_OPTS", "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest", ""),
        ("KAFKA_OPTS", f"-D{JAAS_FILE}=server.jaas", ""),
        ("KAFKA_OPTS", "-Dzookeeper.authProvider.1=org.example.Provider", ""),
        ("KAFKA_OPTS", "-Dzookeeper.DigestAuthenticationProvider.enabled=false", ""),
        ("KAFKA_OPTS", "-Dzookeeper.DigestAuthenticationProvider.superDigest=a:sesame", ""),
        ("KAFKA_OPTS", "@flags", ""),
        ("EXTRA_ARGS", REQUIRE, ""),
        ("JAVA_OPTS", f"'{REQUIRE}'", ""),
        ("JVMFLAGS", "-Dzookeeper.ssl.crl=true", TLS),
        ("JVMFLAGS", f"-D{JAAS_FILE}=no-users.jaas", ""),
        ("JVMFLAGS", "-Dzookeeper.audit.enable=true", ""),
        ("SERVER_JVMFLAGS", f"-D{JAAS_FILE}=missing", ""),
        ("SERVER_JVMFLAGS", "-Dzookeeper.sessionRequireClientSaslAuth=true", ""),
        ("SERVER_JVMFLAGS", "-Dzookeeper.sslQuorum=true", ""),
        ("SERVER_JVMFLAGS", "-Dquorum.auth.enableSasl=true", ""),
        ("java.env", f'if [ -n "$A" ]; then\n  SERVER_JVMFLAGS="{REQUIRE}"\nfi', USERS),
        (
            "java.env",
            f'JVMFLAGS={REQUIRE.replace("true", "false")}\n[ -f x ] && JVMFLAGS="$JVMFLAGS {REQUIRE}"',
            USERS,
        ),
        ("java.env", f"JVMFLAGS={REQUIRE.replace('true', 'false')}\nKAFKA_OPTS={REQUIRE}", USERS),
        ("java.env", f'SECURE={REQUIRE}\n[ -f x ] && JVMFLAGS="$SECURE"', ""),
        ("java.env", f"JVMFLAGS=-D{JAAS_FILE}=$ZOOBINDIR/jaas", ""),
        ("java.env", 'JVMFLAGS="-Dzookeeper.superUser=$(cat sesame)"', ""),
        ("java.env", f'A="\nJVMFLAGS={REQUIRE}', ""),
        ("zookeeper-env.sh", '. "$ZOOCFGDIR/flags"', ""),
        ("environment", f'JAVA_OPTS="{REQUIRE}"', ""),
        ("jvm.options", REQUIRE, ""),
        ("ZOO_ENABLE_AUTH", "yes", ""),
        ("ZOO_ENABLE_QUORUM_AUTH", "yes", ""),
        ("ZOO_TLS_CLIENT_ENABLE", "true", ""),
        ("ZOOKEEPER_SSL_QUORUM", "true", ""),
        ("ZOO_CFG_EXTRA", "tickTime=500 requireClientAuthScheme=sasl", ""),
    ],
)
def test_a_security_setting_that_is_not_in_effect_stops_the_start(read, place, text, lines):
    with pytest.raises(InvalidSettings, match="is not in effect") as raised:
        read(place, text, lines)

    (problem,) = raised.value.problems
    assert place in str(problem) or "flags:1" in problem.origin
    assert "sesame" not in str(raised.value)


@pytest.mark.parametrize(
    ("place", "text", "lines"),
    [
        ("KAFKA_OPTS", BROKER, TLS),
        ("JVMFLAGS", BROKER, ""),
        ("JAVA_TOOL_OPTIONS", BROKER, ""),
        ("KAFKA_OPTS", f"-D{JAAS_FILE}=missing", ""),
        ("SOLR_OPTS", f"{REQUIRE} -D{JAAS_FILE}=server.jaas", ""),
        ("ES_JAVA_OPTS", REQUIRE, ""),
        ("CLIENT_JVMFLAGS", f"-D{JAAS_FILE}=server.jaas", ""),
        ("java.env", f'[ -f x ] && CLIENT_JVMFLAGS="-D{JAAS_FILE}=missing"\n# JVMFLAGS={REQUIRE}', ""),
        ("KAFKA_OPTS", f"{REQUIRE} -D{JAAS_FILE}=server.jaas", f"{USERS}sessionRequireClientSASLAuth=true"),
        (
            "KAFKA_OPTS",
            f"{REQUIRE} -Dzookeeper.enforce.auth.schemes=sasl",
            f"{USERS}requireClientAuthScheme=sasl",
        ),
        ("KAFKA_OPTS", REQUIRE, "sessionRequireClientSASLAuth=false"),
        ("KAFKA_OPTS", REQUIRE.replace("true", "false") + " -Dzookeeper.skipACL=no", ""),
        (
            "KAFKA_OPTS",
            "-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            "",
        ),
        (
            "KAFKA_OPTS",
            "-Dzookeeper.ssl.quorum.keyStore.location=/k -Dzookeeper.4lw.commands.whitelist=*",
            "",
        ),
        ("ZOO_ENABLE_AUTH", "no", ""),
        ("ZOO_ENABLE_AUTH", "yes", USERS),
        ("ZOO_TLS_CLIENT_ENABLE", "true", TLS),
        ("ZOO_CLIENT_PASSWORD", "sesame", ""),
    ],
)
def test_flags_for_other_programs_and_settings_in_effect_do_not(read, place, text, lines):
    assert read(place, text, lines).client_address.port == 2181


def test_a_server_without_a_zoo_cfg_is_refused_before_it_creates_its_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("SERVER_JVMFLAGS", REQUIRE)
    monkeypatch.setattr("quorate.cli.commands.zookeeper.start.serve", lambda *_, **__: None)

    ran = call_main("zookeeper", "start", "--directory", tmp_path / "data", "--listen", "127.0.0.1:0")

    assert (ran.code, os.listdir(tmp_path)) == (1, [])
    assert "is not in effect" in ran.err


def test_a_throwaway_member_does_not_inherit_what_secures_the_users_server(tmp_path, monkeypatch):
    variables = {"KAFKA_OPTS": REQUIRE, "ZOO_ENABLE_AUTH": "yes", "JVMFLAGS": "-Djute.maxbuffer=2000"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)

    assert MemberProcess(member_files(tmp_path, 1, 0))._environment().keys() & variables.keys() == {
        "JVMFLAGS"
    }
