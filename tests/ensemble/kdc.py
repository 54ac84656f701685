"""A Kerberos realm on loopback, with MIT's KDC. Its files are private, and no name is looked up."""

import contextlib
import importlib.util
import pathlib
import signal
import socket
import subprocess
from collections.abc import Iterator

import pytest

from tests.e2e.conftest import WITHIN_S, needs, skip
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until

REALM = "EXAMPLE.TEST"
SERVER = "zookeeper/127.0.0.1"
OUTAGES = ("silent", "refusing")
AMBARI = {
    "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "jaasLoginRenew": "3600000",
    "kerberos.removeHostFromPrincipal": "true",
    "kerberos.removeRealmFromPrincipal": "true",
}
"""The keys that Ambari adds to zoo.cfg for Kerberos."""
_KRB5_CONF = """[libdefaults]
default_realm = {realm}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
qualify_shortname = ""
rdns = false
udp_preference_limit = 1
[realms]
{realm} = {{
kdc = 127.0.0.1:{port}
}}
"""
_KDC_CONF = """[realms]
{realm} = {{
kdc_listen = 127.0.0.1:{port}
kdc_tcp_listen = 127.0.0.1:{port}
database_name = {directory}/database
key_stash_file = {directory}/stash
}}
[logging]
default = FILE:{directory}/kdc.log
"""


class Realm:
    def __init__(self, directory: pathlib.Path, port: int) -> None:
        self.directory = directory
        self.port = port
        self.krb5_conf = directory / "krb5.conf"
        self._kdc: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._kdc = subprocess.Popen(["krb5kdc", "-n"], stderr=subprocess.DEVNULL)
        wait_until(self.is_listening, "the KDC does not listen")

    def kill(self) -> None:
        if self._kdc is not None:
            self._kdc.kill()
            self._kdc.wait()

    @contextlib.contextmanager
    def outage(self, kind: str) -> Iterator[None]:
        """During the block the KDC is `silent`, or its port is `refusing`."""
        assert self._kdc is not None
        if kind == "silent":
            self._kdc.send_signal(signal.SIGSTOP)
        else:
            self.kill()
        try:
            yield
        finally:
            self.kill()
            self.start()

    def limit_tickets(self, principal: str, life_s: int) -> None:
        self.keytab(principal)
        run("kadmin.local", given=f'modprinc -maxlife "{life_s} seconds" {principal}\n')

    def change_key(self, principal: str, *, keeps_old: bool = False) -> None:
        keytab = self.keytab(principal)
        target = keytab if keeps_old else self.directory / "next.keytab"
        run("kadmin.local", given=f"ktadd -k {target} {principal}\n")
        target.replace(keytab)

    def keytab(self, principal: str) -> pathlib.Path:
        """Returns a keytab of the principal, which is added at the first call."""
        path = self.directory / f"{principal.replace('/', '_')}.keytab"
        if not path.exists():
            run("kadmin.local", given=f"addprinc -randkey {principal}\nktadd -k {path} {principal}\n")
        return path

    def jaas_entry(self, principal: str) -> str:
        """Returns a value for `sasl.jaas.config`."""
        return (
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
            f'keyTab="{self.keytab(principal)}" principal="{principal}@{REALM}";'
        )

    def jaas_file(self, section: str, principal: str, keytab: pathlib.Path | None = None) -> pathlib.Path:
        """Writes a JAAS file as Ambari does."""
        path = self.directory / f"{section}.jaas"
        path.write_text(
            f"{section} {{\ncom.sun.security.auth.module.Krb5LoginModule required\nuseKeyTab=true\nstoreKey=true\n"
            f'useTicketCache=false\nkeyTab="{keytab or self.keytab(principal)}"\n'
            f'principal="{principal}@{REALM}";\n}};\n'
        )
        return path

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


def run(*command: object, given: str = "") -> None:
    words = [str(word) for word in command]
    done = subprocess.run(words, input=given, capture_output=True, text=True, timeout=WITHIN_S)
    assert done.returncode == 0, done.stdout + done.stderr


@contextlib.contextmanager
def running_realm(directory: pathlib.Path) -> Iterator[Realm]:
    """During the block, this process and its children know no other realm, and no other ticket."""
    needs("krb5kdc")
    if importlib.util.find_spec("gssapi") is None:
        skip("the package gssapi is not installed")
    realm = Realm(directory, free_port())
    realm.krb5_conf.write_text(_KRB5_CONF.format(realm=REALM, port=realm.port))
    (directory / "kdc.conf").write_text(_KDC_CONF.format(realm=REALM, port=realm.port, directory=directory))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KRB5_CONFIG", str(realm.krb5_conf))
        patch.setenv("KRB5_KDC_PROFILE", str(directory / "kdc.conf"))
        patch.setenv("KRB5RCACHEDIR", str(directory))
        patch.setenv("KRB5CCNAME", f"FILE:{directory}/no-tickets")
        patch.setenv("KRB5_CLIENT_KTNAME", f"FILE:{directory}/no-keytab")
        run("kdb5_util", "create", "-s", "-P", "only-for-this-test")
        try:
            realm.start()
            yield realm
        finally:
            realm.kill()
