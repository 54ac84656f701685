"""The page of `quorate migrate demo`: everything is reported, nothing is fetched, and what is shown is escaped."""

import re

from quorate.admin.demos.migration_page import DemoReport, Row, table


def report():
    result = DemoReport()
    result.add_chapter("There")
    result.add_step("Begin & <wait>", 0.5)
    result.add_text("  The driver: WAIT_FOR_ORDER. Give `quorate migrate run`; /controller is free.")
    result.add_comparison([Row("topics", "3", "3", "c459f3e0"), Row("acls", "1", "-")])
    result.add_step("End", 2.5)
    result.add_chapter("Back")
    result.add_step("Rollback", 6.5)
    return result


def test_the_table_shows_zookeeper_and_the_quorum_side_by_side():
    assert list(table([Row("topics", "3", "3", note="equal"), Row("acls", "1", "-")]).lines()) == [
        "        ZOOKEEPER  QUORUM",
        "topics  3          3       equal",
        "acls    1          -",
    ]


def test_the_page_shows_all_steps_in_order_and_escaped():
    page = report().html(10.4)

    assert re.findall(r"<h[123]>(.*?)</h", page)[1:] == [
        "There", "Begin &amp; &lt;wait&gt;", "End", "Back", "Rollback",
    ]  # fmt: skip
    assert "in 10 s" in page
    assert "%" not in re.sub(r"<style>.*?</style>", "", page, flags=re.DOTALL)
    assert "<wait>" not in page
    assert '<td>3</td><td class="sign">=</td><td>3</td><td class="verdict">equal c459f3e0</td>' in page
    assert '<td>1</td><td class="sign"></td><td>-</td>' in page
    for marked in ("WAIT_FOR_ORDER", "quorate migrate run", "/controller"):
        assert f"<code>{marked}</code>" in page


def test_the_page_loads_no_external_resources():
    assert not re.search(r"https?:|\bsrc=|<script|<link|@import|url\(", report().html(1))


def test_the_bar_of_a_chapter_shows_the_duration_of_each_step():
    page = report().html(10.5)
    assert re.findall(r'href="#(.*?)" style="flex-grow:(.*?)"', page) == [
        ("s1-0", "2.0"), ("s1-1", "4.0"), ("s2-0", "4.0"),
    ]  # fmt: skip
    assert re.findall(r'<li id="(.*?)"', page) == ["s1-0", "s1-1", "s2-0"]
