"""What Apache's server or its launchers interpret is interpreted, refused or warned of."""

import pytest

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.network.security.jaas import DIGEST
from quorate.server.config.settings import InvalidSettings
from tests.ensemble.peer_logins import PASSWORD, SWITCHES, passwords

BY_JAVA = {
    "1${k}2${k}": "1K2K",
    "${escapes}": r'x\ny"z',
    "x${empty}": "x",
    "${/}": "/",
    "${k": "${k",
    "${{k}}${k}": "${{k}}K",
    "${{k}${k}": "${{k}${k}",
    "$${k}": "$K",
    r"\${k}": "K",
    r"\044{k}": "K",
    "$k": "$k",
}
"""What Java makes of a value in a JAAS file."""
REFUSED_BY_JAVA = ["${sesame}", "${empty}", "${}", "${sesame:-d}", "${env.HOME}", "${ k }", "${k${k}}"]


@pytest.fixture
def read(tmp_path, monkeypatch):
    def read(lines="", flags="", jaas=""):
        (tmp_path / "jaas").write_text(jaas)
        (tmp_path / "myid").write_text("1")
        (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=0\n{lines}")
        known = r'-Dk=K -Dempty= -Descapes=x\ny"z -Dshell=$(cat)'
        monkeypatch.setenv("SERVER_JVMFLAGS", f"-D{JAAS_FILE}={tmp_path}/jaas {known} {flags}")
        return read_zoo_cfg(tmp_path / "zoo.cfg")

    return read


def admin_with(password):
    return f'Server {{ {DIGEST} required user_admin="{password}"; }};'


@pytest.mark.parametrize("written", BY_JAVA)
def test_a_placeholder_is_replaced_as_in_java(read, written):
    config, warnings = read(jaas=admin_with(written))

    assert (config.settings.sasl_users, warnings) == ({"admin": BY_JAVA[written]}, [])


@pytest.mark.parametrize("written", [*REFUSED_BY_JAVA, "${shell}"])
def test_a_placeholder_without_a_value_stops_the_start(read, written):
    with pytest.raises(InvalidSettings, match="section Server, the option user_admin") as caught:
        read(jaas=admin_with(written))
    assert "sesame" not in str(caught.value)


def test_a_key_of_zoo_cfg_is_a_property_with_the_prefix(read):
    config, warnings = read("admin_password=x", jaas=admin_with("${zookeeper.admin_password}"))

    assert (config.settings.sasl_users, warnings) == ({"admin": "x"}, [])


@pytest.mark.parametrize("option", ["user_zk", "password"])
def test_the_sections_for_peers_have_placeholders_too(read, option):
    lines = "server.1=127.0.0.1:2888:3888\nstandaloneEnabled=false\n" + "".join(
        f"{switch}=true\n" for switch in SWITCHES
    )
    jaas = passwords().replace(f'{option}="{PASSWORD}"', f'{option}="${{pw}}"')

    assert "would reject" not in str(read(lines, f"-Dpw={PASSWORD}", jaas)[1])
    assert "would reject" in str(read(lines, "-Dpw=other", jaas)[1])
    with pytest.raises(InvalidSettings, match=f"the option {option} has"):
        read(lines, jaas=jaas)


def test_flags_without_the_prefix_are_used_or_warned_of(read):
    unused = ["znode.container.maxNeverUsedIntervalMs", "readonlymode.enabled", "leader.nodelay"]
    flags = ["-Dznode.container.checkIntervalMs=7", *(f"-D{name}=true" for name in unused)]

    config, warnings = read(flags=" ".join(flags))

    assert config.settings.lifetime_check_ms == 7
    assert {warning.key for warning in warnings} == set(unused)


def test_a_property_in_jvm_options_gets_a_warning_unless_it_is_in_effect(read, tmp_path):
    lines = ["-Xmx1g", " # -Dzookeeper.skipACL=yes", "-Dzookeeper.maxCnxns=sesame", "-Djute.maxbuffer=2000"]
    (tmp_path / "jvm.options").write_text("\r\n".join(lines))

    _, (warning,) = read(flags="-Djute.maxbuffer=2000")

    assert (warning.origin, warning.key) == (f"{tmp_path}/jvm.options:3", "zookeeper.maxCnxns")
    assert "sesame" not in str(warning)


@pytest.mark.parametrize(
    ("name", "remedy"),
    [
        ("ZOO_ENABLE_AUTH", "JAAS"),
        ("ZOO_SERVER_PASSWORDS_FILE", "JAAS"),
        ("ZOO_QUORUM_LEARNER_USER", "quorum.auth"),
        ("ZOO_TLS_QUORUM_KEYSTORE_FILE", "sslQuorum"),
        ("ZOOKEEPER_SSL_CLIENT_AUTH", "secureClientPort"),
        ("ZOO_CFG_EXTRA", "zoo.cfg"),
    ],
)
def test_a_variable_of_another_image_gets_a_warning(read, monkeypatch, name, remedy):
    monkeypatch.setenv(name, "sesame")

    _, (warning,) = read()

    assert warning.key == name
    assert remedy in warning.why
    assert "sesame" not in str(warning)


@pytest.mark.parametrize(
    "variable",
    [
        "ZOO_ENABLE_AUTH=no",
        "ZOO_LOG_DIR=/log",
        "ZOOKEEPER_SERVICE_HOST=zk",
        "ZOOKEEPER_CLIENT_PORT=tcp://zk:2181",
    ],
)
def test_a_variable_that_asks_for_nothing_gets_no_warning(read, monkeypatch, variable):
    monkeypatch.setenv(*variable.split("="))

    assert read()[1] == []


def test_a_placeholder_in_an_option_that_only_java_reads_needs_no_value(read):
    jaas = f'Server {{ {DIGEST} required user_admin="x" ticketCache="${{java.io.tmpdir}}/cache"; }};'

    assert read(jaas=jaas)[0].settings.sasl_users == {"admin": "x"}


@pytest.mark.parametrize("flag", ["znode.container.checkIntervalMs=60s", "readonlymode.enabled=1"])
def test_an_invalid_flag_that_java_passes_over_only_gets_a_warning(read, flag):
    config, (warning,) = read(flags=f"-D{flag}")

    assert (warning.key, config.settings.lifetime_check_ms) == (flag.partition("=")[0], 60_000)
    with pytest.raises(InvalidSettings):
        read(flag)


def test_javas_default_jaas_file_gets_a_warning_unless_another_is_named(read, tmp_path):
    (tmp_path / ".java.login.config").write_text(admin_with("x"))

    _, (warning,) = read(flags=f"-Duser.home={tmp_path} -D{JAAS_FILE}=")

    assert warning.origin == f"{tmp_path}/.java.login.config"
    assert read(flags=f"-Duser.home={tmp_path}")[1] == []
