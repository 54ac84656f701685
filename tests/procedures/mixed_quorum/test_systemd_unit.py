"""The overrides that `check-controller` prints for the shipped units, and the paths that their sandbox hides."""

import pathlib
import re

import pytest

from quorate.admin.text.config_text import toml_text
from quorate.metadata.ownership import Owner
from quorate.procedures.mixed_quorum import systemd_unit
from quorate.procedures.mixed_quorum.systemd_unit import UNIT_DIRECTORY, UNIT_FILE, unit_advice
from tests.deploy.files import DEPLOY, UNIT
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside

NODE, BACKUP = "quorate@controller", "quorate-backup@controller"
DATA = pathlib.Path("/data/q")
CONTROLLER = {
    "process.roles": "controller",
    "node.id": "3",
    "listeners": "C://127.0.0.1:9093",
    "controller.listener.names": "C",
    "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
}
KERBEROS = {
    "listener.security.protocol.map": "C:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "GSSAPI",
    "listener.name.c.gssapi.sasl.jaas.config": "com.sun.security.auth.module.Krb5LoginModule required "
    'useKeyTab=true storeKey=true keyTab="PATH" principal="kafka/host@EXAMPLE.COM";',
}
PROVIDER = {
    "config.providers": "file",
    "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
    "ssl.key.password": "${file:PATH:password}",
}


@pytest.fixture
def file(tmp_path, monkeypatch):
    """A configuration that the sandbox does not hide, although the tests' folders are in /tmp."""
    visible = [root for root in systemd_unit.HIDDEN if not tmp_path.is_relative_to(root)]
    monkeypatch.setattr(systemd_unit, "HIDDEN", (*visible, str(tmp_path / "home")))
    (tmp_path / "home").mkdir()
    path = tmp_path / "controller.toml"
    path.write_text(toml_text(CONTROLLER, []))
    return path


def advice(file, directory=DATA, owner=None):
    """Returns the indented lines by the unit that they are for. Hidden paths are under None."""
    blocks = re.findall(
        r"^\S.*?(?:edit (\S+)`)?:\n((?:  .*\n)+)",
        "\n".join(unit_advice(file, directory, owner)) + "\n",
        re.MULTILINE,
    )
    return {unit or None: [line.strip() for line in lines.splitlines()] for unit, lines in blocks}


def test_the_constants_are_those_of_the_shipped_unit():
    unit = UNIT.replace("%i", "controller").splitlines()

    assert f"ExecStart=/opt/quorate/bin/quorate controller start {UNIT_FILE}" in unit
    assert f"StateDirectory={UNIT_DIRECTORY.relative_to('/var/lib')}" in unit
    assert {"ProtectHome=yes", "PrivateTmp=yes"} <= set(unit)
    assert set(systemd_unit.HIDDEN) == {"/home", "/root", "/run/user", "/tmp", "/var/tmp"}


def test_both_units_get_kafkas_user_and_the_directory(file):
    user = ["[Service]", "User=54321", "Group=54322"]
    start = ["ExecStart=", f"ExecStart=/opt/quorate/bin/quorate controller start {file}"]

    assert advice(file, owner=Owner(54321, 54322)) == {
        NODE: [*user, *start, "ReadWritePaths=/data/q", "[Unit]", "RequiresMountsFor=/data/q"],
        BACKUP: [*user, "Environment=DATA_DIRECTORY=/data/q"],
    }
    assert (
        "--fallback-directory=${DATA_DIRECTORY} " in (DEPLOY / "systemd/quorate-backup@.service").read_text()
    )


def test_the_units_own_paths_need_no_override(file, monkeypatch):
    monkeypatch.setattr(systemd_unit, "UNIT_FILE", file)

    assert advice(file, UNIT_DIRECTORY) == {}
    assert advice(file, UNIT_DIRECTORY / "3") == {
        BACKUP: ["[Service]", f"Environment=DATA_DIRECTORY={UNIT_DIRECTORY}/3"]
    }


@pytest.mark.parametrize(
    ("audit_log", "folders"),
    [
        ("/var/log/kafka/audit", "/data/q /var/log/kafka"),
        ("/data/q/audit", "/data/q"),
        ("/dev/stdout", "/data/q"),
    ],
)
def test_the_folder_of_the_audit_log_is_writable(file, audit_log, folders):
    file.write_text(toml_text(CONTROLLER | {"quorate.audit.log.file": audit_log}, []))

    assert f"ReadWritePaths={folders}" in advice(file)[NODE]


def test_a_path_stays_one_word_for_systemd(file):
    overrides = advice(file, pathlib.Path('/data/100% "q"'))

    assert r'ReadWritePaths="/data/100%% \"q\""' in overrides[NODE]
    assert r'Environment="DATA_DIRECTORY=/data/100%% \"q\""' in overrides[BACKUP]


def test_no_override_names_a_hidden_file_or_directory(file):
    hidden, directory = file.move_into(file.parent / "home"), pathlib.Path("/var/tmp/q")

    assert advice(hidden, directory) == {None: [str(hidden), str(directory)]}


@pytest.mark.parametrize(
    "settings",
    [
        {"ssl.keystore.location": "PATH"},
        {"listener.name.c.ssl.truststore.location": "PATH"},
        {"quorate.sasl.jaas.file": "PATH"},
        {"quorate.metrics.jmx.exporter.config": "PATH"},
        {"quorate.audit.log.file": "PATH"},
        KERBEROS,
        PROVIDER,
    ],
    ids=lambda settings: list(settings)[-1],
)
@pytest.mark.parametrize(("folder", "is_hidden"), [("home", True), ("homework", False)])
def test_a_hidden_file_that_the_configuration_names_is_reported(file, settings, folder, is_hidden):
    path = str(file.parent / folder / "secret")
    file.write_text(toml_text(CONTROLLER | settings, []).replace("PATH", path))

    assert advice(file).get(None) == ([path] if is_hidden else None)


@pytest.mark.parametrize(("link", "target"), [("link", "home"), ("home/link", "volume")])
def test_a_link_into_or_out_of_a_hidden_directory_is_hidden(file, link, target):
    (file.parent / link).symlink_to(file.parent / target)

    assert advice(file, file.parent / link / "q")[None] == [str(file.parent / link / "q")]


@pytest.mark.parametrize(
    ("folder", "is_units_file", "has_systemd", "is_refused"),
    [
        ("home", True, True, True),
        ("volume", True, True, False),
        ("home", False, True, False),
        ("home", True, False, False),
    ],
)
async def test_the_check_refuses_a_hidden_path_only_for_the_unit(
    run, file, monkeypatch, folder, is_units_file, has_systemd, is_refused
):
    monkeypatch.setattr(systemd_unit, "SYSTEMD_MARK", file.parent if has_systemd else file.parent / "none")
    if is_units_file:
        monkeypatch.setattr(systemd_unit, "UNIT_FILE", file)
    kafka = DescribedKafka().with_followers()
    file.write_text(toml_text(kafka.file | {"metadata.log.dir": str(file.parent / folder / "q")}, []))
    async with kafka.serving():
        code, document = await json_beside(run, "quorum", "check-controller", file)

    codes = [finding["code"] for finding in document["findings"]]
    assert (code, "hidden-path" in codes) == ((10, True) if is_refused else (0, False))
