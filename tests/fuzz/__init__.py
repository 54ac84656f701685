"""Coverage-guided fuzzing of the parsers. Only `worker` needs atheris.

Inputs have up to 8 KiB. The fuzzer repairs checksums, so that mutations get past them. Any exception but the parser's
own error is a fault, and so is an input that takes 3 s of CPU time or 128 MiB.
"""
