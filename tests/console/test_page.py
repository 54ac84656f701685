"""`quorate console` as a process, in Chromium."""

import base64
import http.server
import pathlib
import re
import threading
import urllib.parse

import pytest
from playwright.sync_api import Page, expect

from quorate.admin.client.quorum_health import DISPLAY_NAMES
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records import AccessControlEntryRecord
from quorate.procedures.backups.backup import write_backup
from quorate.raft.log.layout import segment_name, snapshot_name
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import dev_cluster
from tests.disks.directories import CLUSTER
from tests.e2e.kafka.kraft import kraft_cluster
from tests.history.logs import Log, busy_day, config
from tests.rigs.browser import PATIENCE_MS, served_command
from tests.rigs.commands import quorate
from tests.rigs.sizes import FULL

SCRIPT = """"'><img src=x onerror=alert(1)><!--<script>alert(1)</script>"""
SECRET = "hunter2-hunter2"
LONGEST_NAME = "w" * 249
KAFKA = pathlib.Path(__file__).parents[1] / "artefacts" / "kafka"
PATIENT = {"broker.session.timeout.ms": "120000"}


def hostile_log() -> Log:
    log = Log()
    log.start_broker(106, rack=SCRIPT)
    log.create(SCRIPT)
    log.acl(SCRIPT, f"User:{SCRIPT}")
    log.write(config("", f"quorate.guard.{SCRIPT}", SCRIPT, BROKER))
    token = {
        "resource_type": 6,
        "resource_name": SECRET,
        "pattern_type": 3,
        "principal": "User:a",
        "host": "*",
    }
    log.write(AccessControlEntryRecord(id=log.new_id(), operation=8, permission_type=3, **token))
    log.quota(SCRIPT, float("inf"))
    for secret in (SECRET, SECRET + "2"):
        log.user(SCRIPT, secret.encode())
        log.write(config("", "ssl.key.password", secret, BROKER), config(SCRIPT, SCRIPT, secret))
    log.write(config(SCRIPT, "compression.type", SCRIPT), log.change(SCRIPT, 0, leader=-1))
    return log


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    home = tmp_path_factory.mktemp("stopped")
    day = busy_day()
    day.write(
        config("", "quorate.guard.leads.last.104", "true", BROKER),
        config("104", "log.retention.ms", "3600000", BROKER),
    )
    for name in ("old-events", "old-events-v2", "gone", LONGEST_NAME):
        day.create(name, brokers=(101, 102, 103))
    day.delete("old-events")
    day.delete("gone")
    paths = [day.save(home / "day"), hostile_log().save(home / "hostile"), str(KAFKA / "log-4.3.1")]
    with served_command("console", "-d", *paths) as served:
        yield served


@pytest.fixture(scope="module", params=["quorate", *(["4.4.0", "3.9.2"] if FULL else [])])
def live(request, tmp_path_factory):
    home, words = (
        tmp_path_factory.mktemp("live"),
        ("console", "--allow-changes", "--timeout=90", "--bootstrap"),
    )
    if request.param == "quorate":
        with (
            dev_cluster(home / "c", ClusterSpec(controllers=1, controller_settings=PATIENT)) as ready,
            served_command(*words, ready["bootstrap"]) as served,
        ):
            yield served
    else:
        with (
            kraft_cluster(home, request.param, brokers=2) as kraft,
            served_command(*words, kraft.bootstrap) as served,
        ):
            yield served


def follow(page: Page, name: str) -> None:
    page.get_by_role("link", name=name, exact=True).first.click()


def enter(page: Page, label: str, text: str) -> None:
    page.get_by_label(label).fill(text)
    page.keyboard.press("Enter")


def test_an_operator_finds_the_change_that_broke_orders(page, stopped):
    page.goto(stopped.entry_url())
    page.get_by_label("Search", exact=True).fill("orders")
    expect(page.locator("#content h2")).to_have_text(["4 topics"])
    follow(page, "orders")
    cause = page.locator(".onset.bad")
    expect(cause).to_contain_text("2026-03-02 08:47")
    expect(cause).to_contain_text("min.insync.replicas 2 → 3")
    expect(page.locator(".onset.warn")).to_contain_text("broker 104 fenced")

    cause.get_by_role("link", name="before").click()
    # With a string, the two pills of the previous page would fail the test instead of being waited out.
    expect(page.locator("#facts .pill")).to_have_text(["3 under-replicated"])
    expect(page.locator("#moment b")).to_contain_text("Just before the change of 2026-03-02 08:47")
    enter(page, "Go to", "2026-03-01 at 9pm")
    expect(page.locator("#facts .pill")).to_have_text(["healthy"])
    enter(page, "Go to", "99,999")
    expect(page.get_by_role("alert")).to_contain_text("The log has no offset 99999")

    enter(page, "Go to", "9:00")
    follow(page, "Compare two moments")
    expect(page.locator("#content h2")).to_contain_text(["from the empty log"])
    enter(page, "Compare with", "8:00")
    expect(page.locator(".field")).to_have_text(["min.insync.replicas 2 → 3"])

    follow(page, "History")
    expect(page.get_by_role("searchbox", name="Topic")).to_have_value("")
    page.get_by_role("searchbox", name="Topic").fill("orders")
    page.get_by_label("Only warnings").check()
    expect(page.locator(".step time")).to_contain_text(["08:47", "06:12", "22:05", "21:10"])


@pytest.mark.parametrize(
    ("typed", "title", "text"),
    [
        ("old-events", "old-events", "topic old-events deleted"),
        ("gone", "gone", "topic gone deleted"),
        ("gon", "History", "topic gone deleted"),
        ("old-ev", "old-events-v2", "No topic is named “old-ev”, so this page shows old-events-v2"),
        ("OLD-EVENTS", "old-events", "No topic is named “OLD-EVENTS”"),
    ],
)
def test_a_search_finds_a_deleted_topic(page, stopped, typed, title, text):
    page.goto(stopped.entry_url())
    page.locator("#content .card").first.wait_for()
    enter(page, "Search", typed)

    expect(page.locator("h1")).not_to_have_text(re.compile("Overview|Topics"))
    assert page.text_content("h1") == title
    expect(page.locator("#content")).to_contain_text(text)


def test_go_to_rejects_an_impossible_date_and_the_future(page, stopped):
    page.goto(stopped.entry_url())
    for typed, words in (
        ("2026-02-31", "valid time"),
        ("2026-02-29T09:00Z", "valid time"),
        ("2999-01-01", "future"),
    ):
        enter(page, "Go to", typed)
        assert words in page.get_by_label("Go to").evaluate("input => input.validationMessage")
        assert "at=" not in page.url


def test_go_to_means_the_start_of_a_second_and_does_not_guess_when_the_clocks_change(browser, stopped):
    with browser.new_context(timezone_id="Europe/Berlin") as context:
        context.set_default_timeout(PATIENCE_MS)
        page = context.new_page()
        page.goto(stopped.entry_url())
        for typed in ("2025-10-26 2:30", "2025-03-30 2:30"):
            enter(page, "Go to", typed)
            assert "needs a zone" in page.get_by_label("Go to").evaluate("input => input.validationMessage")
        for typed, seconds in (
            ("2025-10-26 3:00", 1_761_444_000),
            ("2025-10-26 02:30+01:00", 1_761_442_200),
            ("2025-10-26 1:59:59", 1_761_436_799),
        ):
            enter(page, "Go to", typed)
            expect(page).to_have_url(re.compile(f"at=t{seconds}000$"))


def test_a_deleted_topics_page_leads_to_the_state_before_its_deletion(page, stopped):
    page.goto(stopped.entry_url("view=topic&topic=gone"))
    page.locator("#deletion").get_by_role("link", name="before").click()

    expect(page.locator("#facts")).to_contain_text("1 partition")


def test_a_damaged_directory_claims_neither_an_end_nor_a_beginning(page, tmp_path):
    log = Log()
    paths = [pathlib.Path(log.save(tmp_path / name)) for name in ("late", "first", "snapshot")]
    for path, batch in zip(paths, (log.batches[-2], log.batches[0]), strict=False):
        segment = path / segment_name(0)
        segment.write_bytes(segment.read_bytes().replace(batch.data, bytes(len(batch.data))))
    (paths[2] / snapshot_name(log.batches[-1].end)).write_bytes(b"damage" * 20)

    with served_command("console", "-d", *map(str, paths)) as served:
        for source, alert, part, text in (
            (0, "damaged", "#moment", "Last readable record"),
            (1, "damaged", "#content", "No record was read"),
            (2, "newest snapshot cannot be loaded", "#moment", "End of the log"),
        ):
            page.goto("about:blank")
            page.goto(served.entry_url(f"source={source}"))
            expect(page.locator(part)).to_contain_text(text)
            expect(page.get_by_role("alert")).to_contain_text(alert)
            assert "1970-" not in page.text_content("main")


@pytest.mark.parametrize("view", ["topic", "history", "compare", "topics", "partitions"])
def test_the_longest_topic_name_does_not_widen_the_page(page, stopped, view):
    page.set_viewport_size({"width": 1280, "height": 720})
    page.goto(stopped.entry_url(f"view={view}&topic={LONGEST_NAME}&q=www"))
    for part in ("#content", ".legend"):
        expect(page.locator(part)).to_contain_text(LONGEST_NAME)

    assert page.evaluate("document.documentElement.scrollWidth") <= 1280


def test_large_text_does_not_push_the_time_over_the_mark(page, stopped):
    page.goto(stopped.entry_url("view=history"))
    overlap = """step => {
        step.querySelector("time").style.fontSize = "24px";
        const box = (selector) => step.querySelector(selector).getBoundingClientRect();
        const text = document.createRange();
        text.selectNodeContents(step.querySelector("time"));
        return text.getBoundingClientRect().right - box(".mark").left;
    }"""

    assert page.locator(".step").first.evaluate(overlap) < 0


def test_only_a_source_that_may_have_uncommitted_records_says_so(page, tmp_path):
    log = Log()
    image = log.history().ends().steps[-1].state.image
    write_backup(tmp_path / "confirmed", CLUSTER, image, None, leader_confirmed=True)
    write_backup(
        tmp_path / "salvaged", CLUSTER, image, None, leader_confirmed=False, may_have_uncommitted=True
    )
    paths = [str(tmp_path / "confirmed"), str(tmp_path / "salvaged"), log.save(tmp_path / "node")]
    with served_command("console", "-d", *paths) as served:
        for source, says_so in enumerate((False, True, True)):
            page.goto("about:blank")
            page.goto(served.entry_url(f"source={source}"))
            expect(page.locator("#reach")).to_contain_text("The history begins")
            assert ("never have been committed" in page.text_content("#reach")) == says_so


def column(page: Page, number: int, table: str = "main"):
    return page.locator(f"[data-table={table}] td:nth-child({number})")


def test_tiles_open_their_lists_and_a_brokers_page_travels_in_time(page, stopped):
    page.goto(stopped.entry_url())
    follow(page, "3 below min ISR")
    expect(column(page, 1)).to_have_text(["orders"] * 3)
    page.go_back()
    follow(page, "1 of 5 brokers fenced")
    expect(column(page, 1)).to_have_text(["104"])
    follow(page, "104")
    expect(page.locator("#facts dd")).to_contain_text(["fenced", "zone-2", "b104.example", "leads.last"])
    expect(column(page, 2, "configs")).to_have_text(["3600000 1 hour", "2"])
    follow(page, "0 leaderships")
    expect(page.locator("#content")).to_contain_text("No partition matches")

    enter(page, "Go to", "5:00")
    expect(page.locator("#facts .pill")).to_have_text(["unfenced"])
    expect(column(page, 4)).to_have_text(["104"] * 6)
    enter(page, "Search", "paym")
    expect(page.locator("h1")).to_have_text("payments")


def test_tables_sort_by_keyboard_and_keep_their_order_in_the_address(page, stopped):
    page.goto(stopped.entry_url("view=partitions&start=25"))
    page.get_by_role("button", name="topic").press("Enter")
    expect(page.locator("[aria-sort=ascending]")).to_have_text("topic")
    page.keyboard.press("Space")
    expect(page.locator("[aria-sort=descending]")).to_have_text("topic")
    page.reload()
    expect(column(page, 1).first).to_have_text(LONGEST_NAME)

    follow(page, "Overview")
    page.get_by_role("button", name="leaders").click()
    expect(column(page, 3, "brokers")).to_have_text(["0", "6", "6", "12", "32"])


def test_values_have_readable_units(page, stopped):
    units = {
        "retention.ms=604800000": "7 days",
        "retention.ms=5400000": "1.5 hours",
        "retention.bytes=-1": "no limit",
        "remote.copy.lag.ms=-1": "",
        "flush.ms=9223372036854775807": "no limit",
        "max.message.bytes=1048588": "about 1 MiB",
        "producer_byte_rate=2048": "2 KiB/s",
        "max.connection.creation.rate=2048": "",
        "retention.ms=soon": "",
    }
    page.goto(stopped.entry_url())
    convert = 'pairs => import("/units.js").then(({ readable }) => pairs.map((pair) => readable(...pair.split("="))))'
    assert page.evaluate(convert, [*units]) == [*units.values()]


def test_scripts_stay_text_and_no_response_has_a_secret(page, stopped):
    requested = set()
    page.on("request", lambda request: requested.add(request.url))
    for view in (
        "overview",
        "history",
        "compare",
        "topics",
        "topic",
        "partitions",
        "broker",
        "brokers",
        "configs",
        "acls",
        "users",
        "quotas",
        "guardrails",
    ):
        place = {"source": 1, "view": view, "topic": SCRIPT if view == "topic" else ""}
        place["broker"] = 106 if view == "broker" else ""
        page.goto("about:blank")
        page.goto(stopped.entry_url(urllib.parse.urlencode(place)))
        expect(page.locator("#content")).to_contain_text(SCRIPT)
        assert page.locator("main img, main script, .error").count() == 0

    headers = {"X-Quorate-Token": stopped.token}
    urls = [url for url in requested if "/api/" in url and "seen=" not in url]
    bodies = "".join(page.request.get(url, headers=headers).text() for url in urls)
    assert "ssl.key.password" in bodies
    assert "SCRAM-SHA-512" in bodies
    for form in (SECRET, base64.b64encode(SECRET.encode()).decode(), SECRET.encode().hex()):
        assert form not in bodies
    assert page.request.post(f"{stopped.url}api/apply", headers=headers, data={}).status == 404


def test_quorate_and_kafka_directories_open_on_a_narrow_screen(page, stopped):
    page.set_viewport_size({"width": 380, "height": 800})
    page.goto(stopped.entry_url("view=quorum"))
    expect(page.locator(".leads")).to_have_text(["epoch 1", "epoch 2", "epoch 3"])
    assert page.locator(".leads").evaluate_all(
        "bars => bars.every((bar) => bar.scrollWidth <= bar.clientWidth)"
    )
    expect(page.locator("#content h2").first).to_contain_text("led epoch 3 at the end of this log")
    page.get_by_role("link", name="log-4.3.1").click()
    for view, text in (("Features", "4.3-IV"), ("History", "offset"), ("Overview", "fenced")):
        follow(page, view)
        expect(page.locator("#content")).to_contain_text(text)
        assert page.evaluate("document.documentElement.scrollWidth") <= 380


def test_a_fenced_broker_shows_why_it_does_not_respond(page, stopped):
    def with_probe(route):
        probed = {"brokers": {104: {"state": "not responding", "why": "timed out"}}}
        route.fulfill(json=route.fetch(url=route.request.url.partition("?")[0]).json() | {"probed": probed})

    page.route("**/api/status*", with_probe)
    page.goto(stopped.entry_url("view=brokers&state=fenced"))
    expect(page.locator("td[data-title=state] .pill")).to_have_text(["fenced", "not responding"])
    page.unroute_all(behavior="ignoreErrors")


def test_the_directory_of_quorate_dev_opens_with_all_its_nodes(page, tmp_path):
    with dev_cluster(tmp_path / "dev", ClusterSpec(controllers=1, brokers=1, controller_settings=PATIENT)):
        pass
    with served_command("console", "-d", str(tmp_path / "dev")) as served:
        page.goto(served.entry_url())
        expect(page.locator("#source a")).to_contain_text(["controller-1", "broker-101"])
        expect(page.locator("#content")).to_contain_text("last active controller")


def test_no_page_shows_a_word_that_only_the_json_of_quorum_status_has(page, live):
    states = {"in step": "in sync", "answers": "reachable", "silent": "not fetching", "lagging": "lagging"}

    def with_every_state(route):
        status = route.fetch(url=route.request.url.partition("?")[0]).json()
        if status["quorum"] and status["quorum"]["nodes"]:
            node = status["quorum"]["nodes"][0] | {"leader": False, "role": "asked"}
            status["quorum"]["nodes"] = [node | {"state": state} for state in states]
        route.fulfill(json=status)

    page.route("**/api/status*", with_every_state)
    page.goto(live.entry_url("view=quorum"))
    expect(page.locator("td .pill")).to_have_text(list(states.values()))
    expect(page.locator(".tall .band").first).to_have_attribute("title", re.compile("in sync"))
    for view in page.locator("#menu a").all_inner_texts():
        page.goto("about:blank")
        page.goto(live.entry_url(f"view={view.lower()}"))
        page.locator("#content .card").first.wait_for()
        assert not re.search(rf"\b({'|'.join(DISPLAY_NAMES)})\b", page.inner_html("main")), view
    page.unroute_all(behavior="ignoreErrors")


def preview(page: Page, action: str, **fields: str) -> None:
    page.get_by_role("button", name=action).first.click()
    for label, text in fields.items():
        page.locator("dialog").get_by_label(label).fill(text)
    click_preview(page)


def click_preview(page: Page) -> None:
    """Waits for the config keys first. Their arrival moves the button, and would lose a click in progress."""
    expect(page.locator("dialog [aria-busy]")).to_have_count(0)
    page.get_by_role("button", name="Preview").click()


def apply(page: Page, outcome: str) -> None:
    page.get_by_role("button", name="Apply").click()
    page.locator("dialog .done, dialog .error").wait_for()
    assert outcome in page.locator("dialog .done, dialog .error").inner_text()
    page.get_by_role("button", name="Close").click()


def test_changes_are_previewed_confirmed_and_seen_live(page, live):
    content = page.locator("#content")
    page.goto(live.entry_url("view=quorum"))
    expect(content).to_contain_text("in sync")
    follow(page, "Topics")
    page.get_by_role("button", name="Create topic").click()
    page.get_by_role("button", name="Add a config").click()
    page.get_by_label("Key").fill("retention.m")
    expect(page.locator(".suggestions code").first).to_have_text("retention.ms")
    page.keyboard.press("Enter")
    page.keyboard.type("3600000")
    expect(page.locator(".key-help dd")).to_have_text(["604800000 (7 days)", "an integer, at least -1"])
    expect(page.locator("dialog output")).to_have_text("1 hour")
    preview(page, "Add a config", Name="orders", Partitions="1", Replicas="1")
    expect(page.locator("dialog")).to_contain_text("Could create topic orders")
    apply(page, "Created topic orders")
    follow(page, "orders")
    expect(column(page, 2, "configs")).to_contain_text(["3600000 1 hour"])
    preview(page, "Set config", Key="cleanup.policy", Value="compact,delete")
    apply(page, "orders")
    expect(content).to_contain_text("cleanup.policy → compact,delete")
    expect(page.locator(".restore").first).to_contain_text(
        re.compile(r"--topic=orders --only=configs --bootstrap=\S+:\d")
    )
    preview(page, "Set config", Key="retention.ms", Value="7200000")
    apply(page, "orders")
    expect(page.locator(".restore-note").first).to_contain_text(
        "needs --accept-risks: retention.ms falls from 7200000 to 3600000"
    )
    preview(page, "Elect leader")
    apply(page, "1 needed no election")
    preview(page, "Reassign", Brokers="102, 101")
    expect(page.locator("dialog b")).to_contain_text("Would move orders-0")
    expect(page.locator("dialog .warn")).to_have_count(0)
    apply(page, "Started reassignment")
    expect(page.locator(".replica")).to_have_text(["102", "101"])
    for brokers, words in (
        ("102, 101", "There is nothing to change"),
        ("102, 999", "broker 999 is not registered"),
    ):
        preview(page, "Reassign", Brokers=brokers)
        expect(page.locator("dialog")).to_contain_text(words)
        page.get_by_role("button", name="Close").click()
    preview(page, "Add partitions", New="2")
    apply(page, "has 2 partitions")
    expect(page.locator("#facts")).to_contain_text("2 partitions · 2 replicas")
    preview(page, "Reassign", Brokers="101")
    expect(page.locator("dialog .warn")).to_contain_text(
        "this drops replicas of orders-0: 1 of 2 will remain"
    )
    apply(page, "warning: this drops replicas of orders-0: 1 of 2 will remain")
    expect(page.locator("#facts")).to_contain_text("2 partitions · 1 to 2 replicas")
    preview(page, "Delete topic")
    apply(page, "Nothing was changed")
    preview(page, "Delete topic")
    page.get_by_label("to confirm").fill("orders")
    apply(page, "Deleted topic orders")
    expect(content).to_contain_text("This topic was deleted")


@pytest.mark.parametrize(
    ("action", "fields"),
    [
        ("Delete topic", {}),
        ("Set config", {"Key": "retention.ms", "Value": "1"}),
        ("Edit", {"Value": "1"}),
        ("Reassign", {"Brokers": "101"}),
    ],
)
def test_a_dialog_does_not_act_on_a_topic_that_was_created_again(page, live, action, fields):
    def change(**form):
        headers, data = {"X-Quorate-Token": live.token}, {"topic": "again", **form}
        assert page.request.post(f"{live.url}api/apply", headers=headers, data=data).ok

    create = {"action": "create", "replication-factor": 1, "configs": [{"key": "retention.ms", "value": "9"}]}
    change(**create)
    page.goto(live.entry_url("view=topic&topic=again"))
    preview(page, action, **fields)
    expect(page.get_by_role("button", name="Apply")).to_be_enabled()
    change(action="delete", confirmation="again")
    change(**create)

    for confirmation in page.get_by_label("to confirm").all():
        confirmation.fill("again")
    apply(page, "deleted and created again")
    change(action="delete", confirmation="again")


def test_apply_refuses_a_preview_that_no_longer_holds(page, live):
    def change(**form):
        headers, data = {"X-Quorate-Token": live.token}, {"topic": "stale", **form}
        assert page.request.post(f"{live.url}api/apply", headers=headers, data=data).ok

    change(
        action="create", configs=[{"key": "retention.ms", "value": "5000000"}], **{"replication-factor": 1}
    )
    page.goto(live.entry_url("view=topic&topic=stale"))
    preview(page, "Edit", Value="6000000")
    expect(page.get_by_role("button", name="Apply")).to_be_enabled()
    change(action="config", key="retention.ms", value="-1")

    page.get_by_role("button", name="Apply").click()
    expect(page.locator("dialog .error")).to_contain_text("has changed since the preview")
    click_preview(page)
    expect(page.locator("dialog .warn")).to_contain_text("retention.ms falls from unlimited to 6000000")


def test_a_count_that_needs_the_brokers_files_is_shown_as_unknown(page, tmp_path):
    log = Log()
    log.create("orders")
    log.write(log.change("orders", 0, replicas=(101, 102), isr=(101,), leader=101))
    with served_command("console", "-d", log.save(tmp_path / "log")) as served:
        page.goto(served.entry_url())
        follow(page, "unknown below min ISR")
        expect(page.locator("[data-table=main] .pill")).to_have_text(
            ["may be below min ISR", "under-replicated"]
        )
        expect(page.locator("#content")).to_contain_text("quorate cluster health asks the brokers")


def test_a_broker_config_is_edited_where_it_is_set(page, live):
    row = page.locator("[data-table=configs] tr", has_text="log.roll.ms")
    page.goto(live.entry_url("view=broker&broker=101"))
    preview(page, "Set broker config", Broker="", Key="log.roll.ms", Value="3600000")
    expect(page.locator(".key-help")).to_contain_text("604800000 (7 days)")
    apply(page, "broker")
    row.get_by_role("button", name="Edit for all").click()
    expect(page.get_by_label("empty for all")).to_have_value("")
    expect(page.locator(".key-help")).to_contain_text("3600000 (1 hour), set on all brokers")
    page.get_by_label("empty for all").fill("101")
    click_preview(page)
    apply(page, "101")
    expect(row).to_contain_text("this broker")


@pytest.mark.parametrize(
    ("confirmation", "outcome"), [("slow", "Deleted topic slow"), ("", "Nothing was changed")]
)
def test_a_change_says_applying_and_its_result_outlives_the_dialog(page, live, confirmation, outcome):
    form = {"action": "create", "topic": "slow", "replication-factor": 1}
    page.request.post(f"{live.url}api/apply", headers={"X-Quorate-Token": live.token}, data=form)
    held = []
    page.route("**/api/apply", lambda route: held.append(route))
    page.goto(live.entry_url("view=topic&topic=slow"))
    preview(page, "Delete topic")
    page.get_by_label("to confirm").fill(confirmation)

    page.get_by_role("button", name="Apply").click()
    expect(page.get_by_role("button", name="Applying")).to_be_disabled()
    expect(page.locator("dialog")).not_to_contain_text("This was a dry run")
    page.keyboard.press("Escape")
    expect(page.locator("#changes")).to_contain_text("Applying")
    follow(page, "Brokers")
    while not held:
        page.evaluate("0")  # lets Playwright call the route's handler
    held[0].continue_()

    expect(page.locator("#changes")).to_contain_text(outcome)
    expect(page.locator("#changes")).not_to_contain_text("Applying")
    page.get_by_role("button", name="Dismiss").click()
    expect(page.locator("#changes")).to_be_hidden()


def test_a_page_of_another_site_changes_nothing_even_with_the_token(page, live):
    form = {"action": "create", "topic": "planted", "replication-factor": 1}
    attempt = """([url, token, form]) => Promise.allSettled(["cors", "no-cors"].map((mode) =>
        fetch(url, { mode, method: "POST", headers: { "X-Quorate-Token": token }, body: JSON.stringify(form) })))"""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler) as other:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        page.goto(f"http://127.0.0.1:{other.server_port}/")
        other.shutdown()
    page.evaluate(attempt, [f"{live.url}api/apply", live.token, form])

    own = page.request.post(f"{live.url}api/apply", headers={"X-Quorate-Token": live.token}, data=form)
    assert "Created topic planted" in own.text()


def test_a_missing_acl_is_named_with_the_command_that_adds_it(page, tmp_path):
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    with dev_cluster(
        tmp_path / "c", ClusterSpec(controllers=1, brokers=0, controller_settings=settings)
    ) as ready:
        cluster = ("--bootstrap", ready["bootstrap_controllers"], "--timeout=50")
        allow = ("acls", "add", *cluster, "--cluster", "--allow-principal=User:ANONYMOUS", "--operation")
        assert quorate(*allow, "Alter").code == 0
        with served_command("console", *cluster) as served:
            page.goto(served.entry_url("view=acls"))
            expect(page.get_by_role("alert")).to_contain_text("--operation ClusterAction")
            assert quorate(*allow, "ClusterAction").code == 0
            expect(page.locator("#content")).to_contain_text("CLUSTER_ACTION")
            expect(page.get_by_role("alert")).to_have_count(0)


def test_console_refuses_a_directory_without_a_log(tmp_path):
    ran = quorate("console", "-d", str(tmp_path), "--no-browser")
    assert (ran.code, ran.out) == (1, "")
    assert "There is no metadata log" in ran.err


def test_guardrails_and_their_refusals_are_shown(page, tmp_path):
    with (
        dev_cluster(
            tmp_path / "c", ClusterSpec(controllers=1, brokers=1, controller_settings=PATIENT)
        ) as ready,
        served_command("console", "--bootstrap", ready["bootstrap"]) as served,
    ):
        for line in (
            "topics create orders",
            "guardrails set protect.prefix.ord leads.last.7 --as-typed",
            "topics delete orders",
        ):
            quorate(*line.split(), "--bootstrap", ready["bootstrap"])
        page.goto(served.entry_url("view=topic&topic=orders"))
        follow(page, "protected")
        expect(page.locator("#content tbody tr")).to_contain_text(
            ["unused", "protects the topics", "DeleteTopics"]
        )
