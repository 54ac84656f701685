"""A Sphinx extension that replaces each Mermaid block with a stored SVG image.

The site thus needs no script from a CDN, and its build needs no browser. An image is named by the hash of its
block, so a changed block fails the build until `python -m tools.manual.mermaid` has rendered it again.
That command needs npm, Chromium and the `test` extra.
"""

import hashlib
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile
from typing import Final

from sphinx.application import Sphinx
from sphinx.util import logging

from tools.pages import ROOT

_PACKAGE: Final = "mermaid@11.12.0"
_IMAGES: Final = pathlib.Path(__file__).with_name("diagrams")
_BLOCK: Final = re.compile(r"^```mermaid\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_RENDER: Final = """async diagram => {
    mermaid.initialize({theme: "neutral", fontFamily: "sans-serif", handDrawnSeed: 1});
    document.body.innerHTML = (await mermaid.render("diagram", diagram)).svg;
    const svg = document.querySelector("svg");
    svg.setAttribute("width", Math.ceil(svg.viewBox.baseVal.width));
    svg.setAttribute("height", Math.ceil(svg.viewBox.baseVal.height));
    return new XMLSerializer().serializeToString(svg);
}"""


def _image_of(diagram: str) -> pathlib.Path:
    return _IMAGES / f"{hashlib.sha256(diagram.encode()).hexdigest()[:12]}.svg"


def _replace_blocks(app: Sphinx, docname: str, source: list[str]) -> None:
    def replacement(block: re.Match[str]) -> str:
        image = _image_of(block[1])
        if not image.exists():
            logging.getLogger(__name__).warning(
                "a Mermaid diagram is new or has changed; run python -m tools.manual.mermaid",
                location=docname,
            )
        edges = "; ".join(
            line.strip().replace("-->", "to") for line in block[1].splitlines() if "-->" in line
        )
        padding = "\n" * block[0].count("\n")  # keeps the line numbers of warnings
        return f"![Diagram: {edges.replace('[*]', 'start')}](/{image.relative_to(ROOT)}){padding}"

    source[0] = _BLOCK.sub(replacement, source[0])


def setup(app: Sphinx) -> None:
    app.connect("source-read", _replace_blocks)


def _download_mermaid() -> str:
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["npm", "pack", "--silent", _PACKAGE], cwd=folder, check=True)
        with tarfile.open(next(pathlib.Path(folder).glob("*.tgz"))) as archive:
            script = archive.extractfile("package/dist/mermaid.min.js")
            assert script is not None
            return script.read().decode()


def main() -> None:
    """Renders the diagrams of all pages, and deletes the images that no page uses."""
    from playwright.sync_api import sync_playwright

    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/*.md"), *ROOT.glob("tests/*.md")]
    diagrams = {_image_of(diagram): diagram for page in pages for diagram in _BLOCK.findall(page.read_text())}
    with (
        sync_playwright() as driver,
        driver.chromium.launch(executable_path=shutil.which("chromium")) as browser,
    ):
        window = browser.new_page()
        window.add_script_tag(content=_download_mermaid())
        for image, diagram in diagrams.items():
            image.write_text(window.evaluate(_RENDER, diagram) + "\n")
    for unused in set(_IMAGES.glob("*.svg")) - diagrams.keys():
        unused.unlink()


if __name__ == "__main__":
    main()
