"""The Sphinx configuration of the documentation site, which `python -m tools.manual` builds."""

import quorate

project = "Quorate"
release = quorate.__version__

extensions = [
    "myst_parser",
    "sphinx.ext.autodoc",
    "sphinx.ext.napoleon",
    "sphinx_copybutton",
    "tools.manual.api",
    "tools.manual.mermaid",
    "tools.manual.navigation",
    "tools.manual.search",
    "tools.manual.source_files",
]

# The source directory is the repository's root, so relative links mean the same on the site as in the repository.
root_doc = "docs/README"
include_patterns = [
    "docs/**.md",
    "tests/README.md",
    *(
        f"{name}.md"
        for name in ("ARCHITECTURE", "CHANGELOG", "CONTRIBUTING", "GLOSSARY", "README", "SECURITY")
    ),
]
# Sphinx walks every folder that is not excluded.
exclude_patterns = [".*", "build", "data", "quorate", "tools"]

myst_heading_anchors = 6
smartquotes = False  # they would turn --option into a dash
highlight_language = "none"

default_role = "py:obj"  # in a docstring, `name` is code, and links to the name if it is documented
autodoc_member_order = "bysource"
add_function_parentheses = False
napoleon_numpy_docstring = False
python_maximum_signature_line_length = 80
python_use_unqualified_type_names = True
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"Quorate {release}"
templates_path = ["../tools/manual/templates"]
html_static_path = ["../tools/manual/static"]
html_css_files = ["manual.css"]
html_js_files = ["manual.js"]
html_copy_source = False
html_show_copyright = False
copybutton_exclude = ".linenos, .gp, .go"  # line numbers, prompts and output
copybutton_prompt_text = "$ "  # the same for blocks without a language
copybutton_line_continuation_character = "\\"
