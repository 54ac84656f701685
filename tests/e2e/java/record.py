"""What Kafka's tools print on Kafka's servers: `python -m tests.e2e.java.record [VERSION ...] [--only CHAPTER ...]`.

Rewrites the golden files of these versions; the difference is what gets reviewed.
"""

import argparse
import pathlib
import tempfile
import time
from typing import Final

from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.java.chapters import CHAPTERS
from tests.e2e.java.walk import Place, golden_path, tell
from tests.e2e.kafka.kraft import Kraft, kraft_cluster

_PAUSE_S: Final = 0.3
_LAYOUT: Final = {
    "controllers": 3,
    "brokers": 3,
    "level": 21,
    "fetch_timeout_ms": 15_000,
    "jvm_options": ("-Xmx2g",),
    "broker_settings": {"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "1"},
}


def _place_of(kafka: Kraft) -> Place:
    """The tools log in, because an anonymous user gets no tokens."""
    return Place(
        brokers=kafka.bootstrap,
        controllers=kafka.bootstrap_controllers,
        addresses={node.files.address: f"{node.kind.role}-{id}" for id, node in kafka.nodes.items()},
        command_config=kafka.client_config(),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("versions", nargs="*", default=VERSIONS)
    parser.add_argument("--only", nargs="+", default=[chapter.name for chapter in CHAPTERS])
    asked = parser.parse_args()
    for version in asked.versions:
        with (
            tempfile.TemporaryDirectory() as directory,
            kraft_cluster(pathlib.Path(directory), version, logins=True, **_LAYOUT) as kafka,
        ):
            place = _place_of(kafka)
            for chapter in CHAPTERS:
                for where in chapter.where if chapter.name in asked.only else ():
                    golden = golden_path(version, where, chapter)
                    golden.parent.mkdir(parents=True, exist_ok=True)
                    golden.write_text(
                        tell(
                            kafka.jvm,
                            version,
                            chapter,
                            where,
                            place,
                            pathlib.Path(directory),
                            lambda: time.sleep(_PAUSE_S),
                        )
                    )


if __name__ == "__main__":
    main()
