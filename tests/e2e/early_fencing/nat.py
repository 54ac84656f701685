"""Runs Kafka brokers behind a NAT router. test_nat.py starts this program in an empty network namespace.

this namespace               router                      private network
the controller, a broker --- masquerades, and forwards --- a broker with that port,
                             one port                    and one without
"""

import pathlib
import subprocess
import sys
from typing import Final

import trio

from tests.e2e.early_fencing.cluster import ProbedCluster
from tests.e2e.mixed.cluster import Cell
from tests.rigs.namespaces import other_namespace
from tests.rigs.nodes import Kind, Node

_CONTROLLER_HOST: Final = "192.0.2.1"
_ROUTER_OUTSIDE: Final = "192.0.2.2"
_ROUTER_INSIDE: Final = "198.51.100.1"
_PRIVATE_HOST: Final = "198.51.100.2"


class _RoutedCluster(ProbedCluster):
    """Its only controller is reachable from the other namespaces."""

    @property
    def bootstrap_controllers(self) -> str:
        (place,) = self.places.values()
        return f"{_CONTROLLER_HOST}:{place.port}"

    def new_voter_list(self) -> str:
        return super().new_voter_list().replace("127.0.0.1", _CONTROLLER_HOST)

    def settings(self, node: Node) -> dict[str, str]:
        name = "CONTROLLER" if node.kind is Kind.QUORATE else "PLAINTEXT"
        is_private = node.id in self.layout.broker_ids[1:]
        host = _ROUTER_OUTSIDE if is_private else _CONTROLLER_HOST
        return super().settings(node) | {
            "listeners": f"{name}://0.0.0.0:{node.place.port}",
            "advertised.listeners": f"{name}://{host}:{node.place.port}",
        }


def _enter(namespace: int) -> list[str]:
    return ["nsenter", "--net", f"--target={namespace}"]


def _run(namespace: int | None, *commands: str) -> None:
    prefix = [] if namespace is None else _enter(namespace)
    subprocess.run([*prefix, "sh", "-ec", "\n".join(commands)], check=True)


def _interface(name: str, address: str) -> str:
    return f"ip address add {address}/24 dev {name}; ip link set dev {name} up"


def _connect(router: int, private: int, forwarded_port: int) -> None:
    _run(
        None,
        f"ip link add name uplink type veth peer name outside netns {router}",
        _interface("uplink", _CONTROLLER_HOST),
    )
    _run(
        router,
        f"ip link add name inside type veth peer name uplink netns {private}",
        _interface("outside", _ROUTER_OUTSIDE),
        _interface("inside", _ROUTER_INSIDE),
        "echo 1 > /proc/sys/net/ipv4/ip_forward",
        "nft add table router",
        "nft 'add chain router outbound { type nat hook postrouting priority srcnat; }'",
        "nft 'add chain router inbound { type nat hook prerouting priority dstnat; }'",
        "nft 'add chain router faults { type filter hook forward priority filter; }'",
        "nft add rule router outbound oifname outside masquerade",
        f"nft add rule router inbound tcp dport {forwarded_port} dnat to {_PRIVATE_HOST}",
    )
    _run(private, _interface("uplink", _PRIVATE_HOST), f"ip route add default via {_ROUTER_INSIDE}")


async def _check(directory: pathlib.Path, router: int, private: int) -> None:
    async with _RoutedCluster(
        directory, Cell(controller_kind=Kind.QUORATE, controllers=1, brokers=3)
    ) as cluster:
        await cluster.start(with_brokers=False)
        (controller,) = cluster.voters
        _, forwarded, hidden = cluster.brokers
        _connect(router, private, forwarded.place.port)
        for broker in (forwarded, hidden):
            broker.command = [*_enter(private), *broker.command]
        for broker in cluster.brokers:
            await broker.start()
        await cluster.until_availability(available=2, unreachable=1)

        # The hidden broker now looks crashed: its connections are reset, and the router refuses its port.
        _run(router, f"nft add rule router faults tcp sport {controller.place.port} reject with tcp reset")
        verdict = f"broker {forwarded.id} has disconnected, but is not fenced early"
        await cluster.until(lambda: controller.has_logged(verdict), verdict)
        assert await cluster.fenced_ids() == set()

        await hidden.crash()
        await cluster.crash_and_await_fence(forwarded)
        assert await cluster.fenced_ids() == {forwarded.id}


def main(directory: str) -> None:
    if subprocess.run(["ip", "route"], capture_output=True, check=True).stdout:
        raise SystemExit("This program changes the network, so it runs only in an empty network namespace.")
    with other_namespace() as router, other_namespace() as private:
        trio.run(_check, pathlib.Path(directory), router, private)


if __name__ == "__main__":
    main(sys.argv[1])
