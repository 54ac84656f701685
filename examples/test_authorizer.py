"""A cluster with the authorizer of team_authorizer.py."""

import pathlib
from contextlib import closing

import pytest
from kafka.admin import KafkaAdminClient
from kafka.errors import RequestTimedOutError, TopicAuthorizationFailedError

from quorate.testing import cluster

SMALL = {"num_partitions": 1, "replication_factor": 1}


def test_a_user_creates_only_the_topics_of_its_team(tmp_path: pathlib.Path) -> None:
    teams = tmp_path / "teams.json"
    teams.write_text('{"User:app": ["shop"]}')
    config = {
        "authorizer.class.name": "team_authorizer:TeamAuthorizer",
        "authorizer.teams.file": str(teams),
        "quorate.authorizer.timeout.ms": "60000",
    }
    with (
        cluster(
            secure=True, controllers=1, brokers=1, controller_config=config, broker_config=config
        ) as nodes,
        closing(KafkaAdminClient(**nodes.client_options("app"))) as app,
    ):
        app.create_topics({"shop.orders": SMALL})
        with pytest.raises(TopicAuthorizationFailedError):
            app.create_topics({"bank.accounts": SMALL})
        assert app.list_topics() == ["shop.orders"]

        teams.unlink()

        with pytest.raises(RequestTimedOutError):
            app.delete_topics(["shop.orders"])
