"""Apache's shell, zkCli, on a follower. The expected output is that on Apache's ensemble, except for quotas."""

import pathlib
import re
import subprocess

import pytest

from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, QUICK_START, class_path
from tests.rigs.zookeeper_servers import WITHIN_S, Command, apache, ensemble, quorate

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_STAT = """cZxid = ZXID
ctime = TIME
mZxid = ZXID
mtime = TIME
pZxid = ZXID
cversion = 2
dataVersion = {}
aclVersion = 0
ephemeralOwner = 0x0
dataLength = {}
numChildren = 2"""
SESSION = {
    "create /a one": "Created /a",
    "create -s /a/s two": "Created /a/s0000000000",
    "create -e /a/e three": "Created /a/e",
    "create /a/e/child": "Ephemerals cannot have children: /a/e/child",
    "get -s /a": "one\n" + _STAT.format(0, 3),
    "set -v 0 /a four": "",
    "set -v 0 /a five": "version No is not valid : /a",
    "ls -R /a": "/a\n/a/e\n/a/s0000000000",
    "stat /a": _STAT.format(1, 4),
    "addauth digest u:p": "",
    "setAcl /a/e auth::cdrwa": "",
    "getAcl /a/e": "'digest,'u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=\n: cdrwa",
    "sync /a": "Sync is OK",
    "config": "".join(f"server.{id}=ADDRESS:participant\n" for id in (1, 2, 3)) + "version=VERSION",
    "get -w /a": "four",
    "removewatches /a": "",
    "addWatch -m PERSISTENT_RECURSIVE /a": "",
    "create -c /container x": "Created /container",
    "create -t 600000 /ttl x": "Created /ttl",
    "getEphemerals /": "[/a/e]",
    "getAllChildrenNumber /a": "2",
    "whoami": "Auth scheme: User\nip: 127.0.0.1\ndigest: u",
    "deleteall /a": "",
    "sync /": "Sync is OK",  # its callback follows the events
    "ls /": "[container, ttl, zookeeper]",
}
QUOTAS = {
    "setquota -n 5 /ttl": "KeeperErrorCode = Unimplemented for /zookeeper/quota/ttl",
    "listquota /ttl": "absolute path is /zookeeper/quota/ttl/zookeeper_limits\nquota for /ttl does not exist.",
}
EVENTS = [
    "DataWatchRemoved path:/a zxid: -1",
    "NodeDeleted path:/a zxid: ZXID",
    "NodeDeleted path:/a/e zxid: ZXID",
    "NodeDeleted path:/a/s0000000000 zxid: ZXID",
    "None path:null zxid: -1",
]
_VARYING = {
    r"(?<=Zxid = )0x\w+|(?<=zxid: )\d+": "ZXID",
    r"(?<=time = ).*": "TIME",
    r"127\.0\.0\.1:\d+:\d+": "ADDRESS",
    r"(?<=version=)\w+": "VERSION",
}
_EVENT = re.compile(r"WatchedEvent state:SyncConnected type:(.*)")
_NOISE = ("SLF4J", "Connecting to", "Welcome", "JLine", "WATCHER::", "WatchedEvent")


@pytest.mark.parametrize(
    ("server", "session"),
    [(quorate, SESSION | QUOTAS), pytest.param(apache, SESSION, marks=pytest.mark.full)],
    ids=["quorate", "apache"],
)
def test_zkcli_prints_the_expected_answers(
    tmp_path: pathlib.Path, server: Command, session: dict[str, str]
) -> None:
    needs("mvn")
    shell = [
        "java",
        *QUICK_START,
        "-cp",
        class_path(CURATOR, CURATOR_POM),
        "org.apache.zookeeper.ZooKeeperMain",
    ]

    with ensemble(tmp_path, server) as members:
        follower = max(members, key=lambda member: member.mode() == "follower")
        said = subprocess.run(
            [*shell, "-server", follower.address],
            input="".join(f"{line}\n" for line in session),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=WITHIN_S,
            check=False,
        ).stdout

    for pattern, name in _VARYING.items():
        said = re.sub(pattern, name, said)
    answers = [line for line in said.splitlines() if line and not line.startswith(_NOISE)]
    assert answers == [line for answer in session.values() for line in answer.splitlines()]
    assert sorted(_EVENT.findall(said)) == EVENTS
