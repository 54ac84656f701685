"""`quorate cluster id`: prints the cluster id, for scripts that format Kafka brokers."""

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.options import command_group

app = command_group("Print the cluster id.")


@app.callback()
def _cluster() -> None:
    """Print the cluster id."""


@app.command("id")
@cluster_command
async def cluster_id(session: CommandSession) -> None:
    """Prints the cluster id.

    Waits up to --timeout for an active controller, so a script can run it while a new quorum is still bootstrapping.
    """
    view = await session.client.describe(session.timeout_ms, needs_controller=True)
    session.printer.show({"cluster_id": view.cluster_id}, view.cluster_id or "")
