"""`--write-from` carries a JMX exporter over, or says that monitoring ends."""

import zipfile

import pytest

from quorate.cli.entry import main
from quorate.controller.config import ControllerConfig
from quorate.procedures.mixed_quorum.file_check import Verdict, load_file

KAFKA = """
process.roles=controller
node.id=3
listeners=CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:9093
"""
AGENT = "-javaagent:/opt/jmx_prometheus_javaagent-1.0.1.jar"
FLAG = f"{AGENT}=7071:rules.yml"
NEW_NODE = ("--node-id=4", "--address=127.0.0.1:9094")
ENDS = "monitoring ends"


@pytest.fixture
def write(tmp_path, monkeypatch, capsys):
    """Returns the listener and the rule file that were written, and the warnings."""
    monkeypatch.chdir(tmp_path)

    def run(flags=FLAG, options=(), rules="rules: []", more="", variable="KAFKA_OPTS"):
        monkeypatch.setenv(variable, flags)
        (tmp_path / "rules.yml").write_text(rules)
        (tmp_path / "kafka.properties").write_text(f"{KAFKA}log.dirs={tmp_path}/data\n{more}")
        source = ("--write-from", "kafka.properties", "--write-only")
        assert main(["quorum", "check-controller", "new.properties", *source, *options]) == 0
        config, _ = ControllerConfig.load(tmp_path / "new.properties", {})
        listener = config.metrics_listener and str(config.metrics_listener)
        return listener, config.static.get("quorate.metrics.jmx.exporter.config"), capsys.readouterr().err

    return run


@pytest.mark.parametrize(
    ("variable", "flags", "expected"),
    [
        ("KAFKA_OPTS", f"-javaagent:/jolokia.jar=port=8778,host=::1 {FLAG} -Xmx1g", "0.0.0.0:7071"),
        ("KAFKA_OPTS", f'"-Xmx1g {FLAG} -Da=b"', "0.0.0.0:7071"),
        ("KAFKA_OPTS", f'"{FLAG}\n  -Da=b"', "0.0.0.0:7071"),
        ("KAFKA_OPTS", f'"{FLAG} "', "0.0.0.0:7071"),
        ("KAFKA_OPTS", f"-javaagent:/profiler.jar=collector:9000:kafka {FLAG}", "0.0.0.0:7071"),
        ("EXTRA_ARGS", "-javaagent:/agent.jar=localhost:1234:'rules.yml'", "localhost:1234"),
        ("KAFKA_OPTS", "-javaagent:/isolator.jar=/a-1.6.0.jar=7071:rules.yml", "0.0.0.0:7071"),
        ("KAFKA_OPTS", "-javaagent:/isolator.jar=/a.jar=host:7071:rules.yml,/b.jar=7072:b.yml", "host:7071"),
        ("KAFKA_JMX_OPTS", f"{AGENT}=[::1]:7071:rules.yml", "[::1]:7071"),
    ],
)
def test_a_replacement_gets_the_port_and_the_absolute_rule_file(write, tmp_path, variable, flags, expected):
    listener, rules, warnings = write(flags, variable=variable)
    assert (listener, rules) == (expected, str(tmp_path / "rules.yml"))
    assert ENDS not in warnings


@pytest.mark.parametrize(
    ("case", "has_rules", "reason"),
    [
        ({"flags": "-Xmx1g"}, False, "names no JMX exporter"),
        ({"flags": f"{AGENT}=7071:missing.yml"}, False, "cannot be read"),
        ({"flags": f"{AGENT}=rules.yml"}, True, "no valid port"),
        ({"flags": f"{AGENT}=99999:rules.yml"}, True, "no valid port"),
        ({"flags": f"{AGENT}=old:7071:rules.yml", "options": NEW_NODE[1:]}, True, "another host"),
        ({"options": NEW_NODE}, True, "keeps the JMX exporter's port"),
        ({"options": NEW_NODE, "more": "process.roles=broker,controller"}, True, "keeps the JMX"),
        ({"rules": "httpServer: {ssl: {}}"}, True, "TLS or passwords"),
        ({"rules": "httpServer: {authentication: {basic: {}}}"}, True, "TLS or passwords"),
    ],
)
def test_without_a_listener_it_warns_that_monitoring_ends(write, case, has_rules, reason):
    listener, rules, warnings = write(**case)
    assert (listener, bool(rules)) == (None, has_rules)
    assert ENDS in warnings
    assert reason in warnings
    assert ("listener and quorate.metrics.jmx.exporter.config" in warnings) != has_rules


@pytest.mark.parametrize(
    ("jar", "manifest", "is_old"),
    [
        ("jmx_prometheus_javaagent-0.20.0.jar", None, True),
        ("jmx_prometheus_javaagent-1.0.1.jar", None, False),
        ("renamed.jar", "0.20.0", True),
        ("renamed.jar", "1.6.0", False),
        ("missing.jar", None, False),
    ],
)
def test_it_warns_of_the_metric_names_of_an_exporter_before_1_0(write, tmp_path, jar, manifest, is_old):
    if manifest:
        with zipfile.ZipFile(tmp_path / jar, "w") as archive:
            archive.writestr("META-INF/MANIFEST.MF", f"Implementation-Version: {manifest}\r\n")
    _, _, warnings = write(f"-javaagent:{jar}=7071:rules.yml")
    assert ("metric names will change" in warnings) == is_old


def test_a_configured_listener_stays(write):
    listener, _, warnings = write(more="quorate.metrics.listener=127.0.0.1:9464")
    assert listener == "127.0.0.1:9464"
    assert "stays 127.0.0.1:9464" in warnings


def test_the_listener_of_the_environment_stays(write, monkeypatch):
    monkeypatch.setenv("QUORATE_METRICS_LISTENER", "0.0.0.0:9464")
    listener, _, warnings = write(rules="httpServer: {metrics: {path: /jmx}}")
    assert listener is None
    assert ENDS not in warnings
    assert "instead of '/jmx'" in warnings


def test_the_check_warns_of_a_bad_rule_and_refuses_an_unreadable_file(write, tmp_path):
    write(rules="rules:\n- pattern: a\n- pattern: (")
    (warning,) = load_file(tmp_path / "new.properties").warnings
    assert "rules.yml:3: this rule is skipped" in warning

    (tmp_path / "rules.yml").unlink()
    verdict = load_file(tmp_path / "new.properties")
    assert isinstance(verdict, Verdict)
    assert "quorate.metrics.jmx.exporter.config" in verdict.findings[0].what
