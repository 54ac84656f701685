"""The terminal code that all commands share: the parser, options, output and exit codes."""
