"""Changes of every kind, made by commands, and the check that a feed has followed them."""

from tests.library.feed.model import WITHIN_S, Model, as_described, described
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until


def document_of(*words):
    """Runs a command in this process, and returns its JSON."""
    return call_main(*words, "--output", "json").checked().json()


def asking(bootstrap, *options):
    """Returns a function that runs a command line against this cluster."""
    return lambda line: document_of(*line.split(), "--bootstrap", bootstrap, "--timeout", WITHIN_S, *options)


def change_everything(ask, name):
    """Its last change creates the topic `name`."""
    ask(f"topics create --topic {name}-gone --replication-factor 1 --config retention.ms=7200000")
    ask(
        f"topics create --topic {name}-grown --partitions 2 --replication-factor 1 --config retention.ms=7200000"
    )
    ask(f"topics alter --topic {name}-grown --partitions 5")
    ask(f"configs alter --topic {name}-grown --add-config retention.ms=9000000")
    ask(f"acls add --allow-principal User:{name} --topic {name} --operation Read --operation Write")
    ask(f"acls remove --allow-principal User:{name} --topic {name} --operation Write --yes")
    ask(f"quotas alter --user {name} --add-config producer_byte_rate=100000")
    ask(f"topics delete --topic {name}-gone")
    ask(f"topics create --topic {name} --replication-factor 1")


def check_ends_with_the_clusters_metadata(model: Model, feed, ask):
    """Brokers lag, and may still change a partition, so the two sides are compared until they agree."""
    sides = []

    def agree():
        while (update := feed.poll(0)) is not None:
            model.apply(update)
        sides[:] = as_described(model), described(ask)
        return sides[0] == sides[1]

    wait_until(agree, lambda: f"the feed has {sides[0]}, and the cluster {sides[1]}", every_s=0.5)
