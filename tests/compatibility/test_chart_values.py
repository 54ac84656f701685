"""The Helm chart accepts the values of earlier releases, and keeps their defaults."""

import pytest
import yaml

from tests import ROOT
from tests.compatibility.printed import without_new_members
from tests.compatibility.releases import since
from tests.e2e.conftest import needs
from tools.manifests import CHART, render


@pytest.fixture(params=since("0.6.0"))
def released(request):
    return yaml.safe_load((ROOT / f"tests/artefacts/quorate/values-{request.param}.yaml").read_text())


def test_released_values_keep_their_defaults(released):
    assert without_new_members(yaml.safe_load((CHART / "values.yaml").read_text()), released) == released


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["controllers", "ensemble"])
def test_released_values_render_the_default_objects(released, kind):
    needs("helm")

    assert render("main", released | {"kind": kind}) == render("main", {"kind": kind})
