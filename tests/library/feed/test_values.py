"""The values of a view, as a program passes them on."""

import json
import pickle

from quorate.library.feed.views import view_of
from quorate.metadata.image.redaction import image_without_secrets
from tests.completeness.sample_log import ADDITIONS, steps


def test_configs_quotas_and_listeners_work_with_json_and_pickle():
    view = view_of("cluster", image_without_secrets(steps()[len(ADDITIONS) - 1].after, lambda *_: None))
    listeners = [broker.listeners for broker in view.brokers.values()]

    for mappings in [*view.configs.values()], [*view.quotas.values()], listeners:
        assert any(mappings)
        assert json.loads(json.dumps(mappings)) == [dict(mapping) for mapping in mappings]
        assert pickle.loads(pickle.dumps(mappings)) == mappings
