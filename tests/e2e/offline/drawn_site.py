"""Builds the cluster of a drawing with Kafka's own servers, tools and clients, and says what its clients see."""

import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import urllib.parse
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Final

import attrs
import trio
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from quorate.admin.text.config_text import properties_text
from quorate.local.migrating_kafka import (
    MigratingKafkaCluster,
    Release,
    open_migrating_cluster,
    output_of,
)
from quorate.local.server_process import ServerFiles
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.offline import drawing, judge
from tests.e2e.offline.drawing import FIRST_PASSWORD, PLAIN, SCRAM, USERS, Drawn, Security
from tests.e2e.offline.judge import View
from tests.e2e.offline.site import PASSWORD, QUIET, Site, java_clients, write_stores
from tests.rigs.jvms import release, release_with_sasl

_SCRAM_MODULE: Final = "org.apache.kafka.common.security.scram.ScramLoginModule required"
_PLAIN_MODULE: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_PLAIN_USERS: Final = "listener.name.client.plain.sasl.jaas.config"
_ENCODER_SECRET: Final = "password.encoder.secret=an-encoder-secret"
_OLD_MESSAGES: Final = 120
_WITHIN_S: Final = 600.0


def compile_programs(classes: pathlib.Path) -> None:
    """Once for all clusters. Configs.java runs on the Java of the old release."""
    sources = map(str, pathlib.Path(__file__).parent.glob("*.java"))
    options = ("-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", release(drawing.KAFKA_3).class_path)
    subprocess.run(
        ["javac", "--release=17", *options, "-d", str(classes), *sources], check=True, timeout=_WITHIN_S
    )


class DrawnSite(Site):
    """Brokers and the administrator use the listener INTERNAL, and users CLIENT. EXTRA is the dynamic one."""

    def __init__(
        self,
        drawn: Drawn,
        cluster: MigratingKafkaCluster,
        ports: Iterator[int],
        clients: trio.Process,
        classes: pathlib.Path,
    ) -> None:
        own_ports = [next(ports) for _ in cluster.brokers]
        super().__init__(cluster, release_with_sasl(drawn.release), own_ports, clients, drawn.has_tls)
        self.drawn, self._classes = drawn, classes
        self._extra_ports = {one: next(ports) for one in cluster.brokers}
        self._dynamic: defaultdict[tuple[str, str], dict[str, str]] = defaultdict(dict)

    async def facts(self, *words: object) -> dict[str, str]:
        """The result of a command of Observer.java."""
        lines = await self.ask(*(urllib.parse.quote(str(word)) for word in words))
        return dict(line.split("\t", 1) for line in lines if "\t" in line)

    async def look(self) -> View:
        """All that clients see, once every replica is in sync."""
        await self.ask("brokers", len(self.cluster.brokers))
        await self.ask("in-sync")
        view = await self.facts("data") | await self.facts("configs") | await self.facts("rules")
        logins = self.drawn.logins()
        for broker in self.cluster.brokers:
            tried = (":".join(map(str, one)) for one in logins)
            view |= await self.facts("logins", broker.id, self._client_address(broker), *tried)
        valid = {one.user: one for one, is_valid in logins.items() if is_valid}
        for login in valid.values() if self.drawn.acls is not None else ():
            view |= await self.facts("rights", self._client_address(self.cluster.brokers[0]), *login)
        for broker in self.cluster.brokers[:2] if self.drawn.has_dynamic_listener else ():
            view |= await self.facts("listener", f"{LOOPBACK}:{self._extra_ports[broker]}")
        return view

    def ports_of(self, broker: ServerFiles) -> tuple[int, ...]:
        return broker.port, self._client_ports[broker], self._extra_ports[broker]

    async def build(self) -> View:
        """Starts the old cluster, and lives through its past. Returns what its clients see."""
        self._write_files()
        await self.cluster.start_zookeeper(self.old)
        await self._change_logins()
        await self.cluster.start_kafka(self.old, self.cluster.brokers)
        await self.ask("brokers", len(self.cluster.brokers))
        await self._create_topics()
        await self._change_configs()
        for acl in self.drawn.acls or ():
            await self.facts("acl", *acl)
        await self._write_messages()
        view = await self.look()
        self._check_is_as_drawn(view)
        return view

    async def stop_old_brokers(self) -> None:
        running = self.cluster.brokers[: -1 if self.drawn.has_laggard else None]
        if self.drawn.is_killed:
            await self._until_start_offset_is_on_disk(running)
        await (self.cluster.kill if self.drawn.is_killed else self.cluster.stop)(running)
        await self.until_registered(0)

    async def until_registered(self, count: int) -> None:
        """In ZooKeeper."""
        with self.anonymous_client() as zookeeper, trio.fail_after(_WITHIN_S):
            while len(zookeeper.get_children("/brokers/ids")) != count:  # noqa: ASYNC110
                await trio.sleep(0.5)

    async def go_on_without_last_broker(self, view: View) -> View:
        """It will lag, or is lost with its disks. Returns what clients must see after the move."""
        cluster, last = self.cluster, self.cluster.brokers[-1]
        await (cluster.stop if self.drawn.has_laggard and not self.drawn.is_killed else cluster.kill)([last])
        await self.ask("brokers", len(cluster.brokers) - 1)
        await self.facts("send", "orders", 90, 0, "none")
        await self.facts("send", "archive", 30, 30, "none")
        await self.facts("commit", "auditors", "archive", 77)
        view = {**view, **await self.facts("data", "last")}
        if self.drawn.has_laggard:
            return view
        cluster.brokers.remove(last)
        shutil.rmtree(last.config.parent)
        return judge.without_broker(view, last.id)

    async def _until_start_offset_is_on_disk(self, brokers: list[ServerFiles]) -> None:
        """Kafka itself forgets a deletion of records if it is killed before its next checkpoint."""

        def is_written(broker: ServerFiles) -> bool:
            files = broker.config.parent.glob("data-*/log-start-offset-checkpoint")
            return any(f"orders 0 {self.drawn.deleted_orders}\n" in one.read_text() for one in files)

        with trio.fail_after(_WITHIN_S):
            while not all(map(is_written, brokers)):  # noqa: ASYNC110
                await trio.sleep(0.5)

    def _check_is_as_drawn(self, view: View) -> None:
        """Two views of a cluster that lacks its past would be equal too."""
        wanted = {"offsets archive-0": f"0 to {_OLD_MESSAGES // 2}"}
        for broker in self.drawn.brokers:
            for login, is_valid in self.drawn.logins().items():
                name = f"login broker {broker} {':'.join(map(str, login))}"
                wanted[name] = "accepted" if is_valid else "rejected"
            dynamic = self._dynamic["broker", ""] | self._dynamic["broker", str(broker)]
            wanted |= {
                f"config broker {broker} {key}": dynamic[key] for key in dynamic if key != _PLAIN_USERS
            }
        assert {name: view.get(name) for name in wanted} == wanted
        assert view["offsets orders-0"].startswith(f"{self.drawn.deleted_orders} to ")
        assert self.drawn.acls is None or "denied" in view.values()

    async def _create_topics(self) -> None:
        ids = self.drawn.brokers
        spread = ",".join(f"{one}:{other}" for one, other in zip(ids, (*ids[1:], ids[0]), strict=True))
        self._dynamic["topic", "archive"]["message.timestamp.type"] = "CreateTime"
        topics = [
            ("orders", spread),
            ("archive", "1:2,2:1", "message.timestamp.type=CreateTime"),
            ("compacted", "2:1", "cleanup.policy=compact", "segment.ms=1000", "min.insync.replicas=2"),
            ("alone", "1"),
            ("last", ids[-1]),
            ("scratch", "1:2"),
            *[("ledger", "1:2,2:1")] * self.drawn.has_transactions,
            *[("format-v1", "2:1", "message.format.version=0.10.2")] * self.old.is_before(3, 0),
        ]
        for topic in topics:
            await self.facts("topic", *topic)

    async def _change_configs(self) -> None:
        for kind, name, key, value in self.drawn.history:
            values = self._dynamic[kind, name]
            if value is None:
                values.pop(key, None)
            else:
                values[key] = value
            await self.facts("configure", kind, name, *(f"{one}={values[one]}" for one in values))

    async def _write_messages(self) -> None:
        drawn = self.drawn
        await self.facts("send", "compacted", 100, 0, "none")
        await self.facts("send", "orders", drawn.orders, 0, "lz4")
        await self.facts("send", "archive", _OLD_MESSAGES, 30, "gzip")
        for topic in ("alone", "last", *["format-v1"] * self.old.is_before(3, 0)):
            await self.facts("send", topic, 50, 0, "none")
        if drawn.has_transactions:
            await self.ask("transactions")
        await self.ask("consume", drawn.orders // 3)
        await self.facts("commit", "auditors", "archive", drawn.deleted_orders)
        await self.facts("delete-records", "orders", drawn.deleted_orders)
        await self.facts("send", "compacted", 20, 0, "none")

    async def _change_logins(self) -> None:
        """With the release's own tool, before the start: a running listener takes no other PLAIN users."""
        runs = [("users", user, "--add-config", f"{SCRAM}=[password={FIRST_PASSWORD}]") for user in USERS]
        if self.drawn.security is Security.SCRAM_TLS:
            runs.append(("users", "admin", "--add-config", f"{SCRAM}=[password={PASSWORD}]"))
        plain: dict[str, str | None] = dict.fromkeys(USERS, FIRST_PASSWORD)
        for mechanism, user, password in self.drawn.passwords:
            if mechanism == PLAIN:
                plain[user] = password
            elif password is None:
                runs.append(("users", user, "--delete-config", SCRAM))
            else:
                runs.append(("users", user, "--add-config", f"{SCRAM}=[password={password}]"))
        for broker in self.cluster.brokers:
            own = self._dynamic["broker", str(broker.id)]
            if set(plain.values()) != {FIRST_PASSWORD}:
                own[_PLAIN_USERS] = _plain_users(plain)
            if self.drawn.has_dynamic_listener:
                own["listeners"] = f"{self._listeners(broker)},EXTRA://{LOOPBACK}:{self._extra_ports[broker]}"
            if own:
                values = [f"{key}=[{value}]" for key, value in own.items()]
                values += [_ENCODER_SECRET] * (_PLAIN_USERS in own)
                runs.append(("brokers", str(broker.id), "--add-config", ",".join(values)))
        alter = ("--zookeeper", self.cluster.zookeeper.address, "--alter")
        words = [
            word
            for kind, name, *change in runs
            for word in (*alter, "--entity-type", kind, "--entity-name", name, *change, "--then")
        ]
        with trio.fail_after(_WITHIN_S):
            command = _with_classes(self.old, self._classes).command(QUIET, "Configs", *words)
            await output_of(command, "kafka-configs", self.directory)

    def _client_address(self, broker: ServerFiles) -> str:
        return f"{LOOPBACK}:{self._client_ports[broker]}"

    def _listeners(self, broker: ServerFiles) -> str:
        return f"INTERNAL://{broker.address},CLIENT://{self._client_address(broker)}"

    def _truststore(self) -> dict[str, str]:
        """Releases before 2.7 read no PEM."""
        return {
            "ssl.truststore.type": "PKCS12",
            "ssl.truststore.location": str(self.directory / "ca.p12"),
            "ssl.truststore.password": PASSWORD,
        }

    def _write_files(self) -> None:
        if self.tls:
            write_stores(self.directory)
            authority = x509.load_pem_x509_certificate((self.directory / "ca.pem").read_bytes())
            (self.directory / "ca.p12").write_bytes(
                pkcs12.serialize_java_truststore(
                    [pkcs12.PKCS12Certificate(authority, b"ca")],
                    serialization.BestAvailableEncryption(PASSWORD.encode()),
                )
            )
        admin, between = _between_brokers(self.drawn.security)
        of_users = "SASL_SSL" if self.tls else "SASL_PLAINTEXT"
        bootstrap = ",".join(one.address for one in self.cluster.brokers[:2])
        client = {"bootstrap.servers": bootstrap, "auto.include.jmx.reporter": "false"}
        if self.tls:  # a client for each login would spend its time on the password of a PKCS12 store
            client |= super()._truststore()
        if self.drawn.security is Security.MUTUAL_TLS:
            admin |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.directory / "node.pem")}
        self.admin_config.write_text(properties_text(client | admin))
        (self.directory / "user.properties").write_text(
            properties_text(client | {"security.protocol": of_users})
        )
        protocols = f"INTERNAL:{admin['security.protocol']},CLIENT:{of_users},EXTRA:PLAINTEXT"
        common = {
            "listener.security.protocol.map": protocols,
            "inter.broker.listener.name": "INTERNAL",
            "listener.name.client.sasl.enabled.mechanisms": f"{SCRAM},{PLAIN}",
            "listener.name.client.scram-sha-256.sasl.jaas.config": f"{_SCRAM_MODULE};",
            _PLAIN_USERS: _plain_users(dict.fromkeys(USERS, FIRST_PASSWORD)),
            "sasl.enabled.mechanisms": f"{SCRAM},{PLAIN}",
            "password.encoder.secret": _ENCODER_SECRET.partition("=")[2],
            "transaction.max.timeout.ms": "86400000",  # the open transaction outlasts the run
            "log.retention.check.interval.ms": "10000",
            "log.flush.start.offset.checkpoint.interval.ms": "2000",
            **{key: str(count) for key, count in drawing.THREADS.items()},
        }
        if self.drawn.acls is not None:
            name = "auth.SimpleAclAuthorizer" if self.old.is_before(2, 5) else "authorizer.AclAuthorizer"
            common["authorizer.class.name"] = f"kafka.security.{name}"
        for broker in self.cluster.brokers:
            own = {"listeners": self._listeners(broker), **self.drawn.static}
            self.cluster.configure_broker(broker, common | between | self.stores() | own)


def _plain_users(passwords: Mapping[str, str | None]) -> str:
    users = " ".join(f'user_{user}="{one}"' for user, one in passwords.items() if one is not None)
    return f"{_PLAIN_MODULE} {users};"


def _between_brokers(security: Security) -> tuple[dict[str, str], dict[str, str]]:
    """The settings of the administrator, who logs in like a broker, and those of the brokers."""
    if security is Security.NONE:
        return {"security.protocol": "PLAINTEXT"}, {"super.users": "User:ANONYMOUS"}
    if security is Security.MUTUAL_TLS:
        return {"security.protocol": "SSL"}, {"super.users": "User:CN=node", "ssl.client.auth": "required"}
    admin = f'username="admin" password="{PASSWORD}"'
    protocol, mechanism, login = (
        ("SASL_PLAINTEXT", PLAIN, f'{_PLAIN_MODULE} {admin} user_admin="{PASSWORD}";')
        if security is Security.PLAIN
        else ("SASL_SSL", SCRAM, f"{_SCRAM_MODULE} {admin};")
    )
    return {"security.protocol": protocol, "sasl.mechanism": mechanism, "sasl.jaas.config": login}, {
        "super.users": "User:admin",
        "sasl.mechanism.inter.broker.protocol": mechanism,
        "listener.name.internal.sasl.enabled.mechanisms": mechanism,
        f"listener.name.internal.{mechanism.lower()}.sasl.jaas.config": login,
    }


def _with_classes(one: Release, classes: pathlib.Path) -> Release:
    return attrs.evolve(one, class_path=f"{classes}{os.pathsep}{one.class_path}")


@contextlib.asynccontextmanager
async def drawn_site(
    drawn: Drawn, directory: pathlib.Path, classes: pathlib.Path
) -> AsyncIterator[DrawnSite]:
    """A site at which nothing runs yet but the clients. `classes`: from `compile_programs`."""
    rng = random.Random()
    command = _with_classes(release(drawing.KAFKA_3), classes).command(
        QUIET, "Observer", directory / "admin.properties", directory / "user.properties"
    )
    with HeldPorts() as held:
        ports = iter(lambda: held.reserve(rng), None)
        async with (
            open_migrating_cluster(directory, held, rng) as cluster,
            java_clients(command, directory) as clients,
        ):
            del cluster.controllers[drawn.controllers :]
            for id in drawn.brokers[len(cluster.brokers) :]:
                config = directory / f"broker-{id}/server.properties"
                cluster.brokers.append(ServerFiles(id=id, port=next(ports), config=config))
            yield DrawnSite(drawn, cluster, ports, clients, classes)
