"""Checks the manual's programs that import quorate with pyright's strict mode, as a user's editor would see them.

python -P tools/check_page_types.py PYTHON    the Python of an installation that is not editable
"""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGES = ("docs/coordination.md", "docs/metadata-feed.md")
EXAMPLES = ("examples/leader_service.py", "examples/new_topics.py")
SERVICE = re.compile(r"# \S+\.py\n")
"""A file of a service begins with its name. Its framework is not installed, and may have no types."""
SERVICE_MODE = "# pyright: standard, reportMissingImports=false\n"


def programs() -> dict[str, str]:
    """Returns the text of each program, by a file name that tells where it stands."""
    sources = {Path(name).name: (ROOT / name).read_text() for name in EXAMPLES}
    for page in PAGES:
        blocks = re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
        if not blocks:
            sys.exit(f"{page} has no program.")
        sources |= {f"{Path(page).stem}-{number}.py": block for number, block in enumerate(blocks, 1)}
    return sources


def main(python: str) -> int:
    with tempfile.TemporaryDirectory() as folder:
        for name, text in programs().items():
            Path(folder, name).write_text(SERVICE_MODE + text if SERVICE.match(text) else text)
        Path(folder, "pyrightconfig.json").write_text(json.dumps({"typeCheckingMode": "strict"}))
        command = [sys.executable, "-m", "pyright", "--pythonpath", str(Path(python).absolute())]
        return subprocess.run(command, cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
