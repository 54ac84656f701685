"""Coverage-guided fuzzing of the parsers. Only `worker` needs atheris."""
