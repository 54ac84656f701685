"""TLS and SASL, for clients and servers."""
