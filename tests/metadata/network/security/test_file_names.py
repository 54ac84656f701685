"""Paths that are meant for this machine, and those that would become a directory of an odd name."""

import pathlib

import pytest

from quorate.metadata.network.security.file_names import parse_path


@pytest.mark.parametrize(
    "text", ["/var/lib/quorate", "data/one", "./~", "/mnt/Disk #1/a, b", "/c$/x", "/a%20b", "/x:y", "C"]
)
def test_parse_path_accepts_ordinary_paths(text: str) -> None:
    assert parse_path(text) == pathlib.Path(text)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "empty"),
        ("~/kafka", "~ is not replaced"),
        ("~kafka/data", "~ is not replaced"),
        ("$HOME/kafka", "variables are not replaced"),
        ("/data/${NODE}", "variables are not replaced"),
        ("/data/{{ node }}", "variables are not replaced"),
        ("%APPDATA%/kafka", "variables are not replaced"),
        ("file:///data", "a URL"),
        ("file:/data", "a URL"),
        ("C:/kafka", "a path of Windows"),
        ("C:datakafka", "a path of Windows"),
        (r"\\server\kafka", "a path of Windows"),
        ("/data/one,/data/two", "a list"),
        ("/data/one, ./two", "a list"),
        ("/data\temp", "a control character"),
    ],
)
def test_parse_path_rejects_urls_variables_and_windows_paths(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_path(text)
