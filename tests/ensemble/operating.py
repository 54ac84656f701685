"""What an operator does to members: HTTP requests, commands, and a recovery in place."""

import json
import urllib.error
import urllib.request
from functools import partial

import trio

from quorate.procedures.recovery import recover, sources
from quorate.procedures.recovery.new_ensemble import recover_member
from tests.rigs.commands import quorate
from tests.rigs.zookeeper_client import PATIENCE_S

PATIENT = {"quorate.fetch.timeout.ms": 4000, "quorate.snapshot.after.bytes": 4096}


async def get(port, path):
    def ask():
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            response = opener.open(f"http://127.0.0.1:{port}{path}", timeout=PATIENCE_S)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read().decode()

    with trio.fail_after(PATIENCE_S):
        while True:
            try:
                return await trio.to_thread.run_sync(ask)
            except OSError:
                await trio.sleep(0.02)


async def run(*words):
    return await trio.to_thread.run_sync(partial(quorate, *map(str, words)))


async def document(*words):
    ran = await run(*words, "--output", "json")
    assert ran.code == 0, ran.err
    return json.loads(ran.out)


def choice_of(*directories):
    return recover.choose(sources.read_sources(directories), None, 0)


def recover_in_place(directory, into=None):
    choice = choice_of(directory)
    return recover_member(directory, choice.info, choice.tree, choice.epoch << 32, into)
