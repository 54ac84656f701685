"""docs/apis.md says what the request table and the servers say, and why an API is missing."""

from quorate.metadata.protocol.api_names import API_NAMES, OWN_NAMES
from quorate.metadata.protocol.table import APIS, Access
from tests.metadata.protocol.offered import is_offered
from tools.pages.apis import OWN, PER_RESOURCE, why_missing


def test_every_unsupported_api_has_a_reason() -> None:
    offered = {api.name for api in APIS.values() if is_offered(api)}

    explained = {name for key, name in API_NAMES.items() if why_missing(key, name) is not None}
    assert set(API_NAMES.values()) - offered <= explained
    assert set(OWN_NAMES.values()) == OWN.keys()


def test_every_api_with_per_resource_acls_has_a_description() -> None:
    per_resource = {api.name for api in APIS.values() if api.access is Access.PER_RESOURCE}

    assert per_resource == PER_RESOURCE.keys()


def test_api_page_names_acls_that_differ_at_controllers() -> None:
    differing = [api.name for api in APIS.values() if api.access_at_controllers is not api.access]

    assert all("at controllers" in PER_RESOURCE[name] for name in differing)
