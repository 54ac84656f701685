"""Rule files and their series. tests/e2e/mixed/test_jmx_exporter.py compares with the real exporter."""

import json

import pytest
from structlog.testing import capture_logs

from quorate.controller.jmx import exporter
from quorate.controller.jmx.exporter import Exporter
from quorate.controller.jmx.patterns import ObjectName, compile_pattern
from quorate.controller.jmx.rule_file import read_rule_file
from quorate.server.config.settings import InvalidSettings
from tests.controller.jmx.pages import series_of

MBEAN = "kafka.c:type=T,name=Topics"
KEY = (MBEAN, "MeanRate")
DEFAULT = {'kafka_c_T_MeanRate{name="Topics"}': ("untyped", 3)}


@pytest.fixture
def read(tmp_path):
    def read(text):
        (tmp_path / "rules.yml").write_text(text)
        return read_rule_file(tmp_path / "rules.yml")

    return read


def page(renderer, attributes=None):
    return series_of(renderer.render(attributes or {KEY: 3}).decode())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", DEFAULT),
        ("\ufeff---\r\nrules:\t\r\n- pattern: .*\t\r\n", DEFAULT),
        ("\t# a\nrules:\t# b\n- pattern: .* \t\t# c\n", DEFAULT),
        ('{\n\t"rules": [\n\t\t{"pattern":\t".*"}\n\t]\n}', DEFAULT),
        ("rules: [{pattern: &a x, name: *a}, {pattern: &a T, name: *a}]", {"T": ("untyped", 3)}),
        ("rules:\n- pattern: T\n  name: a\n  labels:\n    b: =", {'a{b="="}': ("untyped", 3)}),
        ("rules: []", {}),
        ("rules: [{attrNameSnakeCase: true}]", {'kafka_c_T_mean_rate{name="Topics"}': ("untyped", 3)}),
        ("rules: [{pattern: T, name: a_info_total, type: GAUGE}, {}]", {"a": ("gauge", 3)}),
        (
            "rules: [{pattern: T, name: 1-_a, type: COUNTER, valueFactor: 1e3}]",
            {"_1_a_total": ("counter", 3000)},
        ),
        ("inferCounterTypeFromName: true\nrules: [{pattern: T, name: a_total}]", {"a_total": ("counter", 3)}),
        (r"rules: [{pattern: '(\w+)>(?<n>.)', name: '$13${n}x'}]", {"s3_x": ("untyped", 3)}),
        ("rules: [{pattern: ': (.+)', name: a$1, cache: true}]", {"a_cache_": ("untyped", 3)}),
        ("rules: [{pattern: T, name: ''}, {}]", {}),
        ("rules: [{pattern: T, value: x}, {}]", {}),
        (
            (
                "lowercaseOutputName: true\nlowercaseOutputLabelNames: true\n"
                r"""rules: [{pattern: '(T)(x)?', name: A, labels: {$1: '"\\X', empty: $2}}]"""
            ),
            {r'a{t="\"\\X"}': ("untyped", 3)},
        ),
        ("whitelistObjectNames: ['java.lang:*']", {}),
        ("whitelistObjectNames: []\nincludeObjectNames: ['kafka.*:*']", DEFAULT),
        ("blacklistObjectNames: ['*:type=T,*']", {}),
        ("excludeObjectNameAttributes: {'kafka.c:name=Topics,type=T': [MeanRate]}", {}),
        (f"includeObjectNameAttributes: {{'{MBEAN}': [MeanRate]}}", DEFAULT),
        (f"includeObjectNameAttributes: {{'{MBEAN}': [Count]}}", {}),
    ],
)
def test_a_rule_file_gives_the_exporters_series(read, text, expected):
    file = read(text)
    assert (page(Exporter(file)), file.warnings) == (expected, [])


@pytest.mark.parametrize(
    ("java", "matching", "other"),
    [
        (r"\Qa.b\E\h\x{41}\0102\z", "a.b AB", "axb AB"),
        (r"(?<n>\p{Alpha})\k<n>", "aa", "ab"),
        (r"^[a-z&&[^b]]++$", "ac", "ab"),
        (r"\d{8}-\d{12}|[a-f]{32}|.{64}|a{2}", "aa", "a"),
        (r"a(?i)b", "aB", "AB"),
        (r"\p{Punct}", "<", "a"),
        (r"[[:alpha:]]", ":", "z"),
    ],
)
def test_patterns_have_javas_meaning(java, matching, other):
    assert compile_pattern(java).fullmatch(matching)
    assert not compile_pattern(java).fullmatch(other)


def test_an_object_name_pattern_needs_all_keys_or_a_wildcard():
    matching = ["*:*", "kafka.?:*,type=T", "kafka.c:name=T*,type=*"]
    others = ["kafka.c:type=*", "kafka:*", "kafka.c:id=*,*", "*:type=[T],*", '*:type="a,b",*']
    assert [
        text for text in matching + others if ObjectName.parse(text).matches(ObjectName.parse(MBEAN))
    ] == matching


def test_clashing_series_get_their_object_name_and_lose_their_types(read):
    file = read("rules: [{pattern: Rate, name: a, type: GAUGE}, {pattern: T, name: a, type: COUNTER}]")
    assert page(Exporter(file), {KEY: 1, (MBEAN, "Count"): 2, (MBEAN, "Unit"): "text"}) == {
        'a{_objectname="kafka.c<type=T, name=Topics><>MeanRate"}': ("untyped", 1),
        'a{_objectname="kafka.c<type=T, name=Topics><>Count"}': ("untyped", 2),
    }


@pytest.mark.parametrize(
    "pattern", [r"Rate: (\d+)", "Rate..(.*)", "Rate: (7)", "(?:Rate: (7))", "x: 1|Rate: (7)"]
)
def test_a_rule_that_reads_the_value_follows_it(read, pattern):
    renderer = Exporter(read(json.dumps({"rules": [{"pattern": pattern, "name": "a$1", "value": "$1"}]})))
    for value in (3, 7, 4, 7):
        assert (page(renderer, {KEY: value}) == {"a7": ("untyped", 7)}) == (value == 7)


@pytest.mark.parametrize(
    ("pattern", "hidden"), [("Rate.*[1-9]", 0), ("^(?!.*NaN)kafka.*Rate:", float("nan"))]
)
def test_a_rule_that_tests_the_value_without_a_colon_follows_it(read, pattern, hidden):
    renderer = Exporter(read(json.dumps({"rules": [{"pattern": pattern, "name": "a"}]})))
    pages = [page(renderer, {KEY: value}) for value in (hidden, 7, hidden)]
    assert pages == [{}, {"a": ("untyped", 7)}, {}]


def test_an_unchanged_value_is_matched_once(read, monkeypatch):
    renderer = Exporter(
        read("rules: [{pattern: 'state: (a|b)', name: s}, {pattern: '<>([^:]+):', name: $1}]")
    )
    page(renderer)
    monkeypatch.delattr(exporter, "_try_pattern")
    assert page(renderer) == {"MeanRate": ("untyped", 3)}


def test_slow_matching_continues_at_the_next_page(read):
    renderer = Exporter(read(""), matching_s=0)
    assert [len(page(renderer, {KEY: 1, (MBEAN, "Count"): 2})) for _ in range(3)] == [1, 2, 2]


@pytest.mark.parametrize(
    "rule",
    [
        r"{pattern: '\p{javaMirrored}'}",
        "{pattern: '(a{9999}){9999}'}",
        "{pattern: a, name: $1}",
        "{pattern: a, name: a$}",
        "{pattern: [a]}",
        "{pattern: a, name: a, labels: [b]}",
        "{valueFactor: much}",
        "{name: a}",
        "text",
    ],
)
def test_an_unusable_rule_is_skipped_with_its_line(read, rule):
    file = read(f"# comment\nrules:\n- {rule}\n- pattern: .*")
    (warning,) = file.warnings
    assert "rules.yml:3: this rule is skipped" in warning
    assert page(Exporter(file)) == DEFAULT


@pytest.mark.parametrize(
    "rule",
    [
        r"{pattern: '(.|..|...)*(.|..)*\1\2\1\2[!?]'}",
        "{pattern: T, name: quorate_controller_active}",
        "{pattern: T, name: a, labels: {'a:b': c}}",
        "{pattern: T, name: a, labels: {a-b: c, a.b: c}}",
    ],
)
def test_a_rule_that_would_break_the_scrape_is_logged_once(read, rule):
    renderer = Exporter(read(f"rules:\n- {rule}\n- pattern: Rate"))
    with capture_logs() as logs:
        assert page(renderer, {KEY: 3, (MBEAN, "Count"): 1}) == DEFAULT
    (line,) = logs
    assert "rules.yml:2: this rule is skipped" in line["event"]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("a: 1\npassword: hunter2: x", "rules.yml:2"),
        ("password: *hunter2", "undefined alias"),
        ("password: !!int hunter2", "malformed value"),
        ("a: !!python/name:os.getcwd", "not valid YAML"),
        ("a: 1\n---\nb: 2", "expected a single document in the stream, but found another"),
        ("node.id=1", "top level"),
        ("apiVersion: v1\nkind: ConfigMap", "top level"),
        ("rules: {pattern: a}", "rules must be a list"),
        ("includeObjectNames: [kafka]", "not an object name"),
        ("lowercaseOutputName: 'false'", "true or false"),
        ("- " * 2000, "nesting"),
        (f"v: &v {'x' * 1000}\nr: &r [{'*v,' * 20}]\nrules: [{'*r,' * 20}]", "what aliases repeat"),
        ("rules:\n" + f"- pattern: {'a' * 990}b{{1000}}\n" * 4, "together have too many"),
        ("a: &a [*a]", "contains itself"),
        ("#" * 1_000_001, "characters"),
        (
            "".join(f"{number}:\n" for number in range(2001)),
            "too large",
        ),
    ],
    ids=lambda text: text[:20].replace("hunter2", ""),
)
def test_a_malformed_file_is_a_configuration_error_without_its_secrets(read, text, reason):
    with pytest.raises(InvalidSettings) as raised:
        read(text)
    assert reason in raised.value.text()
    assert "hunter2" not in raised.value.text()
