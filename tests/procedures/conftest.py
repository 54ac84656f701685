from tests.rigs.command_fixtures import ask, bootstrap, cluster, run, settled, topic  # noqa: F401 - fixtures
