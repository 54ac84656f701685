"""One session of aiozk. test_libraries.py describes the commands; this library has no logins."""

import asyncio
import sys

from aiozk import WatchEvent, ZKClient, exc


def report(path: str) -> None:
    print("event", path, flush=True)


async def run(client: ZKClient, words: list[str]) -> object:
    match words:
        case ["ephemeral", path]:
            await client.create(path, ephemeral=True)
        case ["version", path]:
            return (await client.get(path))[1].version
        case ["set", path, version]:
            await client.set(path, "x", int(version))
        case ["watch", path]:
            client.session.add_watch_callback(WatchEvent.DATA_CHANGED, path, report)
            await client.get_data(path, watch=True)
        case _:
            raise ValueError(words)
    return ""


async def main() -> None:
    client = ZKClient(sys.argv[1], session_timeout=int(sys.argv[2]) // 1000)
    await client.start()
    print("ok", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            print("ok", await run(client, line.split()), flush=True)
        except exc.ZKError as error:
            print("error", repr(error), flush=True)


asyncio.run(main())
