"""Lists the subcommands of `quorate quorum`, which show the quorum's status, check a new controller or a disaster
recovery, move the leadership, and change the voters.
"""

from quorate.cli.terminal.lazy import Entry, lazy_group

app = lazy_group(
    (
        Entry("status", "Shows the quorum's status.", "quorum.status:status"),
        Entry(
            "check-recovery",
            "Checks that a recovery or restore is finished.",
            "quorum.check_recovery:check_recovery",
        ),
        Entry("describe", "Describes the quorum as kafka-metadata-quorum does.", "quorum.describe:describe"),
        Entry("watch", "Prints the quorum status periodically.", "quorum.status:watch"),
        Entry("move-leader", "Makes a voter the leader of the quorum.", "quorum.move_leader:move_leader"),
        Entry(
            "check-controller",
            "Checks if a controller can join a Kafka quorum.",
            "quorum.check:check_controller",
        ),
        Entry("add-controller", "Adds a controller as a voter.", "quorum.voters:add_controller"),
        Entry(
            "remove-controller", "Removes a controller from the voters.", "quorum.voters:remove_controller"
        ),
        Entry(
            "replace-controller",
            "Replaces a voter's old directory with its new one.",
            "quorum.voters:replace_controller",
        ),
        Entry(
            "unregister-controller",
            "Unregisters a permanently removed controller.",
            "quorum.voters:unregister_controller",
        ),
    ),
    help="Show quorum status; move the leader; change the voters.",
    add_completion=False,
)
