"""A reload reads all files of a keystore, and never stands between the former one and its use."""

import os
import ssl
import threading

import pytest

from quorate.cluster.client_settings import load_client_settings
from quorate.cluster.zookeeper_settings import zookeeper_settings
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.server.config.files import read
from quorate.zookeeper.client.session import Handler
from tests.rigs.pki import authority, handshake, issue, p12
from tests.rigs.waiting import until

AUTHORITY = authority("authority")


def client_file(home, prefix, switch):
    (home / "client.properties").write_text(
        f"{switch}\nconfig.providers=dir\n"
        "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n"
        f"{prefix}ssl.keystore.location={home}/store.p12\n{prefix}ssl.keystore.password=${{dir:{home}:password}}\n"
        f"{prefix}ssl.truststore.location={home}/trusted.pem\n"
    )
    return home / "client.properties"


def member(home):
    (home / "myid").write_text("1")
    (home / "zoo.cfg").write_text(
        f"dataDir={home}\nclientPort=0\nserver.1=127.0.0.1:2888:3888\nserver.2=127.0.0.1:2889:3889\nsslQuorum=true\n"
        f"ssl.quorum.keyStore.location={home}/store.p12\nssl.quorum.keyStore.passwordPath={home}/password\n"
        f"ssl.quorum.trustStore.location={home}/trusted.pem\n"
    )
    (contexts,) = read_zoo_cfg(home / "zoo.cfg")[0].certificates.values()
    return contexts.client


def kafka_client(home):
    return ClientAuthenticator(
        load_client_settings(client_file(home, "", "security.protocol=SSL")).security
    ).tls.client


def zookeeper_client(home):
    given = read(client_file(home, "zookeeper.", "zookeeper.ssl.client.enable=true"))
    return Handler(zookeeper_settings("127.0.0.1:2181", given, 1000, warn=list), None).tls_context


def write_store(home, name):
    (home / "store.p12").write_bytes(p12(issue(name, AUTHORITY), password=f"of-{name}"))


@pytest.fixture(params=[member, kafka_client, zookeeper_client])
async def presented(request, tmp_path, monkeypatch):
    """Returns the name in the certificate with which the next connection is made."""
    monkeypatch.setattr("quorate.network.security.tls_contexts.READ_EVERY_MS", 0)
    (tmp_path / "trusted.pem").write_text(AUTHORITY.pem)
    (tmp_path / "server.pem").write_text(issue("server", AUTHORITY).keystore())
    (tmp_path / "password").write_text("of-first\n")
    write_store(tmp_path, "first")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "server.pem")
    server.load_verify_locations(cadata=AUTHORITY.pem)
    server.verify_mode = ssl.CERT_REQUIRED
    next_context = request.param(tmp_path)

    def presented():
        return handshake(next_context(), server)[1].getpeercert()["subject"][0][0][1]

    assert presented() == "first"
    return presented


@pytest.mark.sampled(1)
async def test_a_store_and_its_password_are_renewed_in_either_order(presented, tmp_path):
    write_store(tmp_path, "second")
    assert presented() == "first"
    (tmp_path / "password").write_text("of-second\n")
    await until(lambda: presented() == "second", every_s=0.1)

    (tmp_path / "password").write_text("of-third\n")
    assert presented() == "second"
    write_store(tmp_path, "third")
    await until(lambda: presented() == "third", every_s=0.1)


@pytest.mark.sampled(1)
async def test_a_store_is_renewed_with_the_last_password_if_its_file_was_removed(presented, tmp_path):
    write_store(tmp_path, "second")
    (tmp_path / "password").write_text("of-second\n")
    await until(lambda: presented() == "second", every_s=0.1)

    (tmp_path / "password").unlink()
    (tmp_path / "store.p12").write_bytes(p12(issue("third", AUTHORITY), password="of-second"))

    await until(lambda: presented() == "third", every_s=0.1)


def test_files_that_stay_silent_count_as_a_refused_renewal(tmp_path):
    (tmp_path / "trusted.pem").write_text(AUTHORITY.pem)
    (tmp_path / "password").write_text("of-first")
    write_store(tmp_path, "first")
    contexts = member(tmp_path).__self__
    responds = threading.Event()
    read_stores = contexts._read
    contexts._read = lambda: responds.wait() and read_stores()

    refused = []
    for now_s in (0, 1, 60):
        contexts._renew_in_thread(now_s)
        refused.append(contexts.has_refused_renewal)
    responds.set()
    contexts._renewal.join()

    assert (refused, contexts.has_refused_renewal) == ([False, False, True], False)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("name", ["password", "store.p12", "trusted.pem"])
async def test_a_file_that_is_missing_or_silent_holds_up_no_connection(presented, tmp_path, name):
    (tmp_path / name).unlink()
    assert presented() == "first"

    os.mkfifo(tmp_path / name)
    with (tmp_path / name).open("r+b", buffering=0):  # A reader waits until this writer has left.
        assert [presented(), presented()] == ["first", "first"]
        (tmp_path / name).unlink()


async def test_a_zookeeper_client_takes_a_valid_certificate_of_an_authority_that_only_servers_trust(tmp_path):
    (tmp_path / "trusted.pem").write_text(AUTHORITY.pem)
    (tmp_path / "password").write_text("of-first")
    write_store(tmp_path, "first")
    next_context = zookeeper_client(tmp_path)
    first = next_context()

    (tmp_path / "store.p12").write_text(issue("early", AUTHORITY, days=(1, 9)).keystore())
    assert next_context() is first
    (tmp_path / "store.p12").write_text(issue("second", authority("of clients")).keystore())
    await until(lambda: next_context() is not first, every_s=0.1)
