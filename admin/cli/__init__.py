"""What commands share because they have a terminal: the parser, options, output and exit codes."""
