"""Reading settings files: the values of a valid file, or a problem with its line number."""

import pathlib
import tomllib
import tracemalloc
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.server.config import files as config_files
from quorate.server.config.settings import InvalidSettings, RawSettings


def texts_of(raw: RawSettings) -> dict[str, str]:
    return {key: text.value for key, text in raw.texts.items()}


def read(directory: pathlib.Path, name: str, content: str | bytes) -> dict[str, str]:
    path = directory / name
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return texts_of(config_files.read(path))


def refusal(directory: pathlib.Path, name: str, content: str | bytes) -> str:
    with pytest.raises(InvalidSettings) as error:
        read(directory, name, content)
    return str(error.value).replace(f"{directory}/", "")


# --- as editors save them

PROPERTIES = "# a comment\nnode.id=1\nlog.dirs=/data/é\n"
TOML = '# a comment\nnode.id = 1\nlog.dirs = "/data/é"\n'
CLEAN = {"node.id": "1", "log.dirs": "/data/é"}


@pytest.mark.parametrize(
    ("name", "content"), [("a.properties", PROPERTIES), ("a.toml", TOML), ("a.TOML", TOML)]
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_byte_order_mark_and_line_ends_change_nothing(
    tmp_path: pathlib.Path, name: str, content: str, encoding: str, end: str
) -> None:
    assert read(tmp_path, name, content.replace("\n", end).encode(encoding)) == CLEAN


@pytest.mark.parametrize("name", ["server.conf", "kraft.cfg", "server.properties.bak", "config"])
def test_a_file_not_named_toml_is_read_as_properties(tmp_path: pathlib.Path, name: str) -> None:
    assert read(tmp_path, name, PROPERTIES) == CLEAN


def test_invalid_bytes_are_errors_only_outside_comments(tmp_path: pathlib.Path) -> None:
    comment, value = "# für\nnode.id = 1\n", "# x\nnode.id = 1\nbroker.rack = 'Zürich'\n"

    for name in ("a.properties", "a.toml"):
        assert read(tmp_path, name, comment.encode("latin-1")) == {"node.id": "1"}
        assert f"{name}:3: broker.rack\n    It contains a byte that is not valid UTF-8" in refusal(
            tmp_path, name, value.encode("latin-1")
        )


@pytest.mark.parametrize(
    "content",
    [PROPERTIES.encode("utf-16-le"), PROPERTIES.encode("utf-16-be"), PROPERTIES.encode("utf-16")[:-1]],
)
def test_utf_16_that_cannot_be_read_is_rejected_by_name(tmp_path: pathlib.Path, content: bytes) -> None:
    assert "UTF-16 that is damaged or has no byte order mark" in refusal(tmp_path, "a.properties", content)


def test_read_text_rejects_invalid_bytes(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "a.txt"
    path.write_bytes("one\nzwei: für\n".encode("utf-8-sig"))
    assert config_files.read_text(path) == "one\nzwei: für\n"
    path.write_bytes("one\nzwei: für\n".encode("latin-1"))
    with pytest.raises(InvalidSettings, match=r"a\.txt:2: "):
        config_files.read_text(path)


# --- as people write them


@pytest.mark.parametrize(
    ("written", "value", "bare"),
    [
        ("/x # comment", "/x # comment", "/x"),
        ("/x\t#comment", "/x\t#comment", "/x"),
        ("# comment", "# comment", ""),
        ("/x#1", "/x#1", None),
        ("/x \\#1", "/x #1", None),
        ('"/x"', '"/x"', "/x"),
        ("'/x' # comment", "'/x' # comment", "/x"),
        ("“/x”", "“/x”", "/x"),
        ('["[::1]:1", "b:2"]', '["[::1]:1", "b:2"]', "[::1]:1, b:2"),
        ('"a","b"', '"a","b"', "a,b"),
        ("[::1]", "[::1]", None),
        ("it's", "it's", None),
        ('\\"/x\\"', '"/x"', None),
        ("/x ", "/x ", None),
        ("/x\\u00a0", "/x\u00a0", None),
        ("/x\u00a0", "/x\u00a0", "/x"),
        ("a,\\\n# b,\\\n   c", "a,# b,c", "a,c"),
        ("a, \\\n   b # c", "a, b # c", "a, b"),
    ],
)
def test_trailing_comments_and_quotation_marks_stay_in_the_value_and_are_flagged(
    tmp_path: pathlib.Path, written: str, value: str, bare: str | None
) -> None:
    path = tmp_path / "a.properties"
    path.write_text(f"key={written}\n")
    text = config_files.read(path).texts["key"]

    assert (text.value, text.bare) == (value, bare)


def test_a_backslash_followed_by_a_space_is_reported(tmp_path: pathlib.Path) -> None:
    assert (
        "a.properties:2: servers\n    A backslash continues a value only if its line ends with it"
        in refusal(tmp_path, "a.properties", "a=1\nservers=one:1,\\ \n  two:2\n")
    )


def test_invisible_characters_are_reported(tmp_path: pathlib.Path) -> None:
    assert "a.properties:2: node.id\u00a0\n    The key contains an invisible character" in refusal(
        tmp_path, "a.properties", "a=1\nnode.id\u00a0= 1"
    )
    message = refusal(tmp_path, "a.toml", "a = 1\nnode.id\u00a0= 1")
    assert "(at line 2, column 8)" in message
    assert "invisible characters" in message


def test_each_key_has_its_line_number(tmp_path: pathlib.Path) -> None:
    properties, toml = tmp_path / "a.properties", tmp_path / "a.toml"
    properties.write_text("\n# x\na=1,\\\n  2\n\nb=2\nc=3")
    toml.write_text('a = [\n  "[x]",\n]\n\n[b]\nc = """\n[d]\n"""\n# x\n"d" = 1 # y\n')

    for path, lines in ((properties, {"a": 3, "b": 6, "c": 7}), (toml, {"a": 1, "b.c": 6, "b.d": 10})):
        origins = {key: text.origin for key, text in config_files.read(path).texts.items()}
        assert origins == {key: f"{path}:{line}" for key, line in lines.items()}


# --- TOML


def test_toml_tables_are_joined_by_dots(tmp_path: pathlib.Path) -> None:
    content = """
        node.id = 1
        log.retention.ms = -1
        ratio = 0.5
        "max.connections" = 5
        "max.connections.per.ip" = 6
        listeners = ["A://:1", "B://:2"]
        empty = []
        [controller.quorum]
        auto.join.enable = true
        voters = ""
    """

    assert read(tmp_path, "a.toml", content) == {
        "node.id": "1",
        "log.retention.ms": "-1",
        "ratio": "0.5",
        "max.connections": "5",
        "max.connections.per.ip": "6",
        "listeners": "A://:1,B://:2",
        "empty": "",
        "controller.quorum.auto.join.enable": "true",
        "controller.quorum.voters": "",
    }


names = st.from_regex(r"[a-z]{1,4}", fullmatch=True)
values = st.one_of(
    st.integers(-(2**63), 2**63 - 1), st.booleans(), st.from_regex(r"[a-z:/ ]{0,8}", fullmatch=True)
)


@given(st.dictionaries(names, st.one_of(values, st.dictionaries(names, values, max_size=3)), max_size=4))
def test_a_toml_key_is_the_dotted_path_of_its_tables(
    tmp_path_factory: pytest.TempPathFactory, tables: dict[str, Any]
) -> None:
    def written(value: object) -> str:
        return f'"{value}"' if isinstance(value, str) else str(value).lower()

    lines, expected = [], {}
    for name, value in tables.items():
        for key, leaf in value.items() if isinstance(value, dict) else [(None, value)]:
            full = name if key is None else f"{name}.{key}"
            lines.append(f"{full} = {written(leaf)}")
            expected[full] = leaf if isinstance(leaf, str) else str(leaf).lower()

    assert read(tmp_path_factory.mktemp("toml"), "a.toml", "\n".join(lines)) == expected


# --- properties


def test_properties_are_read_as_java_reads_them(tmp_path: pathlib.Path) -> None:
    content = "\n".join([
        "# comment",
        "  ! another",
        "",
        "a=1",
        "b : 2",
        "c\t3",
        "d",
        "e = x = y ",
        "f = one,\\",
        "    two,\\",
        "three",
        "g\\:h\\ i = tab\\tend",
        "j = \\u00e4\\\\",
        "#k = 1 \\",
        "l = 2",
        "  m=3",
        "n = last\\",
    ])  # fmt: skip

    assert read(tmp_path, "a.properties", content) == {
        "a": "1",
        "b": "2",
        "c": "3",
        "d": "",
        "e": "x = y ",
        "f": "one,two,three",
        "g:h i": "tab\tend",
        "j": "ä\\",
        "l": "2",
        "m": "3",
        "n": "last",
    }


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_properties_accept_every_kind_of_line_ending(tmp_path: pathlib.Path, end: str) -> None:
    assert read(tmp_path, "a.properties", f"#x{end}a=1{end}{end}b=2,\\{end}  3") == {"a": "1", "b": "2,3"}


def test_a_repeated_key_uses_the_last_value_and_gets_a_warning(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "a.properties"
    path.write_text("secret=one\nsecret=two\n")
    raw = config_files.read(path)

    assert texts_of(raw) == {"secret": "two"}
    assert [warning.key for warning in raw.warnings] == ["secret"]
    assert "two" not in str(raw.warnings[0])


def escaped(text: str, *, is_key: bool) -> str:
    """As java.util.Properties.store writes it."""
    out = []
    for index, letter in enumerate(text):
        if letter == " " and (is_key or index == 0):
            out.append("\\ ")
        elif letter in "\t\n\r\f":
            out.append({"\t": "\\t", "\n": "\\n", "\r": "\\r", "\f": "\\f"}[letter])
        elif letter in "=:#!\\":
            out.append("\\" + letter)
        elif not " " <= letter <= "~":
            out.append(f"\\u{ord(letter):04x}")
        else:
            out.append(letter)
    return "".join(out)


bmp = st.characters(max_codepoint=0xFFFF, exclude_categories=["Cs"])


@given(st.dictionaries(st.text(bmp, min_size=1, max_size=8), st.text(bmp, max_size=12), max_size=5))
def test_properties_stored_by_java_are_read_back(
    tmp_path_factory: pytest.TempPathFactory, properties: dict[str, str]
) -> None:
    lines = [
        f"{escaped(key, is_key=True)}={escaped(value, is_key=False)}" for key, value in properties.items()
    ]

    assert read(tmp_path_factory.mktemp("properties"), "a.properties", "\n".join(lines)) == properties


@given(st.text(max_size=60), st.sampled_from(["a.toml", "a.properties"]))
def test_arbitrary_text_is_parsed_or_reported_as_invalid_settings(
    tmp_path_factory: pytest.TempPathFactory, content: str, name: str
) -> None:
    path = tmp_path_factory.mktemp("any") / name
    path.write_bytes(content.encode("utf-8", "replace"))
    try:
        config_files.read(path)
    except InvalidSettings as error:
        assert error.problems  # noqa: PT017


def test_a_missing_file_is_reported(tmp_path: pathlib.Path) -> None:
    with pytest.raises(InvalidSettings, match="It cannot be read: No such file or directory"):
        config_files.read(tmp_path / "none.toml")


@pytest.mark.parametrize(
    ("name", "text", "why"),
    [
        ("a.properties", "a" * (config_files.MAX_FILE_BYTES + 1), "larger than"),
        ("a.properties", "\r" * 100_001, "more than 100,000 lines"),
        ("a.properties", "".join(f"k{n}=1\n" for n in range(1001)), "more than 1,000 keys"),
        ("a.toml", "#" * 500_001, "more than 500,000 characters"),
        ("a.toml", "a." * 32 + "a = 1", "more than 32 parts"),
        ("a.toml", "a = {" + '\'=\' . "\\"".' * 16 + "a = 1}", "more than 32 parts"),
        ("a.toml", f"[{'a' * 1000}]\nb = 1", "more than 1,000 characters"),
    ],
    ids=lambda text: text[:20],
)
def test_a_file_beyond_a_limit_is_refused(tmp_path: pathlib.Path, name: str, text: str, why: str) -> None:
    (tmp_path / name).write_text(text)
    with pytest.raises(InvalidSettings, match=why):
        config_files.read(tmp_path / name)


def test_a_file_of_secrets_may_have_more_keys(tmp_path: pathlib.Path) -> None:
    (tmp_path / "secrets").write_text("".join(f"k{n}={n}\n" for n in range(1500)))
    assert config_files.read_secrets(tmp_path / "secrets")["k1499"].value == "1499"


def test_a_long_line_takes_memory_in_proportion() -> None:
    text = "a" * 200_000
    tracemalloc.start()
    try:
        assert config_files.parse_properties(f"{text}={text}", "f").texts[text].value == text
        assert tracemalloc.get_traced_memory()[1] < 20 * len(text)
    finally:
        tracemalloc.stop()


def test_a_long_toml_list_is_not_parsed_once_for_each_line(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    parsed, loads = [], tomllib.loads
    monkeypatch.setattr(tomllib, "loads", lambda text: parsed.append(len(text)) or loads(text))
    member = "[::1]:9093" * 10
    (tmp_path / "a.toml").write_text("a = [\n" + f"'{member}',\n" * 500 + "]\nb = 1\n")
    texts = config_files.read(tmp_path / "a.toml").texts
    assert (texts["a"].value, texts["b"].value) == (",".join([member] * 500), "1")
    assert sum(parsed) < 600_000
