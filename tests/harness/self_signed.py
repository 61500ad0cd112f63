"""A certificate that no client trusts."""

import subprocess


def self_signed(directory):
    """Return the paths of a new certificate for an unrelated name, and of its key."""
    certificate, key = directory / "self-signed.crt", directory / "self-signed.key"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=unrelated"
    subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
    return certificate, key
