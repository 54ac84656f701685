"""The `acls` commands against the real cluster that test_live_commands.py describes."""

import pytest

from quorate.admin.text import parsing

pytestmark = pytest.mark.e2e


def _acls(document):
    return sorted(
        (one["principal"], one["operation"], one["resource_type"], one["resource_name"], one["permission"])
        for one in document["acls"]
    )


def test_acls_are_added_listed_and_removed(ask, settled, topic):
    line = (
        f"acls add --topic {topic} --allow-principal User:alice --operation Read --operation describe-configs"
    )
    code, added = ask(line)
    made = [
        ("User:alice", "DESCRIBE_CONFIGS", "TOPIC", topic, "ALLOW"),
        ("User:alice", "READ", "TOPIC", topic, "ALLOW"),
    ]
    assert (code, _acls(added)) == (0, made)
    assert {one["error"] for one in added["acls"]} == {None}
    assert ask(line)[0] == 0  # one that exists is no error

    settled(f"acls list --topic {topic}", lambda document: _acls(document) == made)
    assert ask(f"acls list --topic {topic} --principal User:bob")[1] == {"acls": []}

    code, gone = ask(f"acls remove --topic {topic} --allow-principal User:alice --operation READ --yes")
    assert (code, _acls(gone)) == (0, made[1:])
    settled(f"acls list --topic {topic}", lambda document: _acls(document) == made[:1])
    assert _acls(ask(f"acls remove --topic {topic} --yes")[1]) == made[:1]
    settled(f"acls list --topic {topic}", lambda document: document == {"acls": []})


def test_producer_and_consumer_options_add_kafkas_operations(ask, topic):
    code, producer = ask(
        f"acls add --producer --idempotent --topic {topic} --transactional-id {topic} --allow-principal User:p"
    )
    assert code == 0
    assert [(kind, operation) for _, operation, kind, _, _ in _acls(producer)] == [
        ("TOPIC", "CREATE"),
        ("TOPIC", "DESCRIBE"),
        ("TRANSACTIONAL_ID", "DESCRIBE"),
        ("CLUSTER", "IDEMPOTENT_WRITE"),
        ("TOPIC", "WRITE"),
        ("TRANSACTIONAL_ID", "WRITE"),
    ]
    code, consumer = ask(f"acls add --consumer --topic {topic} --group {topic} --allow-principal User:c")
    assert code == 0
    assert [(kind, operation) for _, operation, kind, _, _ in _acls(consumer)] == [
        ("TOPIC", "DESCRIBE"),
        ("GROUP", "READ"),
        ("TOPIC", "READ"),
    ]


def test_a_prefixed_acl_is_listed_for_matching_names_and_removed(ask, settled, topic):
    there = f"--topic {topic} --resource-pattern-type prefixed --deny-principal User:eve --deny-host 10.0.0.1"
    code, added = ask(f"acls add {there}")
    assert code == 0
    (acl,) = added["acls"]
    assert (acl["pattern_type"], acl["host"], acl["operation"]) == ("PREFIXED", "10.0.0.1", "ALL")

    def is_there(document):
        return [one["host"] for one in document["acls"]] == ["10.0.0.1"]

    settled(f"acls list --topic {topic}-and-more --resource-pattern-type match", is_there)
    assert ask(f"acls list --topic {topic}-and-more")[1] == {"acls": []}
    settled(f"acls remove {there} --dry-run", is_there)
    assert is_there(ask(f"acls remove {there} --yes")[1])


def test_acls_list_warns_of_hosts_that_match_no_client(ask, settled, run, bootstrap, topic):
    assert (
        ask(f"acls add --topic {topic} --allow-principal User:eve --allow-host example.com --as-typed")[0]
        == 0
    )
    settled(f"acls list --topic {topic}", lambda document: len(document["acls"]) == 1)

    listed = run(*f"acls list --topic {topic} --bootstrap {bootstrap}".split())

    assert listed.err.startswith("warning: ACLs allow nothing for the host 'example.com'")
    assert ask(f"acls remove --topic {topic} --yes")[0] == 0


def test_cluster_acls_are_added_and_removed_by_exact_operation(ask):
    code, added = ask("acls add --cluster --allow-principal User:ops --operation Alter")
    assert (code, added["acls"][0]["resource_name"]) == (0, "kafka-cluster")
    assert ask("acls remove --cluster --allow-principal User:ops --yes --as-typed")[1] == {"acls": []}
    assert (
        len(ask("acls remove --cluster --allow-principal User:ops --operation Alter --yes")[1]["acls"]) == 1
    )


def test_names_are_trimmed_as_by_kafka_acls(ask, topic):
    names = [f"--{kind}= {topic}\r" for kind in ("topic", "group", "delegation-token", "user-principal")]
    access = ("--deny-principal", f" User:{topic}\r", "--deny-host", "10.0.0.1\r")
    args = (*names, f"--transactional-id={topic}\r", "--cluster", "kafka-cluster", *access)

    code, added = ask("acls add --as-typed", *args)

    assert code == 0
    assert [acl["resource_name"] for acl in added["acls"]] == [
        topic,
        topic,
        "kafka-cluster",
        f"{topic}\r",
        topic,
        topic,
    ]
    assert {(acl["principal"], acl["host"]) for acl in added["acls"]} == {(f"User:{topic}", "10.0.0.1")}
    assert _acls(ask("acls remove --yes", *args)[1]) == _acls(added)


def test_stored_untrimmed_names_are_listed_and_removed_without_their_replacement(
    ask, settled, topic, monkeypatch
):
    user = f"User:{topic}"
    stored = [(f"{topic}\r", user), (topic, f"{user} "), (topic, "User:\r"), ("\r", user)]
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(parsing, "trim", str)
        earlier_release.setattr("quorate.cli.terminal.given_values.reject_empty", lambda *_: None)
        for group, principal in [*stored, (topic, user)]:
            assert ask("acls add --as-typed", "--group", group, "--deny-principal", principal)[0] == 0
    replacement = (user, "ALL", "GROUP", topic, "DENY")
    settled("acls list", lambda document: replacement in _acls(document))

    for group, principal in stored:
        acl = (principal, "ALL", "GROUP", group, "DENY")
        assert acl in _acls(ask("acls list", "--group", group, "--principal", principal)[1])
        assert _acls(ask("acls remove --yes", "--group", group, "--deny-principal", principal)[1]) == [acl]

    assert ask("acls list", "--group", " ")[0] == 2
    assert ask("acls remove --yes", "--group", " ", "--resource-pattern-type", "match")[0] == 2
    assert ask("acls remove --yes", "--group", topic, "--deny-principal", user, "--deny-host", " ")[0] == 2
    assert ask("acls add", "--group", topic, "--deny-principal", "User: ")[0] == 2
    assert _acls(ask("acls remove --yes", "--group", topic)[1]) == [replacement]


def _names(document):
    return sorted(acl["resource_name"] for acl in document["acls"])


@pytest.mark.parametrize("pattern", ["literal", "prefixed"])
def test_add_splits_topics_but_not_groups(ask, topic, pattern):
    both = f"{topic}-a, {topic}-b"
    line = f"acls add --allow-principal User:a --resource-pattern-type {pattern} --as-typed"

    code, added = ask(line, "--topic", both, "--topic", f"{topic}-a", "--group", both)

    assert (code, _names(added)) == (0, [f"{topic}-a", both, f"{topic}-b"])


@pytest.mark.parametrize(
    "names",
    ["a*", "ok,a|b", "..", "grün", "x" * 250, "a;b", "* --resource-pattern-type prefixed"],
    ids=lambda names: names[:9],
)
def test_add_refuses_a_name_that_no_topic_can_have(ask, names):
    code, refused = ask(f"acls add --allow-principal User:a --group g --topic {names}")

    assert (code, refused["error"]["why"].startswith("no topic can have")) == (2, True)


def test_a_stored_list_of_topics_is_listed_and_removed_literally(ask, settled, topic, monkeypatch):
    both, rights = f"{topic}-a,{topic}-b", f"--deny-principal User:{topic}"
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("quorate.cli.commands.acls.group._new_targets", lambda target, _: [target])
        assert ask(f"acls add --topic {both} {rights} --as-typed")[0] == 0
    assert ask(f"acls add --topic {both} {rights}")[0] == 0
    settled(f"acls list --principal User:{topic}", lambda document: len(document["acls"]) == 3)

    assert _names(ask(f"acls list --topic {both}")[1]) == [f"{topic}-a", both, f"{topic}-b"]
    assert _names(ask("acls list", "--topic", f'"{both}"')[1]) == [both]
    assert _names(ask(f"acls remove --topic {both} {rights} --yes")[1]) == [both]
    settled(f"acls list --principal User:{topic}", lambda document: len(document["acls"]) == 2)


@pytest.mark.parametrize("pattern", ["literal", "prefixed"])
def test_list_and_remove_take_the_list_of_topics_that_add_took(ask, settled, topic, pattern):
    topics = f"--topic {topic}-a,{topic}-b, --resource-pattern-type {pattern}"
    options, names = (
        f"{topics} --allow-principal User:{topic} --operation Read,Write",
        [f"{topic}-a", f"{topic}-b"],
    )
    assert ask(f"acls add {options}")[0] == 0
    settled(f"acls list {topics}", lambda document: _names(document) == sorted(names * 2))

    for flag in ("--dry-run", "--yes"):
        code, removed = ask(f"acls remove {options} {flag}")
        assert (code, _names(removed)) == (0, sorted(names * 2))
        assert {acl["changed"] for acl in removed["acls"]} == {True}

    settled(f"acls list --principal User:{topic}", lambda document: document == {"acls": []})


@pytest.mark.parametrize("spelling", ["{0}-a,{0}-b", "{0}-a\r"], ids=["list", "untrimmed"])
def test_remove_fails_while_a_stored_spelling_hides_a_grant(
    ask, run, bootstrap, settled, topic, monkeypatch, spelling
):
    stored = spelling.format(topic)
    options, listing = (
        ("--topic", stored, "--allow-principal", f"User:{topic}"),
        f"acls list --principal User:{topic}",
    )
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("quorate.cli.commands.acls.group._new_targets", lambda target, _: [target])
        assert ask("acls add --as-typed", *options)[0] == 0
    granted = _names(ask("acls add", *options)[1])
    settled(listing, lambda document: _names(document) == sorted([stored, *granted]))

    for flag in ("--dry-run", "--yes"):
        first = run("acls", "remove", *options, flag, "--bootstrap", bootstrap, "--json")
        assert (first.code, _names(first.json())) == (1, [stored])
        assert f"ALLOW All on literal topic {topic}-a for" in first.err
    settled(listing, lambda document: _names(document) == granted)

    code, second = ask("acls remove --yes", *options)
    assert (code, _names(second)) == (0, granted)


@pytest.mark.parametrize(
    "mistake",
    [
        "--deny-principal User:a,User:b",
        "--deny-principal user:a",
        "--allow-principal user:a",
        "--allow-principal User:a --allow-host example.com",
        "--deny-principal User:app-*",
        "--deny-principal User:a --deny-host 0.0.0.0",
        "--deny-principal User:a --group billing-*",
        "--deny-principal User:a --operation ClusterAction",
    ],
)
def test_an_acl_that_seems_to_match_nothing_is_added_only_as_typed(ask, mistake):
    options = f"--topic doubted {mistake}"

    code, refused = ask(f"acls add {options}")

    assert (code, "--as-typed" in str(refused["error"])) == (2, True)
    assert ask(f"acls remove {options} --yes") == (0, {"acls": []})
    code, added = ask(f"acls add {options} --as-typed")
    assert code == 0
    code, removed = ask(f"acls remove {options} --yes")
    assert (code, _acls(removed)) == (0, _acls(added))


@pytest.fixture
def remove_after(ask, settled, run, bootstrap, topic):
    """Adds ACLs for a new user and topic, and returns a function that removes with other options."""
    named = f"--topic {topic} --allow-principal User:{topic}"

    def add(stored):
        code, added = ask(f"acls add {named} {stored}")
        assert code == 0
        settled(f"acls list --principal User:{topic}", lambda listed: {*_acls(added)} <= {*_acls(listed)})
        return lambda options: run(*f"acls remove {named} {options} --bootstrap {bootstrap}".split())

    return add


def test_remove_fails_if_nothing_matches_and_a_near_allow_remains(remove_after):
    remove = remove_after("--producer")

    for flags, code in (("--dry-run", 1), ("--yes", 1), ("--yes --as-typed", 0)):
        ran = remove(flags)
        assert (ran.code, "ALLOW Write on literal topic" in ran.err) == (code, True)
        assert ("add --as-typed" in ran.err) == bool(code)


def test_remove_takes_what_matches_and_fails_for_the_rest(remove_after):
    remove_after("--operation Read")
    remove = remove_after("--operation Write --allow-host 10.0.0.1")

    ran = remove("--operation Read,Write --yes")

    assert (ran.code, ran.out.splitlines()[-1]) == (1, "Removed 1 ACL.")
    assert ("ALLOW Write" in ran.err, "ALLOW Read" in ran.err) == (True, False)


def test_remove_without_a_principal_fails_if_only_the_prefix_has_acls(remove_after, ask, topic):
    remove_after("--resource-pattern-type prefixed")

    assert ask(f"acls remove --topic {topic} --yes")[0] == 1
    for _ in range(2):
        assert ask(f"acls remove --topic {topic} --resource-pattern-type prefixed --yes")[0] == 0


def test_a_complete_removal_can_be_repeated(remove_after):
    remove_after("--operation Read")
    remove = remove_after("--producer")

    planned, first, second = (remove(f"--producer {flag}") for flag in ("--dry-run", "--yes", "--yes"))

    assert planned.out.splitlines()[1].endswith("  would remove")
    assert (first.code, first.out.splitlines()[1].split()[-1]) == (0, "removed")
    assert (second.code, second.out, "remains" in second.err) == (0, "No ACL matched.\n", False)
