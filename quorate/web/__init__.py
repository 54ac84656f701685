"""The shared code of local web pages: an authenticated server on loopback, templates, CSS and JavaScript."""
