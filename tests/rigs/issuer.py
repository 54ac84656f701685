"""An OAuth issuer on loopback, which signs JSON web tokens for one client."""

import base64
import contextlib
import http.server
import json
import threading
import time

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

PACKAGE = "org.apache.kafka.common.security.oauthbearer"
SECRET = "hush+hush/1"


def _encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def response(status, body, headers=""):
    return f"HTTP/1.0 {status}\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}"


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        issuer = self.server
        credentials = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode()
        form = self.rfile.read(int(self.headers["Content-Length"])).decode()
        issuer.requests.append((self.path, credentials, form))
        if issuer.fixed_response is not None:
            text = issuer.fixed_response
        elif not self.headers["User-Agent"]:  # as web firewalls do
            text = response(403, "")
        elif credentials == f"admin:{SECRET}":
            text = response(
                200, json.dumps({"access_token": issuer.token(), "expires_in": issuer.lifetime_s})
            )
        else:
            text = response(401, json.dumps({"error": "invalid_client", "error_description": credentials}))
        with contextlib.suppress(OSError):
            self.wfile.write(text.encode())


class Issuer(http.server.HTTPServer):
    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/token?realm=a"
        self.requests, self.tokens = [], []
        self.fixed_response = None
        self.lifetime_s = 1000
        self._key = ec.generate_private_key(ec.SECP256R1())

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *error):
        self.shutdown()
        self.server_close()

    def token(self, **claims):
        now = int(time.time())
        claims = {
            "sub": "admin",
            "iss": "test",
            "aud": "kafka",
            "iat": now,
            "exp": now + self.lifetime_s,
        } | claims
        signed = ".".join(
            _encoded(json.dumps(part).encode()) for part in ({"alg": "ES256", "kid": "1"}, claims)
        )
        r, s = utils.decode_dss_signature(self._key.sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
        self.tokens.append(f"{signed}.{_encoded(r.to_bytes(32) + s.to_bytes(32))}")
        return self.tokens[-1]

    def key_set(self):
        point = self._key.public_key().public_numbers()
        x, y = (_encoded(number.to_bytes(32)) for number in (point.x, point.y))
        return json.dumps({"keys": [{"kty": "EC", "crv": "P-256", "kid": "1", "x": x, "y": y}]})

    def client_settings(self, options="", secret=SECRET):
        return {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.login.callback.handler.class": f"{PACKAGE}.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": self.url,
            "sasl.jaas.config": f'{PACKAGE}.OAuthBearerLoginModule required clientId="admin" '
            f'clientSecret="{secret}" {options};',
        }
