import pytest

from tests.admin.recovery.site import Site


@pytest.fixture
def site(tmp_path, capsys):
    return Site(tmp_path, capsys)
