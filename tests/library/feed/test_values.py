"""The values of a view, as a program passes them on."""

import json
import pickle

from quorate.library.feed.views import view_of
from quorate.metadata.records import ClientQuotaRecord
from tests.completeness.sample_log import ADDITIONS
from tests.metadata.records.building import broker, config, image_of, topic


def test_configs_quotas_and_listeners_work_with_json_and_pickle():
    quotas = [record for record in ADDITIONS if isinstance(record, ClientQuotaRecord)]
    view = view_of("cluster", image_of([broker(), topic(), config("retention.ms", "1"), *quotas]))
    listeners = [registered.listeners for registered in view.brokers.values()]

    for mappings in [*view.configs.values()], [*view.quotas.values()], listeners:
        assert any(mappings)
        assert json.loads(json.dumps(mappings)) == [dict(mapping) for mapping in mappings]
        assert pickle.loads(pickle.dumps(mappings)) == mappings
