"""Builds the documentation site with `python -m tools.manual`.

The pages are plain Markdown, so that they read well in the repository. The Sphinx extensions in this package add
what only the site needs, and docs/conf.py enables them.
"""
