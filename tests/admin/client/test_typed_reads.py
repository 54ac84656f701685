"""Requests declare their responses correctly, and only their owners build them."""

import re

import pytest

from quorate.metadata.protocol.table import APIS
from tests import ROOT


def test_a_request_declares_the_response_of_its_own_api():
    typed = [api for api in APIS.values() if hasattr(api.request, "response_type")]
    assert typed
    assert [api.request.response_type(None) for api in typed] == [api.response for api in typed]


@pytest.mark.parametrize(("api", "owner"), [("DescribeConfigs", "configs.py"), ("Metadata", "partitions.py")])
def test_one_module_builds_each_request(api, owner):
    admin = ROOT / "quorate" / "admin"
    builders = [path for path in admin.rglob("*.py") if re.search(rf"\b{api}Request\(", path.read_text())]
    assert builders == [admin / "client" / owner]
