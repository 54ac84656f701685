from tests.rigs.command_fixtures import run  # noqa: F401 - a fixture
