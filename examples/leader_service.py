"""An asyncio service of which one copy does a job. Every copy says who leads. See docs/coordination.md.

    python leader_service.py HOSTS NAME

Start it in several terminals, and end or pause the leader.
"""

import asyncio
import contextlib
import signal
import sys

import quorate

ELECTION = "/examples/cleaner"


async def clean(token: int) -> None:
    """Stands for the job. A real one passes the token to the store that it changes."""
    while True:
        say(f"cleaning with token {token}")
        await asyncio.sleep(1)


async def lead_when_elected(coordinator: quorate.Coordinator, name: str) -> None:
    async for tenure in coordinator.election(ELECTION, name=name):
        async with tenure:
            await clean(tenure.token)
        say("the leadership is lost")


async def report_leaders(coordinator: quorate.Coordinator) -> None:
    async for leader in coordinator.leaders(ELECTION):
        say("nobody leads" if leader is None else f"{leader.name} leads")


async def serve(hosts: str, name: str) -> None:
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with quorate.Coordinator(hosts) as coordinator, asyncio.TaskGroup() as group:
        leading = group.create_task(lead_when_elected(coordinator, name))
        reporting = group.create_task(report_leaders(coordinator))
        await stopping.wait()
        leading.cancel()  # it resigns, so the next copy leads at once
        reporting.cancel()


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(serve(*sys.argv[1:]))
