"""The comparison with the documented JSON examples finds a difference in either direction."""

import pytest

from tests.cli.commands import documented_json


@pytest.mark.parametrize(
    "topics", [[{"name": "a"}], [{"name": "a", "id": 1, "extra": 2}]], ids=["not printed", "not documented"]
)
def test_check_documented_rejects_a_member_that_only_one_side_has(monkeypatch, topics):
    monkeypatch.setitem(documented_json.EXAMPLES, "example", '{"topics": [{"name": "orders", "id": 7}]}')
    documented_json.check_documented("example", {"topics": [{"name": "a", "id": 1}]})

    with pytest.raises(AssertionError):
        documented_json.check_documented("example", {"topics": topics})
