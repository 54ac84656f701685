"""Valid local paths, and values that would become a directory with an unintended name."""

import pathlib

import pytest

from quorate.network.security.file_names import parse_path


@pytest.mark.parametrize(
    "text", ["/var/lib/quorate", "data/one", "./~", "/mnt/Disk #1/a, b", "/c$/x", "/a%20b", "/x:y", "C"]
)
def test_parse_path_accepts_ordinary_paths(text: str) -> None:
    assert parse_path(text) == pathlib.Path(text)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "empty"),
        ("~/kafka", "~ is not expanded"),
        ("~kafka/data", "~ is not expanded"),
        ("$HOME/kafka", "variables are not expanded"),
        ("/data/${NODE}", "variables are not expanded"),
        ("/data/{{ node }}", "variables are not expanded"),
        ("%APPDATA%/kafka", "variables are not expanded"),
        ("file:///data", "a URL"),
        ("file:/data", "a URL"),
        ("C:/kafka", "a Windows path"),
        ("C:datakafka", "a Windows path"),
        (r"\\server\kafka", "a Windows path"),
        ("/data/one,/data/two", "a list"),
        ("/data/one, ./two", "a list"),
        ("/data\temp", "a control character"),
    ],
)
def test_parse_path_rejects_urls_variables_and_windows_paths(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_path(text)
