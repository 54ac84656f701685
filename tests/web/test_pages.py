from playwright.sync_api import Page, expect

from quorate.web.pages import export
from quorate.web.server import Served, entry_files
from quorate.web.site import Site


def test_the_entry_file_passes_the_token_and_the_page_removes_it_from_the_address(
    page: Page, site: Site, served: Served, notes: list[str]
) -> None:
    with entry_files(site, served, "step=3") as (entry, _):
        page.goto(entry.as_uri(), wait_until="commit")
        expect(page.locator("main p")).to_have_text(notes)
    expect(page).to_have_url(f"{served.url}#step=3")
    expect(page.locator("h1")).to_have_text("<i>Notes")
    page.reload()
    expect(page.locator("main p")).to_have_text(notes)


def test_a_page_without_the_token_asks_for_it(page: Page, served: Served, notes: list[str]) -> None:
    page.goto(served.url)
    page.get_by_label("Token").fill(f" {served.token} ")
    page.keyboard.press("Enter")
    expect(page.locator("main p")).to_have_text(notes)


def test_an_exported_page_keeps_any_text(page: Page, site: Site, notes: list[str]) -> None:
    notes += ["</script>", "<!--<script>"]
    path = site.folder / "exported.html"
    path.write_text(export(site.folder, site.template, notes, heading="Notes"))
    page.goto(path.as_uri())
    expect(page.locator("main p")).to_have_text(notes)
