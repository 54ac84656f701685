"""The page of `quorate migrate demo`: everything is reported, nothing is fetched, and what is shown is escaped."""

import re

from quorate.cli.demos.migration_page import DemoReport, Row, table


def report():
    result = DemoReport()
    result.add_chapter("There")
    result.add_step("Begin & <wait>", 0.5)
    result.add_text("  Set zookeeper.connect. See `quorate docs`.")
    result.add_comparison([Row("topics", 3, 3, is_equal=True), Row("acls", 0, 1, is_equal=False)])
    result.add_step("End", 2.5)
    result.add_chapter("Back")
    result.add_step("Rollback", 6.5)
    return result


def test_the_table_shows_zookeeper_and_the_quorum_side_by_side():
    assert list(table([Row("topics", 3, 3, is_equal=True), Row("acls", 0, 1, is_equal=False)]).lines()) == [
        "        ZOOKEEPER  QUORUM",
        "topics  3          3       equal",
        "acls    0          1       as expected",
    ]


def test_the_page_shows_all_steps_in_order_and_escaped():
    page = report().html(10.4)

    assert re.findall(r"<h[123]>(.*?)</h", page)[1:] == [
        "There", "1. Begin &amp; &lt;wait&gt;", "2. End", "Back", "1. Rollback",
    ]  # fmt: skip
    assert "in 10 s" in page
    assert "%" not in re.sub(r"<style>.*?</style>", "", page, flags=re.DOTALL)
    assert "<wait>" not in page
    assert '<td>3</td><td>3</td><td class="verdict">equal</td>' in page
    assert '<td>0</td><td>1</td><td class="verdict">as expected</td>' in page
    for marked in ("zookeeper.connect", "quorate docs"):
        assert f"<code>{marked}</code>" in page


def test_the_page_loads_no_external_resources():
    assert not re.search(r"https?:|\bsrc=|<script|<link|@import|url\(", report().html(1))


def test_the_verdict_follows_the_title():
    first_line = report().html(10).partition("</h1>\n")[2].splitlines()[0]

    assert "Migration and rollback succeeded, in 10 s. No acknowledged change was lost." in first_line


def test_the_notice_about_kafka_brokers_precedes_the_steps():
    assert "they need the offline migration" in report().html(10).partition("<h2>")[0]


def test_the_timeline_shows_the_title_start_and_duration_of_each_step():
    page = report().html(10.5)
    assert re.findall(r'href="#(.*?)"><span>(.*?)<.*?flex:(.*?)".*?flex:(.*?)".*?>took (.*?)<', page) == [
        ("s1-0", "1. Begin &amp; &lt;wait&gt;", "0.0", "2.0", "2.0 s"),
        ("s1-1", "2. End", "2.0", "4.0", "4.0 s"),
        ("s2-0", "1. Rollback", "0.0", "4.0", "4.0 s"),
    ]
    assert re.findall(r'<li id="(.*?)"', page) == ["s1-0", "s1-1", "s2-0"]
