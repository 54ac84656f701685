"""The keys and the JAAS files of members that log in to each other."""

import itertools

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.network.security.jaas import DIGEST
from tests.rigs.waiting import until

SWITCHES = [f"quorum.auth.{name}" for name in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")]
PASSWORD = "open-sesame"
_NUMBERS = itertools.count()


def written(directory, text):
    path = directory / f"file-{next(_NUMBERS)}"
    path.write_text(text)
    return path


def sasl_keys(directory, jaas, step=3):
    """Returns the keys after this many of the three steps that turn SASL on."""
    return {JAAS_FILE: written(directory, jaas), **dict.fromkeys(SWITCHES[:step], "true")}


def passwords(password=PASSWORD):
    return (
        f'QuorumServer {{ {DIGEST} required user_zk="{password}"; }};\n'
        f'QuorumLearner {{ {DIGEST} required username="zk" password="{password}"; }};\n'
    )


async def until_logged(logs, *texts):
    """Waits for one warning that has all the texts."""

    def is_logged():
        warnings = [" ".join(map(str, line.values())) for line in logs if line["log_level"] == "warning"]
        return any(all(text in warning for text in texts) for warning in warnings)

    await until(is_logged, lambda: f"no warning has {texts}: {logs}", every_s=0.02)
