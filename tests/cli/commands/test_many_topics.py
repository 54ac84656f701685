"""Commands that describe all topics send requests whose size does not grow with the cluster."""

import pytest

from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import ITEMS_PER_READ
from quorate.cli.terminal.output import Printer
from quorate.metadata.protocol.configs import DescribeConfigsRequest
from quorate.metadata.protocol.topics import DescribeTopicPartitionsRequest


@pytest.mark.slow
@pytest.mark.parametrize("bootstrap", ["controllers"], indirect=True)
def test_all_topics_are_described_in_parts(ask, settled, monkeypatch):
    names = [f"topic-{number:04}" for number in range(ITEMS_PER_READ + 1)]
    assert ask(f"topics create --topic {','.join(names)} --config retention.ms=5 --timeout 60")[0] == 0
    settled("topics list", lambda found: len(found["topics"]) == len(names))
    of_partitions, of_configs, read = [], [], Session.read

    async def counting(session, request):
        if isinstance(request, DescribeTopicPartitionsRequest):
            of_partitions.append(len(request.topics))
        if isinstance(request, DescribeConfigsRequest):
            of_configs.append(len(request.resources))
        return await read(session, request)

    monkeypatch.setattr(Session, "read", counting)

    assert ask("topics describe --under-replicated") == (0, {"topics": []})
    assert (of_partitions, of_configs) == ([0], [])  # one page of all topics
    described = ask("topics describe")[1]["topics"]
    assert [(topic["name"], topic["configs"]) for topic in described] == [
        (name, {"retention.ms": "5"}) for name in names
    ]
    assert of_partitions == [0, 0, ITEMS_PER_READ, 1]
    assert ask("configs describe --entity-type topics")[0] == 0
    assert of_configs == [ITEMS_PER_READ, 1] * 2

    shown, show = [], Printer.show

    def noting(printer, document, *parts):
        shown.extend(config for resource in document["resources"] for config in resource["configs"])
        show(printer, document, *parts)

    monkeypatch.setattr(Printer, "show", noting)
    assert ask("configs describe --entity-type topics --all")[0] == 0
    assert len({*map(id, shown)}) == len(shown) / len(names)  # equal configs are kept once
