"""Reads and writes the state file of `brokers demote`, which moves partition leadership off brokers. It has the
demoted brokers and the original replica orders for an undo, because Kafka's metadata has no field for them.
"""

import json
import pathlib
from typing import Any, Final

import attrs

from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.bounded_json import check_readable, read_json
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import USER_FILES, replace_file
from quorate.metadata.path_checks import exists, is_file
from quorate.procedures.replicas.demotion_plan import Demotions, SavedOrder

_VERSION: Final = 1


@attrs.frozen
class DemotionFile:
    """The file with all demotions of one cluster. It exists only while a broker is demoted."""

    path: pathlib.Path
    cluster_id: str | None

    def read(self) -> Demotions:
        """Returns the demotions; none if there is no file.

        Raises:
            Refused: the file is unreadable, or belongs to another cluster.
        """
        try:
            if exists(self.path) and not is_file(self.path):
                raise self._unusable("it is not a regular file")
            return self._parse(read_json(self.path))
        except FileNotFoundError:
            return Demotions()
        except KeyError as error:
            raise self._unusable(f"it lacks the member {error}") from error
        except (OSError, ValueError, TypeError) as error:
            raise self._unusable(str(error)) from error

    def check_size(self, state: Demotions) -> None:
        """Raises Refused if `read` would refuse the saved state for its size."""
        check_readable(self.path, self._encode(state), "demote fewer brokers at a time")

    def save(self, state: Demotions) -> None:
        if state.brokers:
            replace_file(USER_FILES, self.path, self._encode(state))
        else:
            self.path.unlink(missing_ok=True)

    def _encode(self, state: Demotions) -> bytes:
        partitions = [
            {
                "topic": topic,
                "partition": index,
                "topic_id": saved.topic_id,
                "original": saved.original,
                "requested": sorted(saved.requested),
            }
            for (topic, index), saved in state.saved.items()
        ]
        header = {"version": _VERSION, "cluster_id": self.cluster_id, "demoted": sorted(state.brokers)}
        return json.dumps({**header, "partitions": partitions}).encode()

    def _parse(self, document: Any) -> Demotions:
        if _typed(document, dict)["version"] != _VERSION:
            raise self._unusable(f"its version is {document['version']!r}, and only {_VERSION} is known")
        if document["cluster_id"] != self.cluster_id:
            raise self._unusable(f"it belongs to cluster {document['cluster_id']!r}, not {self.cluster_id!r}")
        return Demotions(
            brokers=frozenset(_broker_ids(document["demoted"])),
            saved=dict(map(_parse_partition, _typed(document["partitions"], list))),
        )

    def _unusable(self, why: str) -> Refused:
        return Refused(
            "This is not the state file of this cluster's demotions.",
            where=str(self.path),
            why=why,
            remedy="name another file with --state-file",
        )


def _parse_partition(entry: Any) -> tuple[TopicPartition, SavedOrder]:
    topic_partition = (_typed(entry["topic"], str), _typed(entry["partition"], int))
    return topic_partition, SavedOrder(
        topic_id=_typed(entry["topic_id"], str),
        original=_broker_ids(entry["original"]),
        requested=frozenset(map(_broker_ids, _typed(entry["requested"], list))),
    )


def _broker_ids(value: Any) -> tuple[int, ...]:
    return tuple(_typed(broker, int) for broker in _typed(value, list))


def _typed[T](value: Any, expected: type[T]) -> T:
    if isinstance(value, bool) or not isinstance(value, expected):
        raise TypeError(f"expected {expected.__name__}, and found {value!r:.60}")
    return value
