"""Reading audit logs."""

import pytest

from quorate.history.authors import Authors
from quorate.metadata.command_errors import Refused

LINE = b'{"time": "2026-01-01T00:00:00Z", "dropped": 1}\n'


def test_reading_stops_after_much_damage(tmp_path):
    path, warnings = tmp_path / "audit.log", []
    path.write_bytes(LINE + b"x\n\n" * 3)
    Authors([path], warnings.extend)
    assert warnings == [f"Left out 3 damaged lines of {path}."]

    path.write_bytes(LINE + (b"x" * 2**20 + b"\n") * 33)
    with pytest.raises(Refused, match="not an audit log"):
        Authors([path], warnings.extend)
