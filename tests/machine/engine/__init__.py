"""The image and the Compose files in Docker, by the commands of the manual.

    docker.py           builds the image on the host, and drives the guest's engine
    pages.py            reads the commands from the manual
    lightweight.yaml    replaces the Kafka brokers of kafka.yaml, because a JVM is too slow under emulation
    broker.toml         configures those brokers from the variables of kafka.yaml

TESTS_IMAGE may name a folder in which tests/deploy/build-image.sh has run already.
"""
