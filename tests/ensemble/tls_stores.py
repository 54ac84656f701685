"""A certificate authority, and the key stores and settings of members that it signs."""

from tests.rigs.pki import authority, issue, p12

CA = authority("ca")


def stores(directory, prefix, name, issuer=CA):
    (directory / "ca.pem").write_text(CA.pem)
    (directory / f"{name}.p12").write_bytes(p12(issue(name, issuer)))
    return {
        f"{prefix}keyStore.location": directory / f"{name}.p12",
        f"{prefix}keyStore.password": "sesame",
        f"{prefix}trustStore.location": directory / "ca.pem",
    }
