from tests.rigs.unexpected_errors import unexpected_errors  # noqa: F401 - a fixture
