"""`quorate cluster report`, which archives the JSON of other commands.

command      the options, the summary and the exit code
collection   which commands run, and their processes
parts        what a command's output lacks
releases     the nodes' software, from their registrations
redaction    the values that the commands print, but a public report must not have
archive      the ZIP file
"""
