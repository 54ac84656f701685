"""The terminal code that commands share: parsing, options, output, exit codes, completion and the manual's reader."""
