"""Records what each command answers to a name or an id that nothing knows. test_unknown_names.py runs the lines.

The unknown name is the last word of a line, so a line stands for the option before that word, or else for the command's
argument. Its text must occur in the output. The cluster has controller 1, brokers 101 and 102, and the topic `orders`.
No line stores anything under the name `absent`. The names in braces are fixtures of the test.
"""

from typing import Final

_ID: Final = "YWJzZW50LWFic2VudC1hYg"
_NO_TOPIC: Final = "UNKNOWN_TOPIC_OR_PARTITION"
_NO_BROKER: Final = "these are fenced or not registered: 999"
_RESTORE: Final = "history restore --at 1 --yes"
_ELECT: Final = "partitions elect-leaders --election-type preferred"
_PLAN: Final = "--reassignment-json-file"
_ACL_RESOURCES: Final = ("--topic", "--group", "--transactional-id", "--delegation-token", "--user-principal")
_RECOVERIES: Final = ("storage restore {restore}", "storage recover {recover}")

FAILS: Final = {
    "acls add --topic future --allow-principal User:future --operation absent": "is not an operation",
    "acls add --topic future --allow-principal User:future --resource-pattern-type absent": "Invalid --resource",
    **{f"acls check --principal User:absent {option} absent": "has no ACL" for option in _ACL_RESOURCES},
    "acls check --group absent --principal User:absent": "denied",
    "acls check --principal User:absent --topic orders --operation absent": "is not an operation",
    "acls check --principal User:absent --topic orders --resource-pattern-type absent": "Invalid --resource",
    "acls list --topic orders --resource-pattern-type absent": "Invalid --resource-pattern-type",
    "acls remove --yes --topic orders --allow-principal User:absent --operation absent": "is not an operation",
    "acls remove --yes --topic orders --resource-pattern-type absent": "Invalid --resource-pattern-type",
    "brokers demote --id 999": "Broker 999 is not listed",
    "brokers describe --id 999": "BROKER_ID_NOT_REGISTERED",
    "brokers drain --id 999": "Broker 999 is not listed",
    "brokers drain --id 101 --to 999": _NO_BROKER,
    "brokers unregister --id 999": "BROKER_ID_NOT_REGISTERED",
    "brokers unregister --dry-run --id 999": "BROKER_ID_NOT_REGISTERED",
    "brokers wait --timeout 0.3 --id 999": "broker 999 is fenced or not registered",
    "cluster ok-to-stop --broker 999": "no broker 999",
    "cluster ok-to-stop --controller 999": "no controller 999",
    "cluster ok-to-stop --rack absent": "No broker is in rack absent",
    "configs alter --add-config retention.ms=1 --topic absent": _NO_TOPIC,
    "configs alter --add-config retention.ms=1 --entity-type topics --entity-name absent": _NO_TOPIC,
    "configs alter --add-config retention.ms=1 --entity-name orders --entity-type absent": "--entity-type",
    "configs alter --add-config log.cleaner.threads=2 --broker 999": "BROKER_ID_NOT_REGISTERED",
    "configs alter --topic orders --add-config absent=1": "absent",
    "configs alter --topic orders --append-config absent=1": "absent",
    "configs alter --topic orders --subtract-config absent=1": "absent",
    "configs alter --topic orders --delete-config absent": "absent is not a topic config",
    "configs describe --topic absent": _NO_TOPIC,
    "configs describe --entity-type topics --entity-name absent": _NO_TOPIC,
    "configs describe --entity-type absent": "--entity-type",
    "configs describe --broker 999": "Broker 999 was not described",
    "docs absent": "no page 'absent'",
    "features disable --feature absent": "absent",
    "features downgrade --feature absent=0": "absent",
    "features upgrade --feature absent=1": "absent",
    "guardrails remove absent": "no guardrail named absent",
    "guardrails set absent": "Invalid guardrail absent",
    "guardrails set protect.topic.ordres": "Did you mean protect.topic.orders?",
    "guardrails set leads.last.999": "broker 999 is not registered",
    "history diff --at 1 --replicas-of absent": "Neither state has topic absent",
    f"{_RESTORE} --topic absent": "has topic absent",
    f"{_RESTORE} --group absent": "has an ACL on group absent",
    f"{_RESTORE} --transactional-id absent": "has an ACL on transactional id absent",
    f"{_RESTORE} --delegation-token absent": "has an ACL on delegation token absent",
    f"{_RESTORE} --user-principal User:absent": "has an ACL on user User:absent",
    f"{_RESTORE} --principal User:absent": "has an ACL for User:absent",
    f"{_RESTORE} --broker 999": "has broker 999",
    f"{_RESTORE} --user absent": "has a quota of user absent",
    f"{_RESTORE} --client absent": "has a quota of client-id absent",
    f"{_RESTORE} --ip 192.0.2.1": "has a quota of ip 192.0.2.1",
    f"{_RESTORE} --all --only absent": "Invalid --only",
    f"{_RESTORE} --topic orders --resource-pattern-type absent": "Invalid --resource-pattern-type",
    "history show --kind absent": "unknown kind absent",
    "image cat /absent": "No such path",
    "image ls /absent": "No such path",
    "image tree /absent": "No such path",
    "lab --no-browser --open absent": "absent",
    "log dump absent": "absent",
    "log dump {log} --type absent": "Unknown record type",
    "log tail --type absent": "Unknown record type",
    "migrate plan --dump {dump} --lenient absent": "absent",
    "migrate plan --dump {dump} --to 4.4 --lost-broker 999": "It is declared lost, but it has no replicas",
    "migrate verify --dump {dump} --lenient absent": "absent",
    f"{_ELECT} --partition 0 --topic absent": _NO_TOPIC,
    f"{_ELECT} --topic orders --partition 9": _NO_TOPIC,
    f"{_ELECT} --path-to-json-file absent-election.json": _NO_TOPIC,
    "partitions reassign cancel --topic absent": _NO_TOPIC,
    f"partitions reassign cancel {_PLAN} absent-topic.json": _NO_TOPIC,
    f"partitions reassign cancel {_PLAN} absent-partition.json": _NO_TOPIC,
    f"partitions reassign cancel --dry-run {_PLAN} absent-topic.json": _NO_TOPIC,
    f"partitions reassign execute {_PLAN} absent-topic.json": _NO_TOPIC,
    f"partitions reassign execute {_PLAN} absent-broker.json": "999",
    "partitions reassign generate --broker-list 101 --topics-to-move-json-file absent.json": _NO_TOPIC,
    "partitions reassign generate --topics-to-move-json-file orders.json --broker-list 999": "not registered: 999",
    f"partitions reassign verify {_PLAN} absent-topic.json": "absent-0",
    "partitions rebalance --topic absent": _NO_TOPIC,
    "partitions rebalance --to 101,999": _NO_BROKER,
    "partitions rebalance --by absent": "--by",
    "partitions rebalance --by size --topic absent": _NO_TOPIC,
    "partitions rebalance --by size --to 101,999": _NO_BROKER,
    "profiles delete absent": "no profile named absent",
    "profiles describe absent": "no profile named absent",
    "quorum add-controller 999": "has no observer 999",
    f"quorum add-controller 1 --directory-id {_ID}": "with another directory id",
    "quorum move-leader 999": "node 999 is not a voter",
    "quorum remove-controller 999": "No controller 999 was found",
    "quorum remove-controller --dry-run 999": "No controller 999 was found",
    "quorum remove-controller 101": "as every broker is",
    f"quorum remove-controller 1 --directory-id {_ID}": "has another directory id",
    "quorum replace-controller 999": "has no observer 999",
    f"quorum replace-controller 1 --timeout 0.3 --directory-id {_ID}": f"not 1:{_ID}",
    "quorum unregister-controller --id 999": "CONTROLLER_ID_NOT_REGISTERED",
    "quotas alter --user future --add-config absent=1": "absent",
    "quotas alter --user future --delete-config absent": "unknown quota absent",
    f"snapshot save backup --directory {{log}} --cluster-id {_ID}": _ID,
    "storage feature-dependencies --feature absent=1": "Invalid --feature",
    f"storage format {{controller}} --standalone --cluster-id {_ID} --feature absent=1": "absent",
    **{f"{command} --topic-id absent={_ID}": "No disk has" for command in _RECOVERIES},
    "tokens expire --hmac AAAA": "DELEGATION_TOKEN_NOT_FOUND",
    "tokens renew --hmac AAAA": "DELEGATION_TOKEN_NOT_FOUND",
    "topics alter --partitions 2 --topic absent": _NO_TOPIC,
    "topics alter --replication-factor 1 --topic absent": _NO_TOPIC,
    "topics alter --topic orders --partitions 2 --replica-assignment 999": "999",
    "topics alter --topic orders --replication-factor 1 --to 101,999": _NO_BROKER,
    "topics create --topic future --replica-assignment 999": "includes broker 999",
    "topics create --topic future --config absent=1": "Unknown topic config name: absent",
    "topics delete --topic absent": _NO_TOPIC,
    "topics delete --dry-run --topic absent": _NO_TOPIC,
    "topics describe --topic absent": _NO_TOPIC,
    f"topics describe --topic-id {_ID}": "No topic has this id",
    "topics list --profile absent": "no profile named absent",
    "topics sizes --broker 999": "Broker 999 is not listed",
    "topics sizes --by absent": "--by",
    "users alter --delete-config SCRAM-SHA-256 --user absent": "absent",
    "users alter --user future --delete-config absent": "absent",
    "users alter --password secret --user absent": "--create",
    "users delete --user absent": "RESOURCE_NOT_FOUND",
    "users describe --user absent": "RESOURCE_NOT_FOUND",
    "zookeeper get --zookeeper {zookeeper} /absent": "/absent",
    "zookeeper ls --zookeeper {zookeeper} /absent": "/absent",
}
"""The lines that exit with an error, each with a part of its output."""

SUCCEEDS: Final = {
    "It filters a list, and the empty list is the true answer.": {
        **{f"acls list {option} User:absent": "No ACLs" for option in (*_ACL_RESOURCES, "--principal")},
        "configs describe --group absent": "No dynamic configs",
        "configs describe --client-metrics absent": "No dynamic configs",
        "history show --kind topic --topic absent": "No change",
        "history show --principal User:absent": "No change",
        "history show --kind broker --broker 999": "No change",
        "quotas describe --user absent": "No quotas",
        "quotas describe --client absent": "No quotas",
        "quotas describe --ip 192.0.2.1": "No quotas",
        "tokens describe --owner-principal User:absent": "No ",
        "topics list --topic absent": "No topics",
    },
    "It stores a rule that applies as soon as something has this name.": {
        **{
            f"acls add --allow-principal User:future {option} User:future": "User:future"
            for option in _ACL_RESOURCES[1:]
        },
        "acls add --allow-principal User:future --topic future": "future",
        "acls add --topic orders --allow-principal User:future": "User:future",
        "acls add --topic future --deny-principal User:future": "User:future",
        "configs alter --add-config consumer.session.timeout.ms=50000 --group future": "group future",
        "configs alter --add-config interval.ms=5000 --client-metrics future": "client-metrics future",
        "guardrails set protect.topic.future": "check the spelling",
        "quotas alter --add-config producer_byte_rate=1000 --user future": "user future",
        "quotas alter --add-config producer_byte_rate=1000 --client future": "client-id future",
        "quotas alter --add-config connection_creation_rate=10 --ip 192.0.2.2": "ip 192.0.2.2",
        "tokens create --owner-principal User:future": "User:future",
        "tokens create --renewer-principal User:future": "User:future",
    },
    "It is a removal, which cannot be told from its own repetition.": {
        **{f"acls remove --yes {option} User:absent": "No ACL matched" for option in _ACL_RESOURCES},
        "acls remove --yes --topic orders --allow-principal User:absent": "No ACL matched",
        "acls remove --yes --topic orders --deny-principal User:absent": "No ACL matched",
        "configs alter --delete-config consumer.session.timeout.ms --group absent": "unchanged",
        "guardrails remove protect.topic.absent": "was not set",
        "quotas alter --delete-config producer_byte_rate --user absent": "unchanged",
    },
    "The caller has allowed it with --if-exists.": {
        "quorum remove-controller --if-exists 999": "Controller 999 is not a voter",
        "topics alter --if-exists --partitions 2 --topic absent": "absent",
        "topics delete --if-exists --topic absent": "absent",
    },
    "A backup can be older than a broker. A broker that it has, and that is not named, still stops the command.": {
        f"{command} {option} 999": "broker 999"
        for command in _RECOVERIES
        for option in ("--absent-broker", "--lost-broker")
    },
    "It waives a check for this name only, so an unknown one waives nothing.": {
        "cluster ok-to-stop --broker 102 --accept-outage absent": "It is safe",
        "migrate plan --dump {dump} --accept absent": "",
        f"migrate plan --dump {{dump}} --replace {_ID}": "",
    },
}
"""The lines that exit with 0, by the reason why that is right."""

NOT_RUN: Final = {
    "It gives a name to something new.": """
        kafka up --first-id; migrate offline convert --controllers; migrate plan --controller; profiles create NAME;
        quorum check-controller --node-id; snapshot rotate --name; storage export-kraft --node-id;
        storage export-kraft --dynamic; storage export-kraft --static; storage export-kraft --listener;
        storage format --cluster-id; storage format --initial-controllers; storage import-kraft --initial-controllers;
        storage restore --initial-controllers; storage restore --cluster-id; storage recover --cluster-id;
        topics create --topic; users create --user; zookeeper lock PATH; zookeeper lock --identifier
    """,
    "It is a setting for a file or a process, or a secret.": """
        migrate offline convert --controller-set; migrate offline prepare --set; migrate plan --controller-set;
        profiles create --set; zookeeper import -D; zookeeper start -D; users alter --password; users create --password
    """,
    "The parser accepts only the values that the help lists.": """
        migrate offline convert --to; migrate offline convert --controllers-of; migrate plan --to;
        migrate plan --controllers-of; migrate verify --phase; users alter --file-format; users create --file-format;
        zookeeper load --ephemeral; zookeeper start --log-format
    """,
    "It is a path on a disk, a program or a search text.": """
        migrate offline convert --metadata-dir; zookeeper dump --directory; zookeeper get --directory;
        zookeeper ls --directory; zookeeper lock COMMAND; docs --search
    """,
    "It waives a check for this name only, and that check needs Kafka's nodes, its files or an earlier recovery.": """
        migrate offline convert --lost-broker; migrate offline repair --lost-broker;
        migrate offline revert --lost-broker; migrate offline verify --accept; migrate rehearse --replace;
        migrate run --replace; migrate run --accept;
        quorum check-controller --accept; quorum check-recovery --ignore-old-voter; storage import-kraft --accept;
        storage take-over --accept
    """,
}
"""The other parameters whose metavar could be that of a name, by the reason why no line runs them."""

NO_NAMES: Final = {
    "N", "BYTES", "MB", "MS", "SECONDS", "CODE", "PORT", "OFFSET", "TIME|OFFSET",
    "HOST", "HOST:PORT", "HOST:PORT,…", "HOST:PORT,…/CHROOT",
    "FILE", "DIR", "DIRECTORY", "DIRECTORY…", "FOLDER", "CONFIG", "CONFIG|DIRECTORY", "KAFKA_DIR", "QUORATE_DIR",
    "SOURCE", "INVENTORY", "SERVER_PROPERTIES", "ZOO_CFG",
    "RELEASE", "VERSION", "PROTOCOL", "MECHANISM=[…]", "table|json", "preferred|unclean",
}  # fmt: skip
"""The metavars of numbers, addresses, files and fixed choices. Such a parameter needs no line."""
