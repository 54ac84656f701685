"""`log diff` between Quorate's form of a log and Kafka's."""

from quorate.cli.entry import main
from tests.disks.directories import Disk


def test_a_log_does_not_diverge_from_its_export(tmp_path, capsys):
    ours, kafkas = str(Disk(tmp_path / "ours").path), str(tmp_path / "kafkas")
    voter = f"1@localhost:9093:{'B' * 21}A"
    assert main(["storage", "export-kraft", ours, "--into", kafkas, "--node-id=1", "--dynamic", voter]) == 0

    assert main(["log", "diff", ours, kafkas]) == 0, capsys.readouterr().out
    assert main(["log", "diff", kafkas, ours]) == 0
