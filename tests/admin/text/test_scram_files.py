"""The two readings of a file of SCRAM credentials."""

import pytest

from quorate.admin.text.scram_files import FileFormat, read_credentials
from quorate.metadata.command_errors import WrongUsage


@pytest.fixture
def read(tmp_path):
    def password(written, file_format=None):
        path = tmp_path / "alice.properties"
        path.write_bytes(f"# grün \\\r\nSCRAM-SHA-256=password={written}\r\n".encode())
        (credential,) = read_credentials(path, file_format)
        return credential.password

    return password


@pytest.mark.parametrize(
    ("written", "in_java"),
    [
        (r"hunter\\2", r"hunter\2"),
        (r"hunter\u00fc", "hunterü"),
        ("hunterü", "hunterÃ¼"),
        ("hunter\\", "hunter"),
    ],
)
def test_a_file_with_two_readings_needs_a_format(read, written, in_java):
    with pytest.raises(WrongUsage) as refused:
        read(written)

    assert "--file-format" in refused.value.text()
    assert "hunter" not in refused.value.text()
    assert read(written, FileFormat.LITERAL) == written
    assert read(written, FileFormat.JAVA) == in_java


@pytest.mark.parametrize("bom", ["", "\ufeff"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_a_file_with_one_reading_needs_no_format(tmp_path, bom, newline):
    (tmp_path / "file").write_bytes(f"{bom}SCRAM-SHA-256=password=hunter #2 {newline}".encode())

    assert [text.password for text in read_credentials(tmp_path / "file", None)] == ["hunter #2 "]


def test_a_password_that_java_rejects_needs_the_literal_format(read):
    with pytest.raises(WrongUsage):
        read(r"hunter\user")

    assert read(r"hunter\user", FileFormat.LITERAL) == r"hunter\user"


def test_a_continued_line_needs_the_java_format(read):
    with pytest.raises(WrongUsage) as refused:
        read("a\\\n  hunter")

    assert "--file-format java" in refused.value.text()
    assert "hunter" not in refused.value.text()
    assert read("a\\\n  hunter", FileFormat.JAVA) == "ahunter"


@pytest.mark.parametrize("file_format", [None, FileFormat.JAVA])
def test_an_empty_file_does_not_count_as_omitted(tmp_path, file_format):
    (tmp_path / "empty").touch()

    with pytest.raises(WrongUsage):
        read_credentials(tmp_path / "empty", file_format)
