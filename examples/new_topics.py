"""Reports each new topic that has no `min.insync.replicas` of its own, also if it was created while this was stopped.

    python new_topics.py localhost:9093 state.json

The file holds the feed's position and the ids of the known topics. The ids tell which topics are new if the cluster
no longer has the changes since that position.
"""

import json
import pathlib
import sys
from collections.abc import Callable

import quorate


def watch(
    bootstrap: str, state_file: pathlib.Path, react: Callable[[quorate.Topic, quorate.View], None]
) -> None:
    """Calls `react` for each new topic. After a crash it may repeat the topics of the last update."""
    state = json.loads(state_file.read_text() if state_file.exists() else "{}")
    known: set[str] = set(state.get("known", []))
    with quorate.Feed(bootstrap, position=state.get("position")) as feed:
        for update in feed:
            for topic in update.topics.created.values():
                if topic.id not in known:
                    react(topic, update.view)
            if update.topics or update.reason != "change":
                known = {topic.id for topic in update.view.topics.values()}
                save(state_file, {"position": update.position, "known": sorted(known)})


def save(file: pathlib.Path, state: dict[str, object]) -> None:
    """Replaces the file in one step, so that a killed process leaves the old state or the new one."""
    draft = file.with_suffix(".new")
    draft.write_text(json.dumps(state))
    draft.replace(file)


def report(topic: quorate.Topic, view: quorate.View) -> None:
    if "min.insync.replicas" not in view.configs.get(("TOPIC", topic.name), {}):
        sys.stdout.write(f"{topic.name} has no min.insync.replicas\n")
        sys.stdout.flush()


if __name__ == "__main__":
    watch(sys.argv[1], pathlib.Path(sys.argv[2]), report)
