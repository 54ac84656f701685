"""zoo.cfg, myid and the JAAS file: what is read, what is ignored with a warning, and what is refused."""

import pytest

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.inspection import four_letter_words
from quorate.ensemble.limits import ServerLimits
from quorate.network.addresses import Address
from quorate.server.config.settings import InvalidSettings
from tests import ROOT
from tests.rigs.pki import authority, issue

SERVERS = "server.1=zk1:2888:3888\nserver.2=zk2:2888:3888\nserver.3=zk3:2888:3888\n"
HASH = "D/InIHSb7yEEbrWz8b9l71RjZJU="


@pytest.fixture
def read(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").mkdir()

    def read(text, myid="2\n", *, head="dataDir=data\nclientPort=2181\n", **overrides):
        monkeypatch.delenv(
            "PYTEST_CURRENT_TEST", raising=False
        )  # it repeats the flags in a test's parameters
        if myid is not None:
            (tmp_path / "data" / "myid").write_bytes(myid.encode())
        (tmp_path / "zoo.cfg").write_bytes((head + text).encode())
        return read_zoo_cfg(tmp_path / "zoo.cfg", overrides)

    return read


def problems(read, *arguments, **options):
    with pytest.raises(InvalidSettings) as caught:
        read(*arguments, **options)
    return caught.value.problems


def test_the_defaults_are_zookeepers(read):
    config, warnings = read(SERVERS)
    assert (config.member_id, config.client_address, config.peers, warnings) == (
        2,
        Address("", 2181),
        [1, 3],
        [],
    )
    assert (config.settings.min_timeout_ms, config.settings.max_timeout_ms) == (4000, 40_000)
    assert (config.max_connections_per_host, config.whitelist, config.metrics_address) == (60, {"srvr"}, None)


def test_only_a_standalone_server_may_have_the_id_that_means_none(read):
    assert read("", "-1")[0].member_id == 1
    assert [problem.key for problem in problems(read, SERVERS, "-1")] == ["myid"]


def test_read_only_mode_adds_isro_to_the_whitelist(read):
    assert read("readonlymode.enabled=true")[0].whitelist == {"srvr", "isro"}


def test_required_sasl_without_users_is_a_warning_if_its_provider_is_named(read):
    provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"

    config, (warning,) = read(provider + "requireClientAuthScheme=sasl")

    assert config.settings.required_schemes == {"sasl"}
    assert "no client can authenticate" in warning.why


def test_an_invalid_own_server_line_beside_a_valid_one_is_reported(read):
    with pytest.raises(InvalidSettings, match=r"server\.2"):
        read("server.1=zk1:2888:3888\nserver.2=junk\n")


def test_a_file_from_windows_with_spaces_is_read(read):
    config, _ = read(
        SERVERS.replace("=", " = ").replace("\n", " \r\n"),
        "\ufeff2 \r\n",
        head="\ufeffdataDir: data\r\nclientPort 2181\r\n",
    )
    assert config == read(SERVERS)[0]


def test_server_lines_have_roles_client_addresses_and_ipv6(read, tmp_path):
    lines = "server.1=[::1]:2888:3888:PARTICIPANT;2181\nserver.2=zk2:2889:3889:observer;[::1]:2182\nversion=100000000\n"
    (tmp_path / "dynamic").write_text(lines)
    config, warnings = read(
        "dynamicConfigFile=dynamic\npeerType=observer\nquorumListenOnAllIPs=true", head="dataDir=data\n"
    )
    assert config.settings.server_lines().splitlines() == [
        "server.1=[::1]:2888:3888:participant;0.0.0.0:2181",
        "server.2=zk2:2889:3889:observer;[::1]:2182",
    ]
    assert (config.client_address, config.quorum_listen_address) == (Address("::1", 2182), Address("", 2889))
    assert not warnings


def test_system_properties_are_keys_and_the_command_line_overrides_them(read, tmp_path):
    (tmp_path / "jaas").write_text(
        'Client { other required username="a"; };\n/* Server { } */\nServer{ // users\n'
        'org.apache.zookeeper.server.auth.DigestLoginModule required\nuser_super="a//b}"\nuser_bob="x";};'
    )
    text = f"zookeeper.znode.container.checkIntervalMs=5\nsuperUser=bob\n{JAAS_FILE}=jaas\n4lw.commands.whitelist=*\n"
    overrides = {
        "zookeeper.DigestAuthenticationProvider.superDigest": f"super:{HASH}",
        "zookeeper.tickTime": "100",
    }
    config, _ = read(text + "tickTime=5000\nsessionRequireClientSASLAuth=true", **overrides)
    settings = config.settings
    assert (settings.lifetime_check_ms, settings.max_timeout_ms, settings.super_digest) == (
        5,
        2000,
        f"super:{HASH}",
    )
    assert settings.sasl_users == {"super": "a//b}", "bob": "x"}
    assert (settings.super_users, settings.required_schemes) == (
        {("sasl", "bob")},
        {"sasl"},
    )
    assert config.whitelist == four_letter_words.OFFERED


@pytest.mark.parametrize(
    "line",
    [
        "initLimit=10",
        "autopurge.purgeInterval=1",
        "admin.idleTimeout=1000",
        "forceSync=no",
        "reconfigEnabled=true",
        "skipACL=true",
        "ssl.allowReverseDnsLookup=true",
        "ssl.quorum.allowReverseDnsLookup=true",
        "client.secure=true",
        "sasl.client=false",
        "enableEagerACLCheck=true",
        "jute.maxbuffer.extrasize=1024",
        "largeRequestMaxBytes=1000",
        "db.autocreate=false",
        "ssl.keyStore.location=unused",
        "enforce.auth.schemes=digest",
        "4lw.commands.whitelist=ruok, hash",
        "metricsProvider.httpHost=localhost",
        "quorum.auth.learner.saslLoginContext=QuorumLearner",
        "something.of.a.vendor=1",
    ],
)
def test_a_key_without_effect_gets_a_warning_with_its_line(read, line):
    (warning,) = read(line)[1]
    assert (warning.origin[-2:], warning.key) == (":3", line.partition("=")[0])


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("tickTime=2s", "whole number"),
        ("tickTime=2000 # ms", "a comment needs a line of its own"),
        ("ticktime=2000", "Did you mean tickTime?"),
        ("minSessionTimeout=50000", "is above the longest"),
        ("clientPortAddress=localhost:2181", "without a port"),
        ("server.4=zk4:2888", "HOST:PORT:PORT"),
        ("server.4=::1:2888:3888", "in brackets"),
        ("server.4=zk4:2888:3888:witness", "participant or observer"),
        ("server.4=zk4:2888:3888|zk5:2888:3888", "one address"),
        ("server.4=ZK1:2888:3888", "server.1 has the same host and port"),
        ("server.4=0.0.0.0:2888:3888", "cannot connect to this address"),
        ("server.four=zk4:2888:3888", "server.N"),
        ("server.3=zk4:2888:3888", "given twice"),
        ("server.03=zk4:2888:3888", "given twice"),
        ("peerType=observer", "contradicts server.2"),
        ("metricsProvider.httpPort=2181", "clientPort has this port too"),
        ("weight.1=2", "one vote"),
        ("client.portUnification=true", "needs a certificate"),
        ("quorum.auth.enableSasl=true", "a JAAS file"),
        ("ssl.crl=true", "Revocation"),
        ("ssl.something=1", "no such key"),
        ("authProvider.1=com.example.Provider", "built in"),
        ("sessionRequireClientSASLAuth=true", "No client could authenticate"),
        ("requireClientAuthScheme=sasl", "No client could authenticate"),
        ("DigestAuthenticationProvider.digestAlg=SHA256", "Only SHA1"),
        (f"{JAAS_FILE}=missing", "cannot be read"),
    ],
)
def test_a_wrong_or_unsafe_key_is_refused_with_its_line(read, line, why):
    (problem,) = problems(read, SERVERS + line)
    assert problem.origin.endswith("zoo.cfg:6")
    assert why in problem.why


def test_a_single_server_line_has_a_quorum_port_only_where_apache_has_one(read):
    line = "server.2=zk2:2888:3888;zk2:2181\n"
    config, (warning,) = read(line)

    assert (warning.origin[-2:], warning.key) == (":3", "server.2")
    assert (config.is_standalone, config.member_id, str(config.client_address)) == (True, 2, "zk2:2181")
    assert not read(line + "standaloneEnabled=false")[0].is_standalone
    assert read(line + "standaloneEnabled=false")[1] == read("")[1] == []


@pytest.mark.parametrize(
    ("line", "more"),
    [
        ("", set()),
        ("authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider", {"sasl"}),
        ("authProvider.a=org.apache.zookeeper.server.auth.X509AuthenticationProvider", {"x509"}),
        (f"{JAAS_FILE}=jaas", {"sasl"}),
        ("secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location=own.pem", {"x509"}),
    ],
)
def test_acls_may_have_the_schemes_that_are_set_up(read, tmp_path, line, more):
    (tmp_path / "jaas").write_text(
        'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="x"; };'
    )
    (tmp_path / "own.pem").write_text(issue("own").keystore())

    assert read(line)[0].settings.schemes == {"digest", "ip", *more}


def test_tls_needs_its_stores_and_certificates_of_peers(read):
    found = problems(read, SERVERS + "secureClientPort=2281\nsslQuorum=true\nssl.quorum.clientAuth=want")
    stores = {f"ssl.{of}{store}Store.location" for of in ("", "quorum.") for store in ("key", "trust")}
    assert {one.key for one in found} == {*stores, "ssl.quorum.clientAuth"}


def test_key_of_tls_that_loses_against_another_gets_a_warning(read, tmp_path):
    (tmp_path / "own.pem").write_text(issue("own").keystore())
    (tmp_path / "secret").write_text("b")
    lines = [
        "secureClientPort=2281",
        "ssl.clientAuth=need",
        "zookeeper.ssl.clientAuth=none",
        "ssl.keyStore.location=own.pem",
        "ssl.keyStore.password=a",
        "ssl.keyStore.passwordPath=secret",
    ]

    _, warnings = read(SERVERS + "\n".join(lines))

    assert [one.key for one in warnings] == ["ssl.clientAuth", "ssl.keyStore.password"]


@pytest.mark.parametrize(
    ("line", "checks"),
    [
        ("", True),
        ("ssl.quorum.clientHostnameVerification=false", False),
        ("ssl.quorum.hostnameVerification=false", False),
    ],
)
def test_members_check_the_host_of_a_caller_by_default(read, tmp_path, line, checks):
    (tmp_path / "own.pem").write_text(issue("own").keystore())
    stores = "ssl.quorum.keyStore.location=own.pem\nssl.quorum.trustStore.location=own.pem"

    config, _ = read(f"{SERVERS}sslQuorum=true\n{stores}\n{line}")

    assert [one.settings.check_caller for one in config.certificates.values()] == [checks]


@pytest.mark.parametrize("value", [None, True, False])
def test_members_look_up_the_name_of_a_caller_unless_that_is_forbidden(read, tmp_path, value):
    (tmp_path / "own.pem").write_text(issue("own").keystore())
    stores = "ssl.quorum.keyStore.location=own.pem\nssl.quorum.trustStore.location=own.pem"
    line = "" if value is None else f"ssl.quorum.allowReverseDnsLookup={value}"

    config, _ = read(f"{SERVERS}sslQuorum=true\n{stores}\n{line}")

    assert [one.settings.reverse_dns for one in config.certificates.values()] == [value is not False]


def test_no_secret_is_shown(read):
    found = problems(
        read, "DigestAuthenticationProvider.superDigest=super:sesame\nssl.keystore.password=sesame"
    )
    assert len(found) == 2
    assert "sesame" not in str(found)


@pytest.mark.parametrize(
    ("myid", "why"),
    [(None, "one of 1, 2, 3"), ("", "echo 1"), ("myid=1", "echo 1"), ("4", "no line server.4")],
)
def test_a_missing_or_wrong_myid_is_named(read, myid, why):
    (problem,) = problems(read, SERVERS, myid)
    assert problem.origin == "data/myid"
    assert why in problem.why


def test_a_new_data_log_dir_does_not_hide_the_data(read, tmp_path):
    assert str(read("dataLogDir=log")[0].directory) == "log"
    (tmp_path / "data" / "meta.properties").touch()
    assert [one.key for one in problems(read, "dataLogDir=log")] == ["dataLogDir"]
    read("dataLogDir=./data/")


@pytest.mark.parametrize("name", ["zoo.cfg", "zoo-tls.cfg"])
def test_the_sample_files_are_read(read, tmp_path, name):
    ca = authority("ca")
    for store in ("server", "member"):
        (tmp_path / f"{store}.pem").write_text(issue(store, ca).keystore())
    for store in ("clients-ca", "members-ca"):
        (tmp_path / f"{store}.pem").write_text(ca.pem)
    text = (ROOT / "configs" / "ensemble" / name).read_text().replace("/etc/zookeeper/", "")
    config, warnings = read(text.replace("/var/lib/zookeeper", "data").replace("zk2", "127.0.0.1"), head="")
    assert (config.peers, warnings) == ([1, 3], [])


@pytest.mark.parametrize(
    ("value", "size", "warning"),
    [
        ("10485760", 10_485_760, None),
        ("0x9fffff", 10_485_759, None),
        ("0XA00000", 10_485_760, None),
        ("#400000", 4_194_304, None),
        ("+010000", 4096, None),
        ("11534336", 11_534_336, None),
        ("11534337", 11_534_336, "at most 11534336 bytes"),
        ("0xffffffff", 11_534_336, "at most 11534336 bytes"),
        ("4M", 1_048_575, "without a unit"),
        ("09000", 1_048_575, "at most 1048575 bytes"),
        ("-0x1000", 1_048_575, "at least 64"),
    ],
)
def test_jute_maxbuffer_is_read_as_java_reads_it(read, value, size, warning):
    config, warnings = read(f"jute.maxbuffer={value}")

    assert config.settings.limits.request_bytes == size
    assert [warning in one.why for one in warnings] == ([True] if warning else [])


def test_keys_set_the_limits_of_the_tree_and_of_watches(read):
    config, _ = read(
        "quorate.tree.max.bytes=8589934592\nquorate.watches.max.bytes=3000\n"
        "quorate.watches.connection.max.bytes=2000\nquorate.watches.max.events=7"
    )

    assert config.settings.limits == ServerLimits(
        tree_bytes=2**33, watch_bytes=3000, client_watch_bytes=2000, transaction_events=7
    )


@pytest.mark.parametrize(
    "script",
    [
        'SERVER_JVMFLAGS="-Xmx1g -Djute.maxbuffer=2000"',
        "# it's a comment\r\nexport JVMFLAGS='-Djute.maxbuffer=2000' # and another\r\n",
        'JVMFLAGS="-Xms1g \\\n  -Djute.maxbuffer=2000\n  -Dhost=$(hostname -f)"; export JVMFLAGS',
        'SIZE=2000\nFLAG=-Djute.maxbuffer=${SIZE}\nexport SERVER_JVMFLAGS="$SERVER_JVMFLAGS $UNKNOWN $FLAG"',
        'JVMFLAGS=-Djute.maxbuffer=${NO_SIZE:-2000}\nJVMFLAGS+=" -Xmx1g"',
        "JVMFLAGS=-Djute.maxbuffer=2000\nSERVER_JVMFLAGS=-Djute.maxbuffer=3000\nCLIENT_JVMFLAGS=-Djute.maxbuffer=4000",
        'if [ -z "$A" ]; then\n  A=1\nfi\nf() {\n  A=2\n}\nJVMFLAGS=-Djute.maxbuffer=2000',
    ],
)
@pytest.mark.parametrize("name", ["java.env", "zookeeper-env.sh"])
def test_flags_in_a_script_beside_the_file_are_keys(read, tmp_path, name, script):
    (tmp_path / name).write_bytes(script.encode())

    config, warnings = read("")

    assert (config.settings.limits.request_bytes, warnings) == (2000, [])


@pytest.mark.parametrize(
    "script",
    [
        'if [ -n "$A" ]; then\n  JVMFLAGS=-Djute.maxbuffer=sesame\nfi',
        "[ -f x ] && JVMFLAGS=-Djute.maxbuffer=sesame",
        "JVMFLAGS=-Xmx1g -Djute.maxbuffer=sesame",
        'JVMFLAGS="-Djute.maxbuffer=$(cat sesame)"',
        'JVMFLAGS="-Djute.maxbuffer=$NOBODY"',
        'JVMFLAGS="$(cat flags)"',
        'JVMFLAGS="-Djute.maxbuffer=sesame',
        'KAFKA_OPTS="$(cat sesame)"',
        'eval "$(cat sesame)"',
        "export $(cat sesame)",
        ". /etc/default/zookeeper",
        "[ -r more ] && . more",
        "A=sesame\n" + 'A="$A$A"\n' * 60,
        "JVMFLAGS=-Dzookeeper.client.portUnification=true",
        "JVMFLAGS=-Dzookeeper.ssl.crl=true",
        f"JVMFLAGS=-D{JAAS_FILE}=zoo.cfg",  # it has no section Server
        "JVMFLAGS=-Dzookeeper.ssl.secret=sesame",
        "JVMFLAGS=-Dzookeeper.server.principal=sesame",
    ],
    ids=lambda script: ascii(script[:45]),
)
def test_flags_that_are_not_used_get_a_warning_without_their_values(read, tmp_path, script):
    (tmp_path / "java.env").write_text(script)

    config, (warning,) = read("")

    assert config.settings.limits.request_bytes == 1_048_575
    assert ("java.env" in warning.origin, "ignored" in warning.why) == (True, True)
    assert "sesame" not in str(warning)


def test_script_that_is_not_text_is_an_error_because_it_may_require_a_login(read, tmp_path):
    (tmp_path / "java.env").write_text("JVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=true", "utf-16-le")

    (problem,) = problems(read, "")

    assert ("java.env" in problem.origin, "UTF-16" in problem.why) == (True, True)


def test_script_and_jaas_file_may_have_latin_1_in_comments_only(read, tmp_path):
    flags = f"-Dzookeeper.sessionRequireClientSASLAuth=true -D{JAAS_FILE}=jaas"
    (tmp_path / "java.env").write_text(f'# geändert\nJVMFLAGS="{flags}" # für alle', "latin-1")
    jaas = (
        '// geändert\nServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="x"; };'
    )
    (tmp_path / "jaas").write_text(jaas, "latin-1")
    settings = read("")[0].settings
    assert (settings.required_schemes, settings.sasl_users) == ({"sasl"}, {"bob": "x"})

    (tmp_path / "jaas").write_text(jaas.replace('"x"', '"ü"'), "latin-1")
    assert any("not valid UTF-8" in problem.why for problem in problems(read, f"{JAAS_FILE}=jaas"))


def test_flags_in_the_environment_require_a_login_unless_the_file_overrides_them(read, tmp_path, monkeypatch):
    monkeypatch.setenv("SERVER_JVMFLAGS", "-Xmx1g -Dzookeeper.sessionRequireClientSASLAuth=true")
    (problem,) = problems(read, "")
    assert (problem.origin, "No client could authenticate" in problem.why) == ("SERVER_JVMFLAGS", True)

    (tmp_path / "jaas").write_text(
        'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="x"; };'
    )
    (tmp_path / "java.env").write_text(f'SERVER_JVMFLAGS="$SERVER_JVMFLAGS -D{JAAS_FILE}=$ZOOCFGDIR/jaas"')
    settings = read("")[0].settings
    assert (settings.required_schemes, settings.sasl_users) == ({"sasl"}, {"bob": "x"})

    config, (warning,) = read("sessionRequireClientSASLAuth=false")
    assert config.settings.required_schemes == frozenset()
    assert warning.why.endswith("zoo.cfg:3 has another value")


@pytest.mark.parametrize("name", ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"])
def test_flags_that_every_jvm_reads_are_keys(read, monkeypatch, name):
    monkeypatch.setenv(name, "-Djute.maxbuffer=2000")

    config, warnings = read("")

    assert (config.settings.limits.request_bytes, warnings) == (2000, [])


@pytest.mark.parametrize("script", [None, "java.env", "environment"])
@pytest.mark.parametrize(
    ("name", "flags"),
    [
        ("KAFKA_OPTS", "-Djute.maxbuffer=sesame"),
        ("ANY_NAME", "-Xmx1g -Dzookeeper.superUser=sesame"),
        ("JAVA_OPTS", "@sesame"),
        ("ZOOKEEPER_SERVER_OPTS", "@sesame"),
        ("JVMFLAGS", "-XX:VMOptionsFile=sesame"),
        ("JVMFLAGS", "-XX:Flags=sesame"),
        ("JDK_JAVA_OPTIONS", "-ea '@sesame'"),
        ("JVMFLAGS", "`cat sesame`"),
        ("JVMFLAGS", "-Djava.security.properties=sesame"),
        ("JVMFLAGS", "-Djava.security.manager"),
        ("JVMFLAGS", "-Djava.security.policy=sesame"),
        ("JVMFLAGS", "-Djavax.net.ssl.trustStorePassword=sesame"),
    ],
)
def test_flags_in_any_other_place_get_a_warning(read, tmp_path, monkeypatch, script, name, flags):
    if script is None:
        monkeypatch.setenv(name, flags)
    else:
        (tmp_path / script).write_text(f'{name}="{flags}"')

    config, (warning,) = read("")

    assert config.settings.super_users == frozenset()
    assert (script or name) in warning.origin
    assert "sesame" not in warning.key + warning.why


def test_a_refusal_shows_the_warning_that_explains_it(read, tmp_path):
    (tmp_path / "java.env").write_text(f"JVMFLAGS=-D{JAAS_FILE}=$ZOOBINDIR/jaas")

    with pytest.raises(InvalidSettings, match="the variable ZOOBINDIR is not set"):
        read("sessionRequireClientSASLAuth=true")


@pytest.mark.parametrize("flag", ["-Dzookeeper.superUser='a b'", '"-Dzookeeper.superUser=a b"'])
def test_quotation_marks_are_removed_where_the_jvm_removes_them(read, monkeypatch, flag):
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Xmx1g {flag} -ea")

    config, warnings = read("")

    assert (config.settings.super_users, warnings) == ({("sasl", "a b")}, [])


def test_the_scripts_in_zoocfgdir_are_read_after_those_beside_the_file(read, tmp_path, monkeypatch):
    elsewhere = tmp_path / "conf"
    elsewhere.mkdir()
    (tmp_path / "java.env").write_text('JVMFLAGS="-Djute.maxbuffer=2000 -Dzookeeper.superUser=beside"')
    (elsewhere / "java.env").write_text('JVMFLAGS="$JVMFLAGS -Dzookeeper.superUser=$ZOOCFGDIR"')
    monkeypatch.setenv("ZOOCFGDIR", str(elsewhere))

    config, warnings = read("")

    assert config.settings.super_users == {("sasl", str(elsewhere))}
    assert (config.settings.limits.request_bytes, warnings) == (2000, [])
