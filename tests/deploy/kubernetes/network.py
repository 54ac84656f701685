"""Simulates cluster DNS with its cache, and the proxies of Services, from the real EndpointSlices."""

import contextlib
import random
import select
import socket
import struct
import time

from tests.deploy.kubernetes.control_plane import GATEWAY, SERVICE_RANGE, ControlPlane
from tests.deploy.kubernetes.host import shell, start_thread

_HEADER_BYTES, _TYPE_A, _NO_ERROR, _NO_SUCH_NAME = 12, 1, 0x8580, 0x8583


class Network:
    def __init__(self, plane: ControlPlane, dns_cache_s: int) -> None:
        self._plane = plane
        self._dns_cache_s = dns_cache_s
        self._cache: dict[tuple[str, ...], tuple[float, list[str]]] = {}
        self._listeners: dict[tuple[str, int], socket.socket] = {}

    def start(self) -> None:
        shell(
            f"ip link set lo up; ip addr add {GATEWAY}/32 dev lo; ip route add local {SERVICE_RANGE} dev lo",
            "ip route add blackhole 10.244.0.0/16",  # Packets to a pod's former address vanish.
            "echo 1 > /proc/sys/net/ipv4/ip_forward",
        )
        start_thread(self._serve_dns)

    def update_services(self) -> None:
        """A Service without ready pods refuses connections. Open connections stay."""
        wanted = {
            (service["spec"]["clusterIP"], port["port"]): key
            for key, service in self._plane.objects["services"].items()
            if service["spec"]["clusterIP"] != "None" and self.endpoints(*key)
            for port in service["spec"]["ports"]
        }
        for address in self._listeners.keys() - wanted:
            self._listeners.pop(address).shutdown(socket.SHUT_RDWR)
        for address in wanted.keys() - self._listeners:
            self._listeners[address] = socket.create_server(address, reuse_port=True)
            start_thread(self._accept, self._listeners[address], wanted[address], address[1])

    def endpoints(self, namespace: str, service: str) -> list[dict]:
        return [
            endpoint
            for part in self._plane.objects["endpointslices"].values()
            if part["metadata"]["namespace"] == namespace
            and part["metadata"]["labels"].get("kubernetes.io/service-name") == service
            for endpoint in part.get("endpoints") or []
            if endpoint["conditions"].get("ready")
        ]

    def _accept(self, listener: socket.socket, service: tuple[str, str], port: int) -> None:
        with contextlib.suppress(OSError), listener:
            while True:
                start_thread(self._forward, listener.accept()[0], service, port)

    def _forward(self, client: socket.socket, service: tuple[str, str], port: int) -> None:
        with contextlib.suppress(OSError, IndexError), client:
            host = random.choice(self.endpoints(*service))["addresses"][0]
            with socket.create_connection((host, port)) as server:
                other_end = {client: server, server: client}
                while True:
                    for source in select.select(other_end, [], [])[0]:
                        if not (data := source.recv(2**16)):
                            return
                        other_end[source].sendall(data)

    def _resolve(self, labels: tuple[str, ...]) -> list[str]:
        if len(labels) < 5 or labels[-3:] != ("svc", "cluster", "local"):
            return []
        *host, name, namespace = labels[:-3]
        service = self._plane.objects["services"].get((namespace, name))
        if service and service["spec"]["clusterIP"] != "None":
            return [] if host else [service["spec"]["clusterIP"]]
        endpoints = self.endpoints(namespace, name)
        return [
            endpoint["addresses"][0] for endpoint in endpoints if host in ([], [endpoint.get("hostname")])
        ]

    def _serve_dns(self) -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as server:
            server.bind((GATEWAY, 53))
            while True:
                with contextlib.suppress(OSError):
                    query, client = server.recvfrom(2048)
                    server.sendto(self._answer(query), client)

    def _answer(self, query: bytes) -> bytes:
        offset, labels = _HEADER_BYTES, ()
        while length := query[offset]:
            labels += (query[offset + 1 : offset + 1 + length].decode().lower(),)
            offset += 1 + length
        expiry, addresses = self._cache.get(labels, (0, []))
        if expiry <= time.monotonic():
            addresses = self._resolve(labels)
            self._cache[labels] = time.monotonic() + self._dns_cache_s, addresses
        wants_ipv4 = int.from_bytes(query[offset + 1 : offset + 3]) == _TYPE_A
        # A pointer to the question's name, the type, the class, the time to live, and the length.
        prefix = struct.pack(">HHHIH", 0xC000 + _HEADER_BYTES, _TYPE_A, 1, 5, 4)
        records = [prefix + socket.inet_aton(address) for address in addresses if wants_ipv4]
        header = struct.pack(">5H", _NO_ERROR if addresses else _NO_SUCH_NAME, 1, len(records), 0, 0)
        return query[:2] + header + query[_HEADER_BYTES : offset + 5] + b"".join(records)
