import pytest

from quorate.metadata.records.features import ELR_VERSION, format_records
from tests.procedures.recovery.site import Site


@pytest.fixture
def site(tmp_path, capsys):
    return Site(tmp_path, capsys)


@pytest.fixture(params=[0, 1], ids=["without ELR", "with ELR"])
def either_site(site, request):
    site.cluster.replay(format_records(25, {ELR_VERSION: request.param}))
    return site
