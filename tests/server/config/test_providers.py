"""Values from files and from the environment."""

import pathlib

import pytest

from quorate.controller.config import ControllerConfig
from quorate.server.config.files import MAX_FILE_BYTES
from quorate.server.config.providers import resolved
from quorate.server.config.settings import InvalidSettings, RawSettings

CLASSES = "org.apache.kafka.common.config.provider."
PROVIDERS = {
    "config.providers": "file,env, dir",
    "config.providers.file.class": CLASSES + "FileConfigProvider",
    "config.providers.env.class": CLASSES + "EnvVarConfigProvider",
    "config.providers.dir.class": CLASSES + "DirectoryConfigProvider",
}


def value(text: str, environ: dict[str, str] | None = None, **more: str) -> str:
    raw = resolved(RawSettings.of({**PROVIDERS, **more, "key": text}), environ or {})
    return raw.texts["key"].value


def problem(text: str, **more: str) -> str:
    with pytest.raises(InvalidSettings) as raised:
        value(text, {"SECRET": "hush"}, **more)
    return str(raised.value)


def test_the_env_provider_replaces_placeholders() -> None:
    assert value("a ${env:SECRET} b ${env:SECRET}", {"SECRET": "hush"}) == "a hush b hush"


def test_the_file_provider_reads_properties_whatever_the_file_name(tmp_path: pathlib.Path) -> None:
    (tmp_path / "secrets").write_text("key.password = hu:sh\n")

    assert value(f"${{file:{tmp_path}/secrets:key.password}}") == "hu:sh"


def test_the_directory_provider_reads_the_content_of_a_file(tmp_path: pathlib.Path) -> None:
    for content in (b"hush", b"hush\n", b"\xef\xbb\xbfhush\r\n"):
        (tmp_path / "password").write_bytes(content)

        assert value(f"${{dir:{tmp_path}:password}}") == "hush"


def test_placeholders_of_unknown_providers_stay_text() -> None:
    assert value("${vault:a:b} ${x} $ {}") == "${vault:a:b} ${x} $ {}"
    raw = resolved(RawSettings.of({"key": "${env:SECRET}"}), {"SECRET": "hush"})
    assert raw.texts["key"].value == "${env:SECRET}"


def test_a_missing_value_is_reported(tmp_path: pathlib.Path) -> None:
    (tmp_path / "secrets").write_text("other = hush\n")

    assert "no variable NONE" in problem("${env:NONE}")
    assert "has no key password" in problem(f"${{file:{tmp_path}/secrets:password}}")
    assert "cannot be read" in problem(f"${{file:{tmp_path}/nowhere:password}}")
    assert "cannot be read" in problem(f"${{dir:{tmp_path}:password}}")
    assert "has no path; write $" in problem("${file:password}")
    assert "has no path" in problem("${env:a:SECRET}")


def test_allowed_paths_and_allowlist_pattern_limit_the_providers(tmp_path: pathlib.Path) -> None:
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "s").write_text("a=1")
    (tmp_path / "out").write_text("a=2")
    limits = {"config.providers.file.param.allowed.paths": str(tmp_path / "in")}

    assert value(f"${{file:{tmp_path}/in/s:a}}", None, **limits) == "1"
    assert "allowed.paths" in problem(f"${{file:{tmp_path}/out:a}}", **limits)
    assert "allowed.paths" in problem(f"${{file:{tmp_path}/in/../out:a}}", **limits)
    assert "allowlist.pattern" in problem(
        "${env:SECRET}", **{"config.providers.env.param.allowlist.pattern": "K_.*"}
    )
    assert "not the name of a file" in problem(f"${{dir:{tmp_path}/in:../out}}")


@pytest.mark.parametrize(
    ("given", "why"), [({}, "It is missing"), ({"config.providers.x.class": "a.B"}, "a.B cannot")]
)
def test_an_unknown_provider_class_is_an_error(given: dict[str, str], why: str) -> None:
    with pytest.raises(InvalidSettings, match=why):
        resolved(RawSettings.of({"config.providers": "x", **given}), {})


def test_a_password_from_a_provider_loads_without_a_warning(tmp_path: pathlib.Path) -> None:
    (tmp_path / "secrets").write_text(
        "jaas = org.apache.kafka.common.security.plain.PlainLoginModule required "
        'username=\\"n\\" password=\\"p\\" user_n=\\"p\\";\n'
    )
    config = tmp_path / "c.properties"
    config.write_text(
        "node.id=1\nprocess.roles=controller\nlisteners=CONTROLLER://localhost:1\n"
        "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:1\n"
        "metadata.log.dir=/x\nlistener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n"
        "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n"
        f"sasl.jaas.config=${{file:{tmp_path}/secrets:jaas}}\n"
        + "".join(f"{key}={text}\n" for key, text in PROVIDERS.items())
    )

    found, warnings = ControllerConfig.load(config, {})

    assert warnings == ()
    sasl = found.listener_security["CONTROLLER"].sasl
    assert sasl is not None
    assert sasl.plain_users == {"n": "p"}


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"key": "${env:HUSH}"}, "config.providers is not set"),
        ({"key": 'Module required password="${HUSH}";'}, "config.providers is not set"),
        ({**PROVIDERS, "key": "${env:SET} ${vault:HUSH:b}"}, "a provider of config.providers"),
        ({**PROVIDERS, "key": "${HUSH}"}, "only ${PROVIDER:KEY}"),
        ({**PROVIDERS, "key": "${env:HUSH"}, "only ${PROVIDER:KEY}"),
        ({**PROVIDERS, "key": "${env:NESTED}"}, "within a provider's value"),
    ],
)
def test_an_unresolved_placeholder_gets_a_warning_that_hides_the_value(settings, why) -> None:
    (warning,) = resolved(RawSettings.of(settings), {"SET": "a", "NESTED": "${env:HUSH}"}).warnings

    assert (warning.key, why in warning.why, "HUSH" in str(warning)) == ("key", True, False)


@pytest.mark.parametrize(
    ("key", "text"),
    [("key", "${env:SET}"), ("key", "pa$$word{1}"), ("ssl.principal.mapping.rules", "RULE:(?<cn>.*)/${cn}/")],
)
def test_values_without_unresolved_placeholders_get_no_warning(key: str, text: str) -> None:
    assert resolved(RawSettings.of({**PROVIDERS, key: text}), {"SET": "a"}).warnings == ()


def test_an_invalid_allowlist_pattern_is_reported_as_a_problem() -> None:
    text = problem("${env:SECRET}", **{"config.providers.env.param.allowlist.pattern": "("})

    assert "allowlist.pattern is not a regular expression" in text


def test_a_file_above_the_size_limit_is_reported_as_a_problem(tmp_path: pathlib.Path) -> None:
    (tmp_path / "large").write_bytes(b"x" * (MAX_FILE_BYTES + 1))

    assert f"larger than {MAX_FILE_BYTES} bytes" in problem(f"${{dir:{tmp_path}:large}}")
