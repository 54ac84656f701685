"""A stopped cluster of two brokers, as znodes and inventories. Tests change one thing in it."""

import json
from collections.abc import Sequence
from typing import Any

from quorate.disks.kafka_disks.inventory import DirectoryInventory, Inventory, Replica
from quorate.metadata.findings import Finding, Severity
from quorate.metadata.image.partition import PartitionRegistration
from quorate.procedures.offline_migration.conversion import Conversion, ConversionRequest, convert
from quorate.procedures.offline_migration.formats import Controller, ControllersOf, Target
from quorate.zookeeper.znodes import Znode
from tests.zookeeper.kafka_znodes.trees import Content, made

CLUSTER = "k3hT0mWcQ1uV8yZb5xN2Lg"
ORDERS_ID = "o9HJ8Ft-TCKaEAwvbo1LFw"
OTHER_ID = "b9HJ8Ft-TCKaEAwvbo1LFw"
TOPIC = "/brokers/topics/orders"
STATE = f"{TOPIC}/partitions/0/state"
CONFIG = "/config/topics/orders"
STOPPED_MS = 1_718_000_000_000
ORDERS = Replica("orders", 0, ORDERS_ID, leader_epoch=9, end_offset=100, producer_id=5001, message_format=2)


def state(leader: int = 2, isr: Sequence[int] = (1, 2), epoch: int = 9) -> tuple[str, int]:
    members = {"version": 1, "leader": leader, "leader_epoch": epoch, "controller_epoch": 57, "isr": isr}
    return json.dumps(members), 31


def topic(replicas: Sequence[int] = (1, 2), **members: Any) -> str:
    return json.dumps({"version": 3, "partitions": {"0": replicas}, "topic_id": ORDERS_ID} | members)


def config(values: dict[str, str]) -> str:
    return json.dumps({"version": 1, "config": values})


def tree(more: Content | None = None, *without: str) -> dict[str, Znode]:
    content: Content = {
        "/cluster/id": f'{{"version":"1","id":"{CLUSTER}"}}',
        "/controller_epoch": ("57", 57),
        "/brokers/ids": None,
        TOPIC: topic(),
        STATE: state(),
        CONFIG: config({"retention.ms": "86400000"}),
        "/admin/delete_topics": None,
        "/latest_producer_id_block": '{"version":1,"broker":2,"block_start":"5000","block_end":"5999"}',
        **(more or {}),
    }
    return made({path: data for path, data in content.items() if path not in without})


def directory(*replicas: Replica, **changes: Any) -> DirectoryInventory:
    return DirectoryInventory(**{"path": "/data", "fingerprint": "f", "replicas": replicas} | changes)


def broker(id: int, *replicas: Replica, **changes: Any) -> Inventory:
    fields = {
        "cluster_id": CLUSTER,
        "config": {},
        "taken_at_ms": STOPPED_MS + 1,
        "directories": (directory(*replicas or (ORDERS,)),),
    }
    return Inventory(
        broker_id=id, host=f"b{id}.example", server_properties="server.properties", **fields | changes
    )


def order(*inventories: Inventory, **changes: Any) -> ConversionRequest:
    fields = {
        "target": Target.KAFKA_4_4,
        "controllers_of": ControllersOf.QUORATE,
        "controllers": (Controller(id=100, host="c.example", port=9093),),
    }
    return ConversionRequest(inventories=inventories or (broker(1), broker(2)), **fields | changes)


def converting(znodes: dict[str, Znode] | None = None, *inventories: Inventory, **changes: Any) -> Conversion:
    return convert(znodes or tree(), order(*inventories, **changes))


def found(issues: Sequence[Finding], severity: Severity) -> list[tuple[str, str]]:
    return [(one.code, one.path) for one in issues if one.severity is severity]


def blockers(done: Conversion) -> list[tuple[str, str]]:
    assert done.manifest is None
    assert all(one.remedy for one in done.issues if one.severity is Severity.BLOCKER)
    return found(done.issues, Severity.BLOCKER)


def warnings(done: Conversion) -> list[tuple[str, str]]:
    assert done.manifest is not None, done.issues
    announced = found(done.issues, Severity.WARNING)
    assert {one for one in announced if one[1] != "the controllers' files"} <= {
        (one.code, one.where) for one in done.manifest.notices
    }
    return announced


def partition(done: Conversion) -> PartitionRegistration:
    assert done.image is not None, done.issues
    return done.image.topics.by_name("orders").partition(0)
