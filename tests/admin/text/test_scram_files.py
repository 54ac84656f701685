"""The two readings of a file of SCRAM credentials."""

import pytest

from quorate.admin.errors import WrongUsage
from quorate.admin.text.scram_files import FileFormat, read_credentials


@pytest.fixture
def read(tmp_path):
    def password_and_warnings(written, file_format=None):
        path, warnings = tmp_path / "alice.properties", []
        path.write_bytes(f"# grün \\\r\nSCRAM-SHA-256=password={written}\r\n".encode())
        (credential,) = read_credentials(path, file_format, warnings.extend)
        assert "hunter" not in str(warnings)
        return credential.password, len(warnings)

    return password_and_warnings


@pytest.mark.parametrize(
    ("written", "in_java"),
    [
        (r"hunter\\2", r"hunter\2"),
        (r"hunter\u00fc", "hunterü"),
        ("hunterü", "hunterÃ¼"),
        ("hunter\\", "hunter"),
        ("hunter #2 ", "hunter #2 "),
    ],
)
def test_a_password_is_literal_and_gets_a_warning_if_java_reads_another(read, written, in_java):
    assert read(written) == (written, written != in_java)
    assert read(written, FileFormat.LITERAL) == (written, 0)
    assert read(written, FileFormat.JAVA) == (in_java, 0)


def test_a_password_that_java_rejects_stays_valid(read):
    assert read(r"hunter\user") == (r"hunter\user", 1)


def test_a_continued_line_needs_the_java_format(read):
    with pytest.raises(WrongUsage) as refused:
        read("a\\\n  hunter")

    assert "--file-format java" in refused.value.text()
    assert "hunter" not in refused.value.text()
    assert read("a\\\n  hunter", FileFormat.JAVA) == ("ahunter", 0)


@pytest.mark.parametrize("file_format", [None, FileFormat.JAVA])
def test_an_empty_file_does_not_count_as_omitted(tmp_path, file_format):
    (tmp_path / "empty").touch()

    with pytest.raises(WrongUsage):
        read_credentials(tmp_path / "empty", file_format, list)
