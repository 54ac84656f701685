"""Random security files select the same entry, principal, realm, key and trust as in Kafka, or are refused.

Kafka's classes run in one JVM, and both sides get real tickets. `-s` prints the counts.
"""

import collections
import contextlib
import pathlib
import random
import re
import subprocess

import attrs
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from quorate.admin.text.config_text import properties_text
from quorate.cluster.client_settings import load_client_settings
from quorate.controller.config import ControllerConfig
from quorate.network.security.certificates import parse_certificates
from quorate.network.security.jaas import KERBEROS, PLAIN, SCRAM
from quorate.network.security.kerberos import library, selection
from quorate.network.security.kerberos.sasl import KerberosError
from quorate.network.security.oauth_settings import OAUTH_MODULE, TOKEN_URL
from quorate.network.security.settings import KEY_ALIAS
from quorate.network.security.tls import TlsConfigError, make_context, read_stores
from quorate.procedures.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from
from quorate.server.config.files import read
from quorate.server.config.settings import InvalidSettings
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS
from tests.ensemble.kdc import REALM, run, running_realm
from tests.rigs.identities import keystore, node_keys
from tests.rigs.issuer import Issuer, response
from tests.rigs.jks_stores import jks
from tests.rigs.jvms import program
from tests.rigs.pki import authority, issue
from tests.rigs.sizes import size

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

USERS = ("ann", "bob", "cyd")
HOSTS = ("a.test", "a.test", "a.mapped.test")
AUTHORITIES = {name: authority(name) for name in ("ca", "web", "spare")}
ALIASES = ("1", "new", "a", "q", "admin", "reader", "node", "old", "b", "r", "localhost", "kafka", "x1", "x2")
RSA_KEYS = {alias: rsa.generate_private_key(65537, 2048) for alias in ("a", "old", "kafka")}
KEYS = {
    (alias, name): issue(alias, AUTHORITIES[name], key=RSA_KEYS.get(alias))
    for alias in ALIASES
    for name in ("ca", "web")
}

CAUSES = {
    "a key that Kafka ignores": r"Kafka would ignore this key.* rename it to \S*sasl\.jaas\.config",
    "two users in a section": r"Kafka would send either user.* set \S*sasl\.jaas\.config",
    "several keys": f"several keys: .* set {KEY_ALIAS}",
    "a server in two realms": r"\[domain_realm\]. Choose one with sasl.kerberos.service.name",
    "a listener that would admit nobody": "no user is defined|A listener's Kerberos entry|The keytab .* listener$",
}
"""The only reasons to refuse a file that Kafka accepts. Each message names the setting that decides."""
NO_IDENTITY = ("storeKey", "doNotPrompt", "renewTGT", "isInitiator", "clearPass", "storePass", "tryFirstPass",
               "useFirstPass", "refreshKrb5Config")  # fmt: skip


def ordinary_entry(rng, module, realm):
    """An entry as Kafka's documentation shows it."""
    user = rng.choice(USERS)
    kerberos = (
        f'useKeyTab=true storeKey=true keyTab="{realm.directory}/{user}.keytab" principal="{user}@{REALM}"'
    )
    options = {
        PLAIN: f'username="{user}" password="hush" user_{user}="hush"',
        SCRAM: f'username="{user}" password="hush"',
        OAUTH_MODULE: f'clientId="{user}" clientSecret="hush"',
        KERBEROS: kerberos,
    }
    return f"{module} required {options[module]};"


def random_entry(rng, module, realm):
    user = rng.choice(USERS)
    options = {"username": user, "password": "hush"}
    if module == PLAIN and rng.random() < 0.9:
        options[f"user_{rng.choice(USERS)}"] = "hush"
    if module == SCRAM and rng.random() < 0.4:
        options[rng.choice(("tokenauth", "tokenauth", "tokenAuth"))] = rng.choice(("true", "TRUE", "false"))
    if module == OAUTH_MODULE:
        options = {
            "clientId": user,
            "clientSecret": "hush",
            rng.choice(("scope", "clientid", "extension_a")): "b",
        }
    if module == KERBEROS:
        options, prefix = {}, rng.choice(("", "", "FILE:", "file:"))
        if rng.random() < 0.8:
            options["principal"] = rng.choice((user, f"{user}@{REALM}"))
        for switch, option, suffix, share in (
            ("useKeyTab", "keyTab", "keytab", 0.8),
            ("useTicketCache", "ticketCache", "cache", 0.5),
        ):
            if rng.random() < share:
                options[switch] = rng.choice(("true",) * 8 + ("TRUE", "True", "false", "yes"))
                if rng.random() < 0.8:
                    name = option if rng.random() < 0.95 else option.lower()
                    options[name] = (
                        f"{prefix}{realm.directory}/{rng.choice((user,) * 8 + ('bob', 'absent'))}.{suffix}"
                    )
        options |= {name: rng.choice(("true", "false")) for name in NO_IDENTITY if rng.random() < 0.1}
    quote = rng.choice("\"'")
    pairs = [
        name
        + rng.choice(("=", " = "))
        + (value if value.isalpha() and rng.random() < 0.5 else quote + value + quote)
        for name, value in rng.sample(list(options.items()), len(options))
    ]
    return f"{module} {rng.choice(('required', 'REQUIRED', 'sufficient'))} {' '.join(pairs)};"


def random_sasl(rng, realm, is_node, is_ordinary):
    modules = [
        ("PLAIN", PLAIN),
        ("GSSAPI", KERBEROS),
        ("GSSAPI", KERBEROS),
        ("SCRAM-SHA-256", SCRAM),
        ("OAUTHBEARER", OAUTH_MODULE),
    ]
    mechanism, module = rng.choice(modules[:3] if is_node else modules)
    names = (
        ("sasl.enabled.mechanisms", "sasl.mechanism.controller.protocol") if is_node else ("sasl.mechanism",)
    )
    keys = dict.fromkeys(names, mechanism) | {"sasl.kerberos.service.name": "kafka"}
    own = f"{mechanism.lower()}."
    if is_ordinary:
        section = rng.choice(("KafkaServer", "c.KafkaServer")) if is_node else "KafkaClient"
        is_kinit = module == KERBEROS and not is_node and rng.random() < 0.5
        entry = f"{module} required useTicketCache=true;" if is_kinit else ordinary_entry(rng, module, realm)
        (realm.directory / "jaas").write_text(f"{section} {{ {entry} }};")
        key = f"listener.name.c.{own}sasl.jaas.config" if is_node else "sasl.jaas.config"
        return keys | ({key: ordinary_entry(rng, module, realm)} if rng.random() < 0.5 else {})
    shares = {
        "": 0.4,
        own: 0.1,
        "listener.name.c.": 0.2,
        f"listener.name.c.{own}": 0.4,
        f"listener.name.C.{own}": 0.05,
    }
    keys |= {
        f"{prefix}sasl.jaas.config": random_entry(rng, module, realm)
        for prefix, share in shares.items()
        if rng.random() < share
    }
    text = f"Client {{ {PLAIN} required; }};\n"
    for section, share in (
        ("KafkaServer", 0.9),
        ("c.KafkaServer", 0.3),
        ("C.KafkaServer", 0.1),
        ("KafkaClient", 0.9),
    ):
        listed = (
            rng.sample((PLAIN, SCRAM), 2) if module in (PLAIN, SCRAM) and rng.random() < 0.2 else [module]
        )
        if rng.random() < share:
            text += (
                f"{section} {{ // users\n{' '.join(random_entry(rng, name, realm) for name in listed)}\n}};\n"
            )
    (realm.directory / "jaas").write_text(text.replace("'", '"'))  # Java's files have no single quotes.
    return keys


def random_tls(rng, directory, is_ordinary):
    keys = {}
    for prefix in (
        "",
        *rng.sample(
            ("listener.name.c.", "listener.name.C.", "listener.name.d."),
            0 if is_ordinary else rng.randrange(2),
        ),
    ):
        kind, path = rng.choice(("JKS", "JKS", "PKCS12", "PKCS12", "PEM")), directory / f"{prefix}keys"
        aliases = rng.sample(ALIASES, 1 if is_ordinary else rng.choice((1, 1, 2, 2, 3, 4, 14)))
        path.write_bytes(
            keystore(
                kind,
                {
                    alias: KEYS[alias, rng.choice(("ca", "ca", "ca" if is_ordinary else "web"))]
                    for alias in aliases
                },
            )
        )
        keys |= {
            f"{prefix}ssl.keystore.{name}": value
            for name, value in (("location", str(path)), ("type", kind), ("password", "sesame"))
            if (name, kind) != ("password", "PEM")
        }
        if not prefix or rng.random() < 0.5:
            path = directory / f"{prefix}trust"
            path.write_bytes(
                jks({name: AUTHORITIES[name].pem for name in rng.choice((["ca"], ["ca", "spare"]))})
            )
            keys[f"{prefix}ssl.truststore.location"] = str(path)
    return keys


def selected(role, path, host, realm, warnings):
    """Returns Quorate's selection in the form of Selections.java."""
    if role == "client":
        side = load_client_settings(path, warnings.extend).security
    else:
        config, notes = ControllerConfig.load(path, {})
        warnings += map(str, notes)
        side = config.listener_security["C"] if role == "listener" else config.controller_security
    if side.tls:
        stores = read_stores(side.tls)
        make_context(side.tls, stores, serves=role != "client")
        trusted = sorted(certificate.subject for certificate in parse_certificates(stores.truststore.pem))
        return " ".join([parse_certificates(stores.keystore.pem)[0].subject, *trusted])
    if role == "listener":
        if kerberos := side.sasl.kerberos:
            return library.ServerKey(
                kerberos.keytab or library.default_keytab(), kerberos.principal
            ).principal
        return " ".join(sorted(side.sasl.plain_users))
    if side.sasl.login.by_token:
        return f"{side.sasl.login.username}@token"
    if side.sasl.mechanism != "GSSAPI":
        return side.sasl.oauth.client_id if side.sasl.oauth else side.sasl.login.username
    key = selection.client_key(side.sasl)
    try:
        ticket = key.new_context(selection.unambiguous_name(key, 60, host), 60).step(b"")
    finally:
        key.stop_renewing()
    server = library.ServerKey(str(realm.keytab(f"kafka/{host}")), f"kafka/{host}")
    context = server.new_context()
    context.step(ticket)
    return f"{context.client_principal} {server.realm}"


def verdict(role, path, host, realm, ask_kafka):
    """Returns "equal", "refused: CAUSE", or a text that begins with WRONG."""
    warnings, expected = [], ask_kafka(role, path)
    try:
        actual = selected(role, path, host, realm, warnings)
    except (InvalidSettings, KerberosError, TlsConfigError) as error:
        if "hush" in str(error):
            return "WRONG: the error has a password"
        if expected.startswith("!"):
            return "refused: Kafka refuses it too"
        text = " ".join([*str(error).split(), role])
        cause = next((cause for cause, pattern in CAUSES.items() if re.search(pattern, text)), None)
        return f"refused: {cause}" if cause else f"WRONG: refused: {error}; Kafka: {expected}"
    assert "hush" not in str(warnings)
    if expected.startswith("!"):
        # Java withholds even its only key from a peer that asks for other issuers. A listener's peer trusts all.
        expected += " / " + ask_kafka(role, respelled(role, path), "listener")
        return (
            "equal, once respelled"
            if expected.endswith(f" / {actual}")
            else f"WRONG: {actual}; Kafka: {expected}"
        )
    return "equal" if actual == expected else f"WRONG: {actual}; Kafka: {expected}"


def respelled(role, path):
    """Returns a copy for Kafka of a file that only Quorate accepts, without the liberties that select no identity.

    These are a JAAS key without its prefix as the only source, ignored options, and a PEM store's password.
    """
    keys = {key: text.value for key, text in read(path).texts.items()}
    if "ssl.keystore.location" in keys:
        own = {key.removeprefix("listener.name.c."): value for key, value in keys.items() if "name.c." in key}
        keys = {key: value for key, value in keys.items() if "name.c." not in key} | (
            {} if role == "client" else own
        )
        if keys["ssl.keystore.type"] == "PEM":
            keys.pop("ssl.keystore.password", None)
        return copy(path, keys)
    mechanism = keys.get("sasl.mechanism", keys.get("sasl.enabled.mechanisms", "")).lower()
    prefixes = (
        (f"{mechanism}.", "")
        if role == "client"
        else (f"listener.name.c.{mechanism}.", "listener.name.c.", "")
    )
    sections = ["KafkaClient"] if role == "client" else ["c.KafkaServer", "KafkaServer"]
    in_file = re.findall(r"^(\S+) \{ // users\n(.*)", path.with_name("jaas").read_text(), re.MULTILINE)
    sources = [keys.get(f"{prefix}sasl.jaas.config") for prefix in prefixes] + list(
        map(dict(in_file).get, sections)
    )
    entry = next(filter(None, sources), "")
    ignored = (
        NO_IDENTITY if re.search(r"useTicketCache ?= ?.?(?i:true)", entry) else (*NO_IDENTITY, "ticketCache")
    )
    entry = re.sub(rf" ({'|'.join(ignored)}) ?= ?[^ ;]+", "", entry)
    keys["sasl.jaas.config" if role == "client" else f"{prefixes[0]}sasl.jaas.config"] = entry
    return copy(path, keys)


def copy(path, keys):
    path.with_name("respelled").write_text(properties_text(keys))
    return path.with_name("respelled")


@contextlib.contextmanager
def comparison(directory, version, monkeypatch):
    """Yields a function that compares the file of a seed, and yields a verdict for each role."""
    needs("java")
    with running_realm(directory) as realm, Issuer() as issuer:
        issuer.fixed_response = response(200, f'{{"access_token": "{issuer.token()}"}}')
        text = realm.krb5_conf.read_text().replace(
            "rdns", f"default_keytab_name = FILE:{directory}/ann.keytab\nrdns"
        )
        realm.krb5_conf.write_text(f"{text}[domain_realm]\n.mapped.test = MAPPED.TEST\n")
        for user, host in zip(USERS, HOSTS, strict=True):
            realm.keytab(f"kafka/{host}")
            run("kinit", "-k", "-t", realm.keytab(user), "-c", directory / f"{user}.cache", user)
        run("kinit", "-k", "-t", realm.keytab("cyd"), "cyd")
        flags = [
            f"-Djava.security.auth.login.config={directory}/jaas",
            f"-Djava.security.krb5.conf={realm.krb5_conf}",
        ]
        monkeypatch.setenv("KAFKA_OPTS", " ".join(flags))
        (directory / "hosts").write_text("127.0.0.1 localhost\n")
        (directory / "peer.jks").write_bytes(keystore("JKS", {"node": KEYS["node", "ca"]}))
        for role in ("listener", "voter", "client"):
            trusted = "".join(
                AUTHORITIES[name].pem for name in (AUTHORITIES if role == "listener" else ["ca"])
            )
            peer = {
                "keystore.location": f"{directory}/peer.jks",
                "keystore.password": "sesame",
                "truststore.type": "PEM",
                "truststore.certificates": trusted,
            }
            (directory / role).write_text(
                properties_text({f"ssl.{key}": value for key, value in peer.items()})
            )
        command = program(
            pathlib.Path(__file__).with_name("Selections.java"),
            version,
            [
                *flags,
                f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.url}",
                f"-Djdk.net.hosts.file={directory}/hosts",
            ],
        )
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as java:
            yield lambda seed: verdicts(java, issuer, realm, seed)


def verdicts(java, issuer, realm, seed):
    rng, path, written = random.Random(seed), realm.directory / "file", realm.directory / "written"
    is_node, protocol, host = (
        rng.random() < 0.5,
        rng.choice(("SSL", *["SASL_PLAINTEXT"] * 4)),
        rng.choice(HOSTS),
    )
    is_ordinary = seed % 4 == 0
    keys = (
        random_tls(rng, realm.directory, is_ordinary)
        if protocol == "SSL"
        else random_sasl(rng, realm, is_node, is_ordinary)
    )
    host = "a.test" if is_ordinary else host
    keys |= {TOKEN_URL: issuer.url} if "OAUTHBEARER" in keys.values() else {}
    path.write_text(
        properties_text(keys | (node_keys(protocol) if is_node else {"security.protocol": protocol}))
    )

    def ask_kafka(role, file, peer=None):
        print(role, file, realm.directory / (peer or role), host, sep="\t", file=java.stdin, flush=True)
        expected = java.stdout.readline()
        assert expected, "the JVM has exited"
        return (
            issuer.requests.pop()[1].partition(":")[0] if expected == "see the issuer\n" else expected.strip()
        )

    for role in ("listener", "voter") if is_node else ("client",):
        result = verdict(role, path, host, realm, ask_kafka)
        if is_ordinary:
            result = "equal, an ordinary file" if result == "equal" else f"WRONG: an ordinary file: {result}"
        if role == "listener" and result in ("refused: a key that Kafka ignores", "refused: several keys"):
            written.unlink(missing_ok=True)
            write_from(read_kafka_file(path), written, ControllerLocation(directory=realm.directory / "new"))
            converted = verdict(role, written, host, realm, lambda role, *_: ask_kafka(role, path))
            if converted.startswith("WRONG") or converted == result:
                result = f"WRONG: the written file: {converted}"
        yield f"{result}; seed {seed}, {role}" if result.startswith("WRONG") else result


@pytest.mark.parametrize(
    ("version", "count"),
    [(VERSIONS[-1], size(150, full=2000)), pytest.param(VERSIONS[0], 300, marks=pytest.mark.full)],
)
def test_random_files_select_what_kafka_selects(tmp_path, monkeypatch, version, count):
    with comparison(tmp_path, version, monkeypatch) as compare:
        counts = collections.Counter(result for seed in range(count) for result in compare(seed))
        print(version, count, *counts.items(), sep="\n")  # noqa: T201
        assert not [result for result in counts if result.startswith("WRONG")]
        assert counts["equal"] > count / 4
        assert counts["equal, an ordinary file"] >= count // 4
        assert counts["refused: a key that Kafka ignores"] > count / 20

        # The comparison must notice a client that ignores ticketCache.
        client_key = selection.client_key
        monkeypatch.setattr(
            selection, "client_key", lambda settings: attrs.evolve(client_key(settings), cache=None)
        )
        assert any(result.startswith("WRONG: cyd@") for seed in range(2000) for result in compare(seed))
