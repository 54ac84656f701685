"""Renders the Jinja templates of the console and the lab, finds their static files, and exports a page as one
self-contained HTML file.
"""

import base64
import json
import pathlib
import re
from typing import Any, Final

import jinja2

_SHARED: Final = pathlib.Path(__file__).parent
_RELATIVE_IMPORT: Final = re.compile(r'\b(from|import) "\./')
MEDIA_TYPES: Final = {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}


def static_files(folder: pathlib.Path) -> dict[str, pathlib.Path]:
    """The shared files and those of a page's folder, by name."""
    paths = [*sorted(_SHARED.iterdir()), *sorted(folder.iterdir())]
    return {path.name: path for path in paths if path.suffix in MEDIA_TYPES}


def script_json(value: object) -> str:
    """Returns JSON that is safe inside a script element, where a raw `<` could end the element or begin a comment."""
    return json.dumps(value, separators=(",", ":")).replace("<", "\\u003c")


def render(folder: pathlib.Path, template: str, **context: Any) -> str:
    """Renders a template from the folder. The template may extend the shared base.html."""
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader([folder, _SHARED]), autoescape=True, undefined=jinja2.StrictUndefined
    )
    environment.filters["script_json"] = script_json
    return environment.get_template(template).render({"embedded": None, **context})


def export(folder: pathlib.Path, template: str, data: object, **context: Any) -> str:
    """Renders the page as one file that needs no server. Its scripts get `data` from `embeddedData()`.

    Browsers do not load modules from local files, so an import map embeds them.
    """
    files = {name: _data_url(path) for name, path in static_files(folder).items()}
    imports = {name: url for name, url in files.items() if name.endswith(".js")}
    return render(folder, template, embedded={"files": files, "imports": imports, "data": data}, **context)


def _data_url(path: pathlib.Path) -> str:
    text = _RELATIVE_IMPORT.sub(r'\1 "', path.read_text(encoding="utf-8"))
    return f"data:{MEDIA_TYPES[path.suffix]};charset=utf-8;base64,{base64.b64encode(text.encode()).decode()}"
