"""Requests whose records can be too large for a znode."""

from quorate.metadata.protocol import acls, credentials
from tests.extremes.scenarios import BROKER, alter

LONG = "x" * 32_000
DELETE = 1


def new_acls(*creations):
    return acls.CreateAclsRequest(creations=creations)


def plugin_configs(count, operation=0):
    return alter(BROKER, "", {f"plugin.{number}": LONG for number in range(count)}, operation)


def new_users(*users):
    return credentials.AlterUserScramCredentialsRequest(upsertions=users)
