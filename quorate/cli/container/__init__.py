"""The entry point of the container image, which configures a node from environment variables."""
