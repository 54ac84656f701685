"""An operator moves a drawn cluster by docs/offline-migration.md, and Kafka's clients judge each stage."""

import pathlib
import re
from collections.abc import Callable, Iterable
from typing import Final

import pytest
import trio

from quorate.local.migrating_kafka import initial_controllers
from quorate.local.server_process import ServerFiles
from quorate.metadata.command_errors import Refused
from tests.e2e.offline import judge, steps
from tests.e2e.offline.drawing import Mishap, WayBack
from tests.e2e.offline.drawn_site import DrawnSite
from tests.e2e.offline.judge import View
from tests.e2e.offline.steps import MANIFEST
from tests.rigs.jvms import release, release_with_sasl

_AFTER_RETENTION_S: Final = 120.0
_OPEN_DELETION: Final = "deletes-all-topics"
_LOOKS: Final = 3
_BETWEEN_LOOKS_S: Final = 10.0
_SETTLING: Final = ("messages ", "offsets ", "committed ", "group ")
"""Right after a start, high watermarks still rise and coordinators still load."""


class Move:
    """`faults` has what went wrong. A step after which the move cannot go on raises."""

    def __init__(self, site: DrawnSite, faults: list[str], say: Callable[[str], None]) -> None:
        self._site, self._drawn, self._cluster = site, site.drawn, site.cluster
        self._faults, self._say = faults, say
        self._zookeeper = (
            f"--zookeeper {site.cluster.zookeeper.address} --zookeeper-config broker-1/server.properties"
        )
        self._target = f"--to {site.drawn.target[:3]} --controllers-of {site.drawn.controllers_of}"
        self._lost = f"--lost-broker {site.drawn.brokers[-1]}" * (site.drawn.mishap is Mishap.LOST)

    async def run(self) -> None:
        site, cluster = self._site, self._cluster
        before = await site.build()
        self._say(f"the old cluster shows {len(before)} facts")
        if self._drawn.opens_deletion:
            before = await self._close_deletion()
        if self._lost:
            before = await site.go_on_without_last_broker(before)
        await self._plan()
        if self._drawn.has_laggard:
            before = await site.go_on_without_last_broker(before)
        await site.stop_old_brokers()
        if self._drawn.way_back is WayBack.BEFORE_START:
            await self._first_attempt(before)
        await self._start(await self._convert())
        await site.ask("brokers", len(cluster.brokers))
        await self._verify()
        await self._compare("after the move", before, moved=True)
        await site.ask("expired")
        await trio.sleep(_AFTER_RETENTION_S)
        await site.ask("prefer")
        await self._compare("two minutes after the first retention check", before, moved=True)
        between = await self._go_on(before)
        if self._drawn.way_back is WayBack.AFTER_START:
            await self._go_back()
            await cluster.start_kafka(release_with_sasl(self._drawn.returns_to), cluster.brokers)
            await site.ask("brokers", len(cluster.brokers))
            await site.ask("expired")
            expected, is_same = (
                _with_old_configs(between, before),
                self._drawn.returns_to == self._drawn.release,
            )
            await self._compare(
                "after the way back", expected, moved=False, only=dict if is_same else judge.across_releases
            )

    async def _look(self) -> View:
        view = await self._site.look()
        return {name: value for name, value in view.items() if not _is_inherited_by_later(name)}

    async def _compare(
        self, when: str, expected: View, *, moved: bool, only: Callable[[View], View] = dict
    ) -> None:
        for look in range(1, _LOOKS + 1):
            found = judge.differences(only(expected), only(await self._look()), moved=moved)
            if not found or look == _LOOKS or not all(one.startswith(_SETTLING) for one in found):
                break
            self._say(f"{when}, not yet: {found[0]}")
            await trio.sleep(_BETWEEN_LOOKS_S)
        self._faults += [f"{when}: {one}" for one in found]
        self._say("\n    ".join([f"{when}: {len(found)} differences", *found]))

    async def _refuses(self, words: str, *command: str | pathlib.Path) -> None:
        try:
            await self._site.quorate(*command)
        except Refused as error:
            if words not in error.text():
                raise
        else:
            self._faults.append(f"`{command[0]}` passed, and should have said: {words}")

    def _plan_command(self) -> tuple[str, ...]:
        return (
            f"migrate plan {self._target} {self._zookeeper}",
            *(f"--controller {one.id}" for one in self._cluster.controllers),
            *(f"--server-properties {one.name}/server.properties" for one in self._cluster.brokers),
        )

    async def _close_deletion(self) -> View:
        """As `plan` says. Returns the view with the new ACL."""
        site = self._site
        assert _OPEN_DELETION in await site.quorate(*self._plan_command())
        await site.facts("acl", "ALLOW", "*", "DESCRIBE", "CLUSTER", "LITERAL", "kafka-cluster")
        return await site.look()

    async def _plan(self) -> None:
        if self._lost:  # it had a partition alone
            await self._refuses("missing-broker", *self._plan_command())
        assert _OPEN_DELETION not in await self._site.quorate(*self._plan_command(), self._lost)

    async def _convert(self) -> str:
        """Returns the initial controllers."""
        site, cluster = self._site, self._cluster
        for broker in cluster.brokers:
            await site.quorate("migrate offline inspect", broker.config, f"--out {broker.name}.json")
        output = await site.quorate(
            f"migrate offline convert {self._target} {self._zookeeper} {self._lost} --controllers {cluster.voters}",
            f"--metadata-dir {cluster.metadata_dir.name} --out move {steps.PATIENT}",
            *(f"{broker.name}.json" for broker in cluster.brokers),
        )
        return initial_controllers(output)

    async def _prepare(self, brokers: Iterable[ServerFiles]) -> None:
        for broker in brokers:
            await self._site.quorate("migrate offline prepare", broker.config, f"--manifest {MANIFEST}")

    async def _first_attempt(self, before: View) -> None:
        site, cluster = self._site, self._cluster
        disks = site.disks()
        await self._convert()
        await self._prepare(cluster.brokers)
        await steps.revert(site)
        changed = {path for path, _ in disks.items() ^ site.disks().items()}
        self._faults += [f"`revert` has not restored {path}" for path in sorted(changed)]
        await cluster.start_kafka(site.old, cluster.brokers)
        await self._compare("after the way back", before, moved=False)
        (site.directory / "move").rename(site.directory / "first-attempt")
        for broker in cluster.brokers:
            (site.directory / f"{broker.name}.json").unlink()
        await cluster.stop(cluster.brokers)
        await site.until_registered(0)

    async def _start(self, voters: str) -> None:
        site, cluster, drawn = self._site, self._cluster, self._drawn
        *others, last = cluster.brokers
        new = release(drawn.target)
        await self._prepare(others)
        await steps.start_controllers(site, drawn.target, voters, drawn.controllers_of)
        if drawn.mishap is Mishap.FORGOTTEN:
            await cluster.start_kafka(new, others, kraft=True)
            await cluster.start_kafka(site.old, [last])
            await site.until_registered(1)
            await cluster.stop([last])
            others = []
        elif drawn.mishap is Mishap.UNPREPARED:
            await self._start_unprepared(last)
        await self._prepare([last])
        await cluster.start_kafka(new, [last], kraft=True)  # first, since it may be behind
        await cluster.start_kafka(new, others, kraft=True)

    async def _start_unprepared(self, broker: ServerFiles) -> None:
        """With an edited copy of another broker's new file. Then the operator does what `prepare` says."""
        site, cluster, first = self._site, self._cluster, self._cluster.brokers[0]
        (disk,) = cluster.log_dirs(broker)
        text = first.config.with_suffix(".kraft.properties").read_text()
        for theirs, own in zip(site.ports_of(first), site.ports_of(broker), strict=True):
            text = text.replace(f":{theirs}", f":{own}")
        copy = broker.config.with_suffix(".kraft.properties")
        copy.write_text(f"{text}node.id={broker.id}\nlog.dirs={disk}\n")
        if site.old.is_before(2, 4):  # its meta.properties has no cluster id, so Kafka itself refuses
            with pytest.raises(Refused) as refusal:
                await cluster.start_kafka(release(self._drawn.target), [broker], kraft=True)
            assert re.search("cluster.id", refusal.value.text(), re.IGNORECASE), refusal.value.text()
            await cluster.kill([broker])
            copy.unlink()
            return
        await cluster.start_kafka(release(self._drawn.target), [broker], kraft=True)
        await cluster.stop([broker])
        prepare = ("migrate offline prepare", broker.config, f"--manifest {MANIFEST}")
        await self._refuses("`prepare` has not", *prepare)
        copy.unlink()
        configs = [one.config for one in cluster.brokers]
        await site.quorate("migrate offline repair", *configs, f"--manifest {MANIFEST}")

    async def _verify(self) -> None:
        try:
            await self._site.quorate(
                f"migrate offline verify --manifest {MANIFEST} --bootstrap {self._cluster.bootstrap}",
                "--command-config admin.properties --wait 300 --timeout 120",
            )
        except Refused as error:
            self._faults.append(error.text())

    async def _go_on(self, before: View) -> View:
        """Clients write, commit and create. Returns their view."""
        site = self._site
        await site.facts("topic", "later", "1:2,2:1", "retention.ms=-1")
        for topic in ("later", "archive"):
            await site.facts("send", topic, 40, 0, "none")
        await site.facts("commit", "auditors", "later", 11)
        await site.ask("consume", 25)
        view = await self._look()
        wanted = int(before["messages archive-0"].split()[0]) + 20
        if not view["messages archive-0"].startswith(f"{wanted} "):
            self._faults.append(f"archive-0 should have {wanted} messages now: {view['messages archive-0']}")
        return view

    async def _go_back(self) -> None:
        site, cluster = self._site, self._cluster
        returns_to = release_with_sasl(self._drawn.returns_to)
        to = f"--release {returns_to.version}"
        await cluster.stop(cluster.brokers)
        await site.quorate(
            f"snapshot save last.backup --bootstrap {','.join(one.address for one in cluster.controllers)}",
            "--command-config admin.properties --timeout 120",
        )
        for broker in cluster.brokers:
            dry_run = ("migrate offline revert", broker.config, to, "--dry-run")
            text = broker.config.read_text()
            if "SimpleAclAuthorizer" in text and not returns_to.is_before(3, 0):
                await self._refuses("SimpleAclAuthorizer", *dry_run)
                broker.config.write_text(re.sub(r"auth\.Simple(AclAuthorizer)", r"authorizer.\1", text))
            await site.quorate(*dry_run)
        await cluster.stop(cluster.controllers)
        await site.quorate(
            f"migrate offline revert --manifest {MANIFEST} --backup last.backup", to, self._zookeeper
        )
        for broker in cluster.brokers:
            await site.quorate("migrate offline revert", broker.config, to)


def _is_inherited_by_later(name: str) -> bool:
    """The topic that is created in KRaft mode has no earlier values to compare with."""
    return name.startswith("config topic later ") and not name.endswith(" retention.ms")


def _with_old_configs(between: View, before: View) -> View:
    """The data of KRaft mode, and the configs of ZooKeeper mode."""
    old = {name: value for name, value in before.items() if name.startswith(("config ", "new topic"))}
    new = {name: value for name, value in between.items() if not name.startswith("config ")}
    later = {name: value for name, value in between.items() if name.startswith("config topic later ")}
    return new | old | later
