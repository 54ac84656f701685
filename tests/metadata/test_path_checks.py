"""A path that cannot be examined is an error, and does not count as missing."""

import errno
import os

import pytest

from quorate.metadata.path_checks import exists, is_dir, is_file


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (".", (True, True, False)),
        ("file", (True, False, True)),
        ("pipe", (True, False, False)),
        ("missing", (False, False, False)),
        ("file/below", (False, False, False)),
        ("loop", (False, False, False)),
        ("a\0b", (False, False, False)),
    ],
)
def test_each_check_tells_what_is_there(tmp_path, name, expected):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    os.mkfifo(tmp_path / "pipe")
    path = tmp_path / name

    assert (exists(path), is_dir(path), is_file(path)) == expected


@pytest.mark.parametrize("check", [exists, is_dir, is_file])
@pytest.mark.parametrize("code", [errno.EACCES, errno.EIO])
def test_a_denied_access_or_a_failing_disk_raises(tmp_path, monkeypatch, check, code):
    def fail(*_, **__):
        raise OSError(code, os.strerror(code))

    with monkeypatch.context() as patch, pytest.raises(OSError, match=os.strerror(code)):  # noqa: PT012
        patch.setattr(os, "stat", fail)
        check(tmp_path)
