"""`cluster(kafka=RELEASE)` on a machine that lacks the release. Scripts stand in for Java and Maven."""

import pytest

from quorate.testing import ClusterError, cluster


def test_a_download_is_announced_because_it_can_take_minutes(tmp_path, monkeypatch, capsys):
    for name in ("java", "mvn"):
        (tmp_path / name).write_text("#!/bin/sh\nexit 1\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("JAVA_HOME", raising=False)
    with pytest.raises(ClusterError, match="Maven"), cluster(kafka="4.3.1"):
        pass
    assert capsys.readouterr().err.startswith("Maven downloads Apache Kafka 4.3.1.")
