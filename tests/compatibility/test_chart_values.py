"""The Helm chart accepts the values of the previous release, and keeps their defaults."""

import pytest
import yaml

from tests.compatibility.printed import without_new_members
from tests.compatibility.releases import REMOVED
from tests.e2e.conftest import needs
from tools.manifests import CHART, render

pytestmark = pytest.mark.slow


@pytest.fixture
def released(previous):
    return yaml.safe_load((previous / "configs/deploy/chart/values.yaml").read_text())


def test_released_values_keep_their_defaults(released):
    kept = {name: value for name, value in released.items() if name not in REMOVED["chart_values"]}

    assert without_new_members(yaml.safe_load((CHART / "values.yaml").read_text()), released) == kept


@pytest.mark.parametrize("kind", ["controllers", "ensemble"])
def test_released_values_render_the_default_objects(released, kind):
    needs("helm")

    assert render("main", released | {"kind": kind}) == render("main", {"kind": kind})
