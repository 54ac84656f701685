"""Reads the configuration file of a Prometheus JMX exporter (shell).

A file whose structure is wrong is an error. A single rule that cannot be used is skipped with a warning.

A rule is skipped if it cannot be translated from Java's syntax. `exporter` also skips one that takes half a second to
match, or that gives an invalid label name or a name that starts with quorate_ or process_. Later rules then apply.

The file is read only at the start. It must be UTF-8, with at most a million characters and 2,000 rules. The settings
httpServer, openTelemetry, metricCustomizers, startDelaySeconds and those of a remote JMX connection are ignored.
"""

import pathlib
from typing import Any, Final

import attrs
import regex
import yaml

from quorate.controller.config import JMX_RULES_KEY
from quorate.controller.jmx.patterns import (
    ObjectName,
    Template,
    compile_pattern,
    compile_template,
    unrolled_length,
)
from quorate.server.config.files import read_text
from quorate.server.config.settings import InvalidSettings, SettingProblem

_MAX_CHARACTERS: Final = 1_000_000
_MAX_EXPANDED_SIZE: Final = 300_000
"""The limit on all keys and values, with each alias counted as what it repeats. Every copy is compiled."""
_NODE_SIZE: Final = 5
_MAX_UNROLLED_PATTERNS: Final = 3_000_000
_MAX_ENTRIES: Final = 2_000
_MAX_TEXT: Final = 10_000
_TYPE_NAMES: Final[dict[type, str]] = {bool: "true or false", list: "a list", dict: "a mapping"}


@attrs.frozen(kw_only=True, eq=False)
class Rule:
    """An entry of `rules`. Without a name, it gives the exporter's default name and labels."""

    origin: str
    pattern: regex.Pattern[str]
    name: Template | None
    help: Template
    labels: tuple[tuple[Template, Template], ...]
    value: Template
    factor: float
    type: str
    is_snake_case: bool
    hides_value: bool


@attrs.frozen(kw_only=True)
class RuleFile:
    """The parts of a JMX exporter's configuration that determine which series it serves, and how they are scraped."""

    rules: list[Rule]
    included: list[ObjectName]
    excluded: list[ObjectName]
    included_attributes: list[tuple[ObjectName, list[str]]]
    excluded_attributes: list[tuple[ObjectName, list[str]]]
    lowercase_names: bool
    lowercase_labels: bool
    infers_counters: bool
    is_protected: bool
    """Whether the exporter's port has TLS or authentication."""
    http_path: str
    warnings: list[str]

    def selects(self, mbean: ObjectName, attribute: str) -> bool:
        """Tells whether the filters let an attribute pass. As in the exporter, attribute filters need exact names."""

        def is_in(entries: list[tuple[ObjectName, list[str]]]) -> bool:
            return any(name == mbean and attribute in attributes for name, attributes in entries)

        if is_in(self.excluded_attributes) or any(name.matches(mbean) for name in self.excluded):
            return False
        if self.included_attributes and not is_in(self.included_attributes):
            return False
        return any(name.matches(mbean) for name in self.included)


class _Loader(yaml.SafeLoader):
    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._expanded_size = 0
        self._sizes: dict[yaml.Node | None, int] = {}

    def compose_node(self, parent: yaml.Node | None, index: Any) -> Any:
        """Lets an anchor be defined again, as YAML and the exporter do, and limits the size with aliases expanded."""
        event: Any = self.peek_event()  # type: ignore[no-untyped-call]
        if not isinstance(event, yaml.AliasEvent):
            self.anchors.pop(event.anchor, None)
        before = self._expanded_size
        mark: Any = event.start_mark
        node = super().compose_node(parent, index)
        self._expanded_size += self._sizes.get(node) or _NODE_SIZE + len(getattr(event, "value", ""))
        if not isinstance(event, yaml.AliasEvent):
            self._sizes[node] = self._expanded_size - before
        elif node not in self._sizes:
            raise yaml.MarkedYAMLError(problem="an anchor contains itself", problem_mark=mark)
        if self._expanded_size > _MAX_EXPANDED_SIZE:
            problem = (
                f"it is too large: more than {_MAX_EXPANDED_SIZE:,} characters, counting what aliases repeat"
            )
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=mark)
        return node

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """Rejects a mapping that is too large, also through YAML's merge keys."""
        super().flatten_mapping(node)
        if len(node.value) > _MAX_ENTRIES:
            raise yaml.MarkedYAMLError(problem="a mapping is too large", problem_mark=node.start_mark)


_Loader.add_constructor("tag:yaml.org,2002:value", lambda loader, node: node.value)  # a bare `=`


def read_rule_file(path: pathlib.Path) -> RuleFile:
    """Reads the file, or raises InvalidSettings. No error quotes a line, because it may hold a password."""
    origin = str(path)
    try:
        return _rule_file(path, *_parse(read_text(path)))
    except InvalidSettings as error:
        origin, why = error.problems[0].origin, error.problems[0].why
    except yaml.MarkedYAMLError as error:
        origin += f":{error.problem_mark.line + 1}" if error.problem_mark else ""
        message = ", ".join(filter(None, (error.context, error.problem)))
        problem = regex.sub(r"(alias|tag|handle) ['\"].*", r"\1", message)
        why = f"It is not valid YAML: {problem}."
    except ValueError as error:
        why = f"It is not a JMX exporter's configuration: {error}."
    raise InvalidSettings([SettingProblem(origin=origin, key=JMX_RULES_KEY, why=why)])


def _parse(text: str) -> tuple[dict[Any, Any], list[int]]:
    """Returns the document, and the line of each rule."""
    if len(text) > _MAX_CHARACTERS:
        raise ValueError(f"it has more than {_MAX_CHARACTERS:,} characters")
    try:
        # Unlike the exporter's parser, PyYAML rejects tabs in JSON, before a comment, and at the end of a line.
        tabs = r"\t" if text.lstrip().startswith("{") else r"(?m)(?<![ \t]) *+\t[ \t]*+(?=#|\r?$)"
        loader = _Loader(regex.sub(tabs, " ", text))
        root = loader.get_single_node()
        document = None if root is None else loader.construct_document(root)
    except yaml.MarkedYAMLError:
        raise
    except Exception:  # noqa: BLE001  PyYAML passes on the errors of Python's own conversions
        raise ValueError("it has a control character, a malformed value, or too deep a nesting") from None
    if root is None or document is None:
        return {}, []
    if not isinstance(document, dict) or "apiVersion" in document:
        raise ValueError("its top level must have keys such as `rules`")
    rules = {key.value: value for key, value in root.value}.get("rules")
    entries = rules.value if isinstance(rules, yaml.SequenceNode) else []
    return document, [entry.start_mark.line + 1 for entry in entries]


def _rule_file(path: pathlib.Path, document: dict[Any, Any], lines: list[int]) -> RuleFile:
    def names(key: str, former_key: str, default: list[str]) -> list[ObjectName]:
        key = key if key in document else former_key
        return [ObjectName.parse(_text(name, f"an entry of {key}")) for name in _get(document, key, default)]

    def attributes(key: str) -> list[tuple[ObjectName, list[str]]]:
        by_name: dict[Any, Any] = _get(document, key, {})
        return [(ObjectName.parse(_text(name, key)), _get(by_name, name, [])) for name in by_name]

    rules, warnings, unrolled = [], [], 0
    entries: list[Any] = _get(document, "rules", [{}])
    for entry, line in zip(entries, lines or [1], strict=False):
        try:
            rules.append(_rule(entry, f"{path}:{line}"))
            unrolled += unrolled_length(str(entry.get("pattern", "")))
        except ValueError as error:
            warnings.append(f"{path}:{line}: this rule is skipped, because {error}")
        if unrolled > _MAX_UNROLLED_PATTERNS:
            raise ValueError("its patterns together have too many counted repetitions")
    if document.get("metricCustomizers"):
        warnings.append(f"{path}: metricCustomizers is ignored, so its labels and metrics are missing")
    server: dict[Any, Any] = _get(document, "httpServer", {})
    endpoint: dict[Any, Any] = _get(server, "metrics", {})
    return RuleFile(
        rules=rules,
        included=names("includeObjectNames", "whitelistObjectNames", ["*:*"]),
        excluded=names("excludeObjectNames", "blacklistObjectNames", []),
        included_attributes=attributes("includeObjectNameAttributes"),
        excluded_attributes=attributes("excludeObjectNameAttributes"),
        lowercase_names=_get(document, "lowercaseOutputName", False),
        lowercase_labels=_get(document, "lowercaseOutputLabelNames", False),
        infers_counters=_get(document, "inferCounterTypeFromName", False),
        is_protected="ssl" in server or "authentication" in server,
        http_path=_text(endpoint.get("path", "/metrics"), "path"),
        warnings=warnings,
    )


def _rule(entry: object, origin: str) -> Rule:
    if not isinstance(entry, dict):
        raise ValueError("it is not a mapping")  # noqa: TRY004
    for key, needed in (("name", "pattern"), ("labels", "name"), ("help", "name")):
        if entry.get(key) is not None and entry.get(needed) is None:
            raise ValueError(f"it has `{key}` without `{needed}`")
    pattern = compile_pattern(_text(entry.get("pattern", ""), "its pattern"))

    def template(value: object, what: str) -> Template:
        return () if value is None else compile_template(_text(value, what), pattern)

    labels: dict[Any, Any] = _get(entry, "labels", {})
    return Rule(
        origin=origin,
        pattern=pattern,
        name=None if entry.get("name") is None else template(entry["name"], "its name"),
        help=template(entry.get("help"), "its help"),
        labels=tuple((template(key, "a label"), template(value, "a label")) for key, value in labels.items()),
        value=template(entry.get("value"), "its value"),
        factor=float(_text(entry.get("valueFactor", 1), "its valueFactor")),
        type=entry["type"].lower() if entry.get("type") in ("GAUGE", "COUNTER") else "untyped",
        is_snake_case=_get(entry, "attrNameSnakeCase", False),
        hides_value=_get(entry, "cache", False),
    )


def _get[T](mapping: dict[Any, Any], key: str, default: T) -> T:
    """Returns the value of a key, or the default. Raises ValueError if its type differs from the default's."""
    value = mapping.get(key)
    if value is None:
        return default
    if isinstance(value, list) and len(value) > _MAX_ENTRIES:
        raise ValueError(f"{key} has more than {_MAX_ENTRIES:,} entries")
    if isinstance(value, type(default)):
        return value
    raise ValueError(f"{key} must be {_TYPE_NAMES[type(default)]}")


def _text(value: object, what: str) -> str:
    if not isinstance(value, str | int | float) or len(str(value)) > _MAX_TEXT:
        raise ValueError(f"{what} must be a text of at most {_MAX_TEXT:,} characters")
    return str(value)
