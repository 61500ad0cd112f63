"""Certificates, TLS settings and a sample key for requests to the gateway."""

import ssl

from aisexec_tools.aisctl.main import main as aisctl

KEY = {"key": "YQ=="}

TLS_FILES = "tls_certificate: {0}/server.crt\ntls_key: {0}/server.key\ntls_client_ca: {0}/ca.crt\n"


def make_certificates(directory):
    for words in (["server-cert", "db.example.invalid"], ["client-cert", "app"]):
        assert aisctl(["gateway", *words, "--dir", str(directory)]) == 0
    return directory


def tls(trusted, certificate=None):
    context = ssl.create_default_context(cafile=trusted / "ca.crt")
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    if certificate is not None:
        context.load_cert_chain(f"{certificate}.crt", f"{certificate}.key")
    return context
