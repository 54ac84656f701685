"""A directory that an error names exists when the user reads the error."""

import tempfile

import pytest

from quorate.local.scratch import scratch_directory
from quorate.metadata.command_errors import TimedOut


@pytest.mark.parametrize("is_named", [True, False])
def test_a_scratch_directory_stays_only_if_the_error_names_it(tmp_path, monkeypatch, is_named):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    with pytest.raises(ExceptionGroup), scratch_directory("quorate-") as directory:
        raise ExceptionGroup("", [TimedOut("Late.", where=f"{directory}/node.log" if is_named else None)])

    assert directory.exists() == is_named
