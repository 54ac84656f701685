"""The cost of TLS, logins and ACLs: durable writes in plaintext and under SASL_SSL, in one run."""

import pathlib
from typing import Any

import attrs

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, leader_of
from quorate.admin.client.client_settings import load_client_settings
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permission, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import open_client
from quorate.metadata.network.connection import ClientSecurity
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest
from tests.secured import USER, Secured, login_entry, secured

CLIENTS = (1, 16, 64)
ACLS = 1_000
"""In addition to the ACL that lets the client write."""
ROUNDS = 2
"""The modes take turns, so that a machine that slows down slows both."""


async def run(directory: pathlib.Path, *, seconds: float) -> dict[str, Any]:
    """Three controllers as processes; IncrementalAlterConfigs by a client that has logged in."""
    baseline = await machine.measure(directory)
    modes = {mode: secured(mode, directory / f"{mode}-files") for mode in ("plaintext", "sasl_ssl")}
    found: dict[str, list[list[load.Result]]] = {mode: [] for mode in modes}
    for round_ in range(ROUNDS):
        for mode, security in modes.items():
            found[mode].append(await _loads(directory / f"{mode}-{round_}", security, seconds))
    best = {
        mode: [max(rows, key=lambda one: one.per_s) for rows in zip(*runs, strict=True)]
        for mode, runs in found.items()
    }
    return {
        "machine": attrs.asdict(baseline),
        "plaintext": [one.summary("writes") for one in best["plaintext"]],
        "sasl_ssl_with_acls": [one.summary("writes") for one in best["sasl_ssl"]],
        "sasl_ssl_over_plaintext": {
            f"{plain.clients} clients": safe.per_s / plain.per_s
            for plain, safe in zip(best["plaintext"], best["sasl_ssl"], strict=True)
        },
    }


async def _create_acls(leader: Address, login: ClientSecurity) -> None:
    """Creates many ACLs, one of which lets the user write."""
    mine = AclCreation(
        resource_type=Resource.CLUSTER,
        resource_name=CLUSTER_NAME,
        principal=f"User:{USER}",
        host="*",
        operation=Operation.ALTER_CONFIGS,
        permission_type=Permission.ALLOW,
    )
    others = (
        attrs.evolve(mine, resource_type=Resource.TOPIC, resource_name=f"topic-{number}")
        for number in range(ACLS)
    )
    async with open_client([leader], security=login) as client:
        response = await client.call_controller(CreateAclsRequest(creations=(mine, *others)), 30_000)
    if any(one.error_code is not ErrorCode.none for one in response.results):
        raise load.LoadFailed(f"ACLs were not created: {response}")


def _login_of_user(directory: pathlib.Path, security: Secured) -> ClientSecurity:
    path = directory / "user.properties"
    settings = {**security.client_settings, "sasl.jaas.config": login_entry(USER)}
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return load_client_settings(path).login()


async def _loads(directory: pathlib.Path, security: Secured, seconds: float) -> list[load.Result]:
    async with fresh_cluster(directory, controllers=3, brokers=0, security=security) as cluster:
        leader = await leader_of(cluster)
        login = cluster.files.login()
        if security.mode != "plaintext":
            await _create_acls(leader, login)
            login = _login_of_user(directory, security)
        return [
            await load.closed_loop(leader, clients=clients, seconds=seconds, login=login)
            for clients in CLIENTS
        ]
