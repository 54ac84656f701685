"""Parses and validates a client's settings for OAUTHBEARER. Kafka's newer keys override the JAAS entry's options."""

import contextlib
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import SplitResult, unquote, urlsplit

import attrs

from quorate.network.security.jaas import LoginEntry
from quorate.network.security.values import SecurityValues

_PACKAGE: Final = "org.apache.kafka.common.security.oauthbearer"
OAUTH_MODULE: Final = f"{_PACKAGE}.OAuthBearerLoginModule"
LOGIN_HANDLERS: Final = tuple(f"{_PACKAGE}.{old}OAuthBearerLoginCallbackHandler" for old in ("", "secured."))
TOKEN_URL: Final = "sasl.oauthbearer.token.endpoint.url"
_RETRIEVER: Final = "sasl.oauthbearer.jwt.retriever.class"
_RETRIEVERS: Final = tuple(
    f"{_PACKAGE}.{name}JwtRetriever" for name in ("Default", "ClientCredentials", "File")
)
_CLIENT: Final = "sasl.oauthbearer.client.credentials.client"
_EXTENSION: Final = re.compile(r"(?!auth=)[A-Za-z]+=[ -~\t\r\n]+")
_DEFAULT_TIMEOUT_S: Final = 10.0


@attrs.frozen(kw_only=True)
class OAuthSettings:
    """Where a client gets its tokens, and the extensions that it sends with them."""

    url: SplitResult = attrs.field(repr=False)
    client_id: str
    secret: str = attrs.field(repr=False)
    scope: str
    encodes_header: bool
    extensions: Mapping[str, str] = attrs.field(repr=False)
    connect_timeout_s: float
    read_timeout_s: float


def oauth_settings(config: SecurityValues, entry: LoginEntry) -> OAuthSettings:
    """Reads the settings, and reports their problems."""
    options = entry.options
    settings = OAuthSettings(
        url=_url(config),
        client_id=config.text(f"{_CLIENT}.id") or options.get("clientId", "").strip(),
        secret=config.text(f"{_CLIENT}.secret") or options.get("clientSecret", "").strip(),
        scope=config.text("sasl.oauthbearer.scope") or options.get("scope", "").strip(),
        encodes_header=(config.text("sasl.oauthbearer.header.urlencode") or "").lower() == "true",
        extensions={
            name.removeprefix("extension_"): value
            for name, value in options.items()
            if name.startswith("extension_")
        },
        connect_timeout_s=_timeout_s(config, "sasl.login.connect.timeout.ms"),
        read_timeout_s=_timeout_s(config, "sasl.login.read.timeout.ms"),
    )
    if config.text(_RETRIEVER) not in (None, *_RETRIEVERS):
        config.problem(_RETRIEVER, "Only client credentials and token files are supported. Remove this key.")
    if settings.url.scheme.startswith("http") and not (settings.client_id and settings.secret):
        config.problem(
            f"{_CLIENT}.secret" if settings.client_id else f"{_CLIENT}.id",
            "It is missing. Set it, or clientId and clientSecret in sasl.jaas.config. Assertions are not supported.",
        )
    if not all(_EXTENSION.fullmatch(f"{name}={value}") for name, value in settings.extensions.items()):
        why = "In extension_NAME, the name must have only letters and not be auth, and the value must be ASCII text."
        config.problem("sasl.jaas.config", why)
    return settings


def _url(config: SecurityValues) -> SplitResult:
    text = config.text(TOKEN_URL) or ""
    with contextlib.suppress(ValueError):
        url = urlsplit(text)
        if (
            url.scheme == "file"
            and url.netloc in ("", "localhost")
            and url.path
            and "\0" not in unquote(text)
        ):
            return url
        is_plain = re.fullmatch("[!-~]+", text) and "@" not in url.netloc
        if url.scheme in ("http", "https") and is_plain and url.hostname and url.port != 0:
            return url
    config.problem(
        TOKEN_URL,
        "OAUTHBEARER needs https://HOST/PATH of the issuer, without a user, or file:///PATH of a token. "
        "Kafka's unsigned tokens are not supported.",
    )
    return urlsplit("")


def _timeout_s(config: SecurityValues, key: str) -> float:
    value = config.value(key)
    return value / 1000 if isinstance(value, int) and value > 0 else _DEFAULT_TIMEOUT_S
