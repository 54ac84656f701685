"""`quorate cluster`: checks a cluster's health and which nodes may stop, prints its id, and writes a report."""

from quorate.admin.client.quorum_view import check_reachable
from quorate.admin.client.reader import ClusterReader
from quorate.cli.commands.cluster import report
from quorate.cli.commands.cluster.bug_report.command import write_report
from quorate.cli.commands.cluster.ok_to_stop import ok_to_stop
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.options import command_group
from quorate.metadata.command_errors import Refused, Unhealthy
from quorate.procedures.health.full_disks import add_full_disks
from quorate.procedures.health.old_brokers import add_old_brokers
from quorate.procedures.health.problems import problems_of, unreachable_nodes
from quorate.procedures.health.risks import add_risks
from quorate.procedures.health.survey import survey_cluster

app = command_group("Check the cluster's health, or whether nodes may stop.")
app.command("ok-to-stop")(ok_to_stop)
app.command("report")(write_report)


@app.command("id")
@cluster_command
async def cluster_id(session: CommandSession) -> None:
    """Prints the cluster id.

    Waits up to --timeout for an active controller, so a script can run it while a new quorum is still bootstrapping.
    """
    view = await session.client.describe(session.timeout_ms, needs_controller=True)
    view.check_has_id()
    session.printer.show({"cluster_id": view.cluster_id}, view.cluster_id or "")


@app.command("health")
@cluster_command
async def health(session: CommandSession) -> None:
    """Shows whether anything is wrong with the cluster.

    Checks the voters, the brokers with their disks, lists of controllers, SCRAM users and min.insync.replicas, the
    partitions and the running moves. Each problem is a cause, with its consequences and a remedy. If it finds none, but
    lacks a fact that could show one, it cannot tell: a running node may be out of this host's reach, or an ACL may hide
    a topic. Warnings, such as that of a disk above 85 %, do not change the exit code.

    Exit code 10 if there is a problem, 1 if it cannot tell, and 3 if no node responds.
    """
    reader = ClusterReader(session)
    survey = await survey_cluster(reader)
    if survey.quorum is not None:
        check_reachable(survey.quorum)
    await add_old_brokers(session, survey)
    await add_full_disks(reader, survey)
    await add_risks(reader, survey)
    problems = problems_of(survey)
    session.printer.show(report.document(survey, problems), *report.lines(survey, problems))
    if problems:
        raise Unhealthy("The cluster is not healthy.")
    if not survey.is_complete:
        facts = dict.fromkeys([*survey.unchecked, *(node.kind for node in unreachable_nodes(survey))])
        raise Refused(
            "Cannot tell whether the cluster is healthy.", why=f"not all {', '.join(facts)} could be checked"
        )
