"""The source of earlier releases, taken from the repository's history."""

import pytest

from tests.compatibility.releases import check_out
from tests.e2e.conftest import needs


@pytest.fixture(scope="module", params=["2c718cc", "7ec3180"])
def release(tmp_path_factory, request):
    """A directory for PYTHONPATH with the released source."""
    needs("git")
    return check_out(request.param, tmp_path_factory.mktemp("release"))
