"""Has a release write its directories, and records its command lines with their JSON."""

import contextlib
import json
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from typing import Any, Final

QUORATE: Final = (sys.executable, "-P", "-m", "quorate")
SETTINGS: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "metadata.log.max.record.bytes.between.snapshots": "1500",
}
"""Of both nodes: ACLs need an authorizer, and both directories should have snapshots."""
_DEV: Final = "dev --dir cluster --controllers 1 --brokers 1 --release-version 3.9 -o json"
_WRITES: Final = (
    "topics create --topic orders --partitions 3 --config retention.ms=3600000",
    "topics create --topic payments --topic removed --partitions 1",
    "topics alter --topic orders --partitions 4",
    "topics delete --topic removed --yes",
    "features upgrade --metadata 31 --feature share.version=2 --feature eligible.leader.replicas.version=1",
    "features upgrade --metadata 32",
    "acls add --topic orders --allow-principal User:alice --allow-host 10.0.0.0/8 --operation Read",
    "acls add --group billing --deny-principal User:bob --deny-host 2001:db8::/32 --operation All",
    "features upgrade --metadata 33",
    "configs alter --group billing --add-config consumer.session.timeout.ms=50000",
    "configs alter --client-metrics all --add-config interval.ms=60000",
    "configs alter --topic payments --add-config cleanup.policy=[compact,delete]",
    "quotas alter --user alice --add-config producer_byte_rate=1024",
    "users create --user alice --add-config SCRAM-SHA-512=[password=secret]",
)
_READS: Final = (
    "topics list",
    "configs describe --topic orders",
    "configs describe --topic payments",
    "configs describe --group billing",
    "acls list",
    "quotas describe",
    "users describe",
)
_OFFLINE: Final = (
    "image tree -d controller-1",
    "image tree -d broker-101",
    "log dump controller-1",
    "log verify controller-1 broker-101",
    "snapshot verify backup.snapshot",
    "storage info controller-1",
)
_ZOOKEEPER: Final = ("zookeeper get /brokers/topics/orders", "zookeeper get /config/topics/orders")


def run_line(line: str) -> str:
    return subprocess.run([*QUORATE, *line.split()], stdout=subprocess.PIPE, text=True, check=True).stdout


def documents(printed: str) -> list[Any]:
    """Commands print one document, or one on each line."""
    try:
        return [json.loads(printed)]
    except json.JSONDecodeError:
        return [json.loads(line) for line in printed.splitlines()]


def record_lines(lines: tuple[str, ...], options: str = "") -> dict[str, list[Any]]:
    return {line: documents(run_line(f"{line} {options} -o json")) for line in lines}


@contextlib.contextmanager
def running(line: str) -> Iterator[Any]:
    with subprocess.Popen([*QUORATE, *line.split()], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout
        finally:
            process.terminate()


def _add_and_unregister_a_controller(ready: dict[str, Any]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    text = pathlib.Path("cluster/controller-1.toml").read_text().replace("controller-1", "controller-2")
    text = text.replace('"node.id" = "1"', '"node.id" = "2"')
    pathlib.Path("second.toml").write_text(re.sub(r"(://127.0.0.1:)\d+", rf"\g<1>{port}", text))
    bootstrap = f"--bootstrap {ready['bootstrap_controllers']} --timeout 120"
    run_line(f"storage format second.toml --cluster-id {ready['cluster_id']} --no-initial-controllers")
    with running("controller start second.toml"):
        while "2" not in run_line(f"image ls /cluster/controllers {bootstrap}"):
            time.sleep(1)
        run_line(f"quorum add-controller 2 {bootstrap}")
        run_line(f"quorum remove-controller 2 {bootstrap}")
    run_line(f"quorum unregister-controller --id 2 {bootstrap}")


def _write_quorum(into: pathlib.Path) -> dict[str, Any]:
    with running(_DEV) as output:
        output.readline()
    for config in pathlib.Path("cluster").glob("*.toml"):
        config.write_text(
            config.read_text() + "".join(f'"{key}" = "{value}"\n' for key, value in SETTINGS.items())
        )
    with running(_DEV) as output:
        ready = json.loads(output.readline())
        bootstrap = f"--bootstrap {ready['bootstrap']} --timeout 120"
        writes = record_lines(_WRITES, bootstrap)
        _add_and_unregister_a_controller(ready)
        reads = record_lines(_READS, bootstrap)
        run_line(f"snapshot save {into / 'backup.snapshot'} {bootstrap}")
    for node in ("controller-1", "broker-101"):
        shutil.move(f"cluster/{node}", into)
    with contextlib.chdir(into):
        return {"writes": writes, "reads": reads, "offline": record_lines(_OFFLINE)}


def _write_zookeeper(into: pathlib.Path) -> dict[str, Any]:
    with running("dev --dir zookeeper-mode --zookeeper --brokers 1 -o json") as output:
        ready = json.loads(output.readline())
        record_lines(_WRITES[:4], f"--bootstrap {ready['bootstrap']} --timeout 120")
        recorded = record_lines(_ZOOKEEPER, f"--zookeeper {ready['zookeeper']} --timeout 120")
    shutil.copytree("zookeeper-mode/zookeeper", into / "zookeeper-mode" / "zookeeper")
    return {"zookeeper": recorded}


def main(checkout: pathlib.Path, archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        stored = pathlib.Path(folder) / "stored"
        shutil.copytree(checkout / "configs", stored / "configs", ignore=shutil.ignore_patterns("deploy"))
        text = json.dumps(_write_quorum(stored) | _write_zookeeper(stored), indent=1)
        (stored / "command-lines.json").write_text(text.replace(f"{stored}/", ""))
        with tarfile.open(archive, "w:xz") as opened:
            for path in sorted(stored.iterdir()):
                opened.add(path, path.name)


if __name__ == "__main__":
    main(pathlib.Path.cwd(), pathlib.Path(sys.argv[1]).absolute())
