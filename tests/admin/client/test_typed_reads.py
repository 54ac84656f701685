"""Requests declare their responses correctly, and only their owners build them."""

import re

import pytest

from quorate.metadata.protocol.table import APIS
from tests import ROOT


def test_a_request_declares_the_response_of_its_own_api():
    declared = {api.name: api.request.__annotations__.get("response_type") for api in APIS.values()}
    assert declared["Metadata"]
    assert [name for name, hint in declared.items() if hint and f"[{name}Response]" not in str(hint)] == []


@pytest.mark.parametrize(("api", "owner"), [("DescribeConfigs", "configs.py"), ("Metadata", "partitions.py")])
def test_one_module_builds_each_request(api, owner):
    admin = ROOT / "quorate" / "admin"
    builders = [path for path in admin.rglob("*.py") if re.search(rf"\b{api}Request\(", path.read_text())]
    assert builders == [admin / "client" / owner]
