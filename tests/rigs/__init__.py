"""What several suites share: servers, clients, runners of commands and small tools. ../README.md lists them."""
