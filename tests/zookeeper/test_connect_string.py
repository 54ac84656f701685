"""Commands, brokers and controllers read a connect string alike."""

import pytest
from kazoo.hosts import collect_hosts

from quorate.controller.mixed.compared_settings import CHROOT, ComparedSettings
from quorate.zookeeper.client.server_addresses import why_invalid_hosts
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper_mode.settings import split_connect


@pytest.mark.parametrize(
    ("text", "servers", "chroot"),
    [
        ("a:1/", [("a", 1)], ""),
        ("a:1 , b,", [("a", 1), ("b", 2181)], ""),
        ("a:1,,b:2,/my kafka", [("a", 1), ("b", 2)], "/my kafka"),
        ("[::1]/kafka", [("::1", 2181)], "/kafka"),
    ],
)
def test_the_spellings_of_the_java_client_are_accepted(text, servers, chroot):
    assert why_invalid_hosts(text) is None
    assert collect_hosts(ConnectSettings(hosts=text).hosts) == (servers, chroot or None)
    assert split_connect(text)[1] == chroot


@pytest.mark.parametrize("text", ["/", ",/kafka", "a:1//", "a:1/kafka/", "a:1/a//b", "a:1 b:2"])
def test_a_malformed_connect_string_is_rejected(text):
    assert why_invalid_hosts(text)


def test_a_final_slash_is_no_difference_between_controllers():
    assert ComparedSettings.of(1, {CHROOT: "a:1/kafka/"}).values[CHROOT] == "/kafka"
