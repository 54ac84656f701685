"""The cluster id of a quorum whose controllers are configured like Kafka's image, without CLUSTER_ID."""

import attrs
import pytest

from quorate.server.config.source import ConfigSource
from tests.controller.bootstrap.controllers import Controllers, controllers

pytestmark = pytest.mark.e2e


async def test_a_new_quorum_gets_the_default_id(tmp_path, monkeypatch):
    def with_default_id(self, *args, config_of=Controllers.config):
        config = config_of(self, *args)
        return attrs.evolve(
            config, source=ConfigSource(attrs.evolve(config.source.raw, default_cluster_id="usual"))
        )

    monkeypatch.setattr(Controllers, "config", with_default_id)
    async with controllers(tmp_path, voters=(1, 2)) as cluster:
        cluster.start(1, 2)
        await cluster.logged(2, "joins the new quorum")

        assert cluster.meta(1).cluster_id == cluster.meta(2).cluster_id == "usual"
