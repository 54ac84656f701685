"""Kafka's own format and start on the directories of a finished or interrupted swap."""

import contextlib
import pathlib
import subprocess

import pytest

from quorate.admin.text.config_text import properties_text
from quorate.raft.log.identity import read_swap_mark
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER
from tests.disks.metadata_logs.crash_states import crash_states, read_tree, restore
from tests.disks.metadata_logs.swap_rig import Host
from tests.e2e.java.artifacts import VERSIONS
from tests.rigs import jvms

pytestmark = [pytest.mark.e2e, pytest.mark.slow]
RELEASES = [pytest.param(VERSIONS[0], marks=pytest.mark.full), VERSIONS[-1]]


@contextlib.contextmanager
def kafka_on(host, version):
    """Yields a function that runs a step, and returns its output. log.dirs is a second, intact directory."""
    config = host.config.with_name("kafka.properties")
    directories = {"metadata.log.dir": str(host.kafka), "log.dirs": str(config.with_name("logs"))}
    config.write_text(properties_text(host.settings | directories))
    program = jvms.program(pathlib.Path(__file__).with_name("PausedController.java"), version, [])
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen([*program, config, host.meta.cluster_id], text=True, **pipes) as process:

        def step(name):
            print(name, file=process.stdin, flush=True)
            output = ""
            for line in process.stdout:
                output += line
                if line.startswith("result "):
                    break
            return output

        try:
            assert "result ok" in step("format")
            yield step
        finally:
            process.kill()


@pytest.mark.parametrize("version", RELEASES)
@pytest.mark.parametrize("obstacle", [".lock: Is a directory", "This directory is retired"])
def test_kafka_fails_if_it_was_paused_between_reading_its_identity_and_locking(tmp_path, version, obstacle):
    host = Host(tmp_path)
    with kafka_on(host, version) as step:
        assert "result ok" in step("read")
        host.take_over().checked()
        if "retired" in obstacle:  # as if Kafka had opened the lock file already
            (host.kafka / ".lock").rmdir()
        vote = (host.partition / "quorum-state").read_bytes()

        output = step("start")

    assert obstacle in output, output
    assert "result ok" not in output
    assert (host.partition / "quorum-state").read_bytes() == vote


@pytest.mark.parametrize("version", RELEASES)
def test_kafkas_format_revives_no_intermediate_state(tmp_path, version):
    host = Host(tmp_path)
    with kafka_on(host, version) as step:
        states, _ = crash_states(host.disk, lambda: [host.swap(TAKE_OVER), host.swap(HAND_BACK)])
        seen = []
        for state in states:
            own = {name: content for name, content in state.items() if not name.startswith("quorate")}
            if own not in seen:
                seen.append(own)
                restore(host.disk, own)
                step("format")
                assert read_tree(host.disk) == own
                assert ("result ok" in step("read")) == (read_swap_mark(host.kafka) is None)
    assert len(seen) > 40
