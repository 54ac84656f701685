"""Profiles: their files, which cluster and credentials a command uses, and how it names that cluster."""

import os
import socket
import stat

import pytest

from quorate.admin.client import profiles
from quorate.cli.terminal import connection
from quorate.local.migrating_kafka import output_of
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.reporting import ignore
from tests.cli.commands.documented_json import check_documented
from tests.rigs.commands import call_main
from tools.pages.commands import commands

_LOGIN = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="jo" password="hunter2";'
_SECURE = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={_LOGIN}\n"


def run(line):
    return call_main(*line.split())


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """The directory of the profiles, with the profile prod."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "secure").write_text(_SECURE)
    run("profiles create prod --bootstrap 127.0.0.1:1 --command-config secure --set client.id=prod").checked()
    return tmp_path / "quorate" / "profiles"


def test_create_writes_a_private_file_and_replaces_only_on_request(folder):
    file = folder / "prod.properties"
    run("profiles create prod --bootstrap b:2").checked(1)
    run("profiles create prod --bootstrap no-port --replace").checked(1)
    run("profiles create prod --replace").checked(2)
    assert "hunter2" in file.read_text()

    file.rename(folder / "prod.toml")
    check_documented("profiles create", run("profiles create prod --bootstrap b:2 --replace --json").json())

    assert file.read_text() == "bootstrap.servers=b:2\n"
    assert [stat.S_IMODE(path.stat().st_mode) for path in (folder, *folder.iterdir())] == [0o700, 0o600]


def test_a_replaced_profile_is_private_whatever_its_mode_was(folder):
    (folder / "prod.properties").chmod(0o644)
    run("profiles create prod --bootstrap b:2 --replace").checked()
    assert [stat.S_IMODE(path.stat().st_mode) for path in folder.iterdir()] == [0o600]


def test_create_keeps_a_profile_that_appeared_meanwhile(folder, monkeypatch):
    monkeypatch.setattr("quorate.admin.client.profile_files.files_of", lambda _: [])
    run("profiles create prod --bootstrap b:2").checked(1)
    assert ["hunter2" in path.read_text() for path in folder.iterdir()] == [True]


def test_list_survives_broken_profiles_and_delete_removes_them(folder, monkeypatch):
    monkeypatch.setenv("QUORATE_PROFILE", "prod")
    (folder / "broken.toml").write_text("=")
    os.mkfifo(folder / "pipe.properties")
    run("profiles delete broken --dry-run").checked()
    listed = run("profiles list --json").checked().json()
    check_documented("profiles list", listed)
    assert [(entry["bootstrap"], entry["selected"]) for entry in listed["profiles"]] == [
        (None, False),
        (None, False),
        ("127.0.0.1:1", True),
    ]
    check_documented("profiles delete", run("profiles delete broken --json").json())
    assert not (folder / "broken.toml").exists()


def test_unknown_names_get_a_suggestion_and_paths_are_rejected():
    assert "did you mean prod?" in run("--profile prdo topics list").checked(2).err
    for command in ("profiles create --bootstrap a:1", "profiles delete", "topics list --profile"):
        assert "Invalid profile name" in run(f"{command} ../profiles/prod").checked(2).err


@pytest.mark.parametrize(
    "line",
    [
        "ssl.keystore.key=hunter2\nssl.key.password=hunter2\nbasic.auth.user.info=jo:hunter2",
        "sasl.oauthbearer.client.credentials.client.secret=hunter2\nconfig.providers.a.param.token=hunter2",
        "sasl.oauthbearer.token.endpoint.url=https://127.0.0.1:1/?key=hunter2",
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIIhunter2",
        "sasl.mechanism=PLAIN\\\nssl.key.password=hunter2",
        "bootstrap.servers=jo:hunter2@127.0.0.1:1",
    ],
)
def test_no_output_shows_a_secret(line, folder):
    file = folder / "prod.properties"
    file.write_text(f"{file.read_text()}{line}\n")
    for command in (
        "list",
        "describe prod",
        "describe prod --json",
        f"create copy --command-config {file} --json",
    ):
        assert "hunter2" not in run(f"profiles {command}").output


@pytest.mark.parametrize(
    "args",
    [
        f"--set sasl.jaas.config={_LOGIN}",
        "--set ssl.key.password hunter2",
        "ssl.key.password=hunter2",
        "--set =hunter2",
    ],
)
def test_a_mistyped_setting_is_not_shown(args):
    assert "hunter2" not in run(f"profiles create new {args} --json").checked(2).output


def test_an_unknown_profile_is_traced_to_the_variable(monkeypatch):
    monkeypatch.setenv("QUORATE_PROFILE", "gone")
    assert "QUORATE_PROFILE" in run("topics list").checked(2).err


@pytest.mark.parametrize(("mode", "code"), [(0o640, 0), (0o606, 1)])
def test_a_file_that_is_too_open_is_reported(mode, code, folder):
    assert run("profiles describe prod").err == ""
    (folder / "prod.properties").chmod(mode)
    assert "chmod 600" in run("profiles describe prod").checked(code).err


def test_relative_paths_work_from_any_directory(folder, tmp_path):
    text = (
        "ssl.truststore.location=@ca.pem\nssl.keystore.location=/abs.pem\n"
        'sasl.jaas.config=Module required keyTab="@jo.keytab";\nssl.key.password=${file:@secure:sasl.mechanism}\n'
        "config.providers=file\n"
        "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
        "bootstrap.servers=a:1\n"
    )
    (folder / "edited.properties").write_text(text.replace("@", ""))
    run(f"profiles create copied --command-config {folder}/edited.properties").checked()
    for name, base in (("edited", folder), ("copied", tmp_path)):
        lines = [f"{key}={value.value}" for key, value in profiles.read(name).raw.texts.items()]
        assert lines == text.replace("@", f"{base}/").splitlines()


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("QUORATE_PROFILE=prod QUORATE_BOOTSTRAP=", "127.0.0.1:1 prod"),
        ("QUORATE_PROFILE= QUORATE_BOOTSTRAP=b:2", "b:2 quorate"),
        ("QUORATE_PROFILE=prod QUORATE_BOOTSTRAP=b:2", "Both"),
        ("QUORATE_PROFILE=gone QUORATE_BOOTSTRAP=b:2 profile=prod", "127.0.0.1:1 prod"),
        ("QUORATE_PROFILE=prod bootstrap=b:2", "b:2 prod"),
        ("QUORATE_PROFILE=prod file=bootstrap.servers=c:3", "The profile prod and"),
        ("QUORATE_PROFILE=prod file=", "127.0.0.1:1 file"),
        ("QUORATE_BOOTSTRAP=b:2 file=bootstrap.servers=c:3", "b:2 file"),
        ("profile=prod bootstrap=b:2", "b:2 prod"),
        ("profile=prod file=", "127.0.0.1:1 file"),
        ("profile=prod file=bootstrap.servers=c:3", "The profile prod and"),
    ],
)
def test_options_and_variables_choose_the_address_and_the_settings(given, expected, tmp_path, monkeypatch):
    values = dict(pair.split("=", 1) for pair in given.split())
    for name in filter(str.isupper, values):
        monkeypatch.setenv(name, values[name])
    if file := tmp_path / "file" if "file" in values else None:
        file.write_text(f"client.id=file\n{values['file']}")
    try:
        target = connection.target_of({"bootstrap": None, "profile": None, **values})
        (server,), settings = connection.resolve(target, file, ignore)
        outcome = f"{server} {settings.client_id}"
    except WrongUsage as error:
        outcome = error.what
    assert outcome.startswith(expected)


@pytest.mark.parametrize(
    ("variable", "line", "hint"),
    [
        ("QUORATE_PROFILE", "cluster status", "cluster health --profile x"),
        ("QUORATE_PROFILE", "cluster status --bootstrap a:1", "cluster health --bootstrap a:1 --profile x"),
        ("QUORATE_BOOTSTRAP", "--profile prod cluster status", "cluster health --profile prod"),
        ("QUORATE_BOOTSTRAP", "profiles manual", "docs"),
    ],
)
def test_a_hint_names_the_same_cluster(variable, line, hint, monkeypatch):
    monkeypatch.setenv(variable, "x")
    assert f"`quorate {hint}`" in run(line).err


@pytest.mark.parametrize("command", ["topics list", "quorum status"])
def test_a_failure_at_another_address_names_the_variable(command, monkeypatch):
    monkeypatch.setenv("QUORATE_PROFILE", "prod")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        line = f"{command} --bootstrap 127.0.0.1:{closed.getsockname()[1]} --timeout 0.1"
        assert "unset QUORATE_PROFILE" in run(line).err
        assert "QUORATE_PROFILE" not in run(f"{line} --profile prod").err


async def test_demos_and_addresses_from_a_manifest_get_no_profile(monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_PROFILE", "prod")
    assert connection.target_of({"bootstrap": "a:1"}).profile is None
    assert await output_of(["sh", "-c", "echo ${QUORATE_PROFILE-unset}"], "sh", tmp_path) == "unset\n"


def test_every_command_that_connects_takes_a_profile():
    options = {name: {param.opts[0] for param in command.params} for name, command in commands().items()}
    lacking = [
        name for name in options if "--bootstrap" in options[name] and "--profile" not in options[name]
    ]
    assert lacking == ["profiles create"]


def test_an_invalid_choice_has_no_prefix_of_the_parser():
    assert "Value error" not in run("topics list -o yaml").checked(2).err


@pytest.mark.e2e
def test_destructive_commands_name_their_cluster_first(bootstrap):
    address = bootstrap.split(",")[0]
    run(f"profiles create live --bootstrap {address}").checked()
    identity = f"{address}, id {run('cluster id --profile live').out.strip()}"
    created = run("--profile live topics create named -p 2 -r 1 --dry-run --json").checked()
    assert (created.err, created.json()["topics"][0]["partitions"]) == ("", 2)
    redirected = run(f"topics delete absent --if-exists --profile live --bootstrap {address}")
    assert redirected.err == f"Cluster: {identity}\n"
    assert "`quorate topics list --profile live`" in run("topics describe absent --profile live").err
    for line in (
        "topics delete absent", "brokers drain 999", "quorum remove-controller 99", "acls remove --topic absent",
        "quorum unregister-controller 99", "features disable absent", "migrate finalize", "partitions recover",
    ):  # fmt: skip
        ran = run(f"{line} --dry-run --profile live --json")
        assert ran.err.startswith(f"Cluster: profile live, {identity}\n"), ran.transcript
        assert ran.json()


def test_profile_in_the_environment_gives_no_password_to_another_address(tmp_path, monkeypatch):
    plain = _SECURE.replace("SCRAM-SHA-256", "PLAIN").replace("scram.Scram", "plain.Plain")
    (tmp_path / "plain").write_text(plain)
    monkeypatch.setenv("QUORATE_PROFILE", "plain")
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.setblocking(False)
        run("profiles create plain --bootstrap 127.0.0.1:1 --command-config plain").checked()
        line = f"topics list --timeout 0.2 --bootstrap 127.0.0.1:{other.getsockname()[1]}"
        assert "add --profile plain" in run(line).checked(2).err
        with pytest.raises(BlockingIOError):
            other.accept()
        assert run(f"{line} --profile plain").code == 3
        assert run("topics list --timeout 0.2 --bootstrap 127.0.0.1:1").code == 3


_PLAIN = _SECURE.replace("SCRAM-SHA-256", "PLAIN").replace("scram.Scram", "plain.Plain")


def mechanisms_by_side(**common):
    """Returns the SASL mechanism of the bootstrap servers, and of each side that has its own settings."""
    common = {"bootstrap": None, "profile": None, "command_config": None, **common}
    _, settings = connection.resolve(connection.target_of(common), common["command_config"], ignore)
    settings = connection.with_side_options(settings, common, ignore)
    parts = {"bootstrap": settings, **settings.by_side}
    return {name: part.security.sasl and part.security.sasl.mechanism for name, part in parts.items()}


def test_a_profile_stores_each_sides_settings_and_hides_their_secrets(folder, tmp_path):
    (tmp_path / "plain").write_text(f"{_PLAIN}bootstrap.servers=other:1\n")
    (tmp_path / "empty").touch()
    sides = "--broker-command-config plain --controller-command-config empty"
    created = run(f"profiles create two --bootstrap a:1 --command-config secure {sides} --json").checked()

    assert mechanisms_by_side(profile="two") == {
        "bootstrap": "SCRAM-SHA-256",
        "brokers": "PLAIN",
        "controllers": None,
    }
    shown = {
        setting["key"]: setting["value"] for setting in created.json()["settings"] if "s.s" in setting["key"]
    }
    assert shown == {
        "brokers.security.protocol": "SASL_PLAINTEXT",
        "brokers.sasl.mechanism": "PLAIN",
        "brokers.sasl.jaas.config": None,
        "controllers.security.protocol": "PLAINTEXT",
    }
    assert "hunter2" not in run("profiles describe two").checked().output
    run(f"profiles create copy --command-config {folder}/two.properties").checked()
    assert (folder / "copy.properties").read_text() == (folder / "two.properties").read_text()


def test_a_sides_keys_are_validated_and_its_paths_start_at_the_profile(folder):
    run("profiles create bad --bootstrap a:1 --set controllers.security.protocol=TLS").checked(1)
    (folder / "edited.toml").write_text(
        '"bootstrap.servers"="a:1"\n[controllers]\nssl.truststore.location="ca.pem"\n'
    )
    assert profiles.read("edited").shown()["controllers.ssl.truststore.location"] == f"{folder}/ca.pem"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("controllers.bootstrap.servers=b:1", "controllers.bootstrap.servers: it has no effect"),
        ("brokers.client.id=me", "brokers.client.id: it has no effect"),
        ("controller.security.protocol=SSL", "write controllers.security.protocol in a profile"),
        ("broker.sasl.mechanism=PLAIN", "write brokers.sasl.mechanism in a profile"),
        (
            "controllers.sasl.jaas.config=x",
            "controllers.sasl.jaas.config: it has no effect: controllers.security.protocol is PLAINTEXT",
        ),
        ("brokers.client.idd=me", "Did you mean brokers.client.id?"),
        ("controllers.security.protocol=PLAINTEXT", None),
    ],
)
def test_a_sides_key_without_effect_gets_a_warning_with_its_prefix(folder, line, message):
    created = run(f"profiles create new --bootstrap a:1 --set {line}").checked()
    (folder / "edited.properties").write_text(f"bootstrap.servers=a:1\n{line}\n")
    (folder / "edited.properties").chmod(0o600)
    warnings = []

    profiles.read("edited").client_settings(warnings.extend)

    assert [message in warning for warning in warnings] == ([True] if message else [])
    assert ("warning" in created.err) == bool(message)


def test_an_error_names_a_sides_key_with_its_prefix(folder):
    ran = run("profiles create bad --bootstrap a:1 --set controllers.security.protocol=TLS").checked(1)

    assert ": controllers.security.protocol = TLS" in ran.err


def test_each_option_replaces_its_part_of_a_profile(tmp_path):
    plain = tmp_path / "plain"
    plain.write_text(_PLAIN)
    run("profiles create two --bootstrap a:1 --controller-command-config secure").checked()

    assert mechanisms_by_side(profile="two", controller_command_config=plain) == {
        "bootstrap": None,
        "controllers": "PLAIN",
    }
    replaced = {"bootstrap": "PLAIN", "controllers": "SCRAM-SHA-256"}
    assert mechanisms_by_side(profile="two", command_config=plain) == replaced
    assert mechanisms_by_side(profile="two", command_config=plain, bootstrap="a:1") == replaced
    assert mechanisms_by_side(profile="two", command_config=plain, bootstrap="b:2") == {"bootstrap": "PLAIN"}


def test_profile_in_the_environment_gives_no_sides_password_to_another_cluster(tmp_path, monkeypatch):
    (tmp_path / "plain").write_text(_PLAIN)
    run("profiles create two --bootstrap a:1 --broker-command-config plain").checked()
    monkeypatch.setenv("QUORATE_PROFILE", "two")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        line = f"topics list --timeout 0.1 --bootstrap 127.0.0.1:{closed.getsockname()[1]}"
        assert "add --profile two" in run(line).checked(2).err


def test_a_hint_repeats_the_settings_of_both_sides():
    options = "--bootstrap a:1 --broker-command-config b --controller-command-config c"
    assert f"`quorate cluster health {options}`" in run(f"cluster status {options}").err
