"""A small certificate authority for the gateway and its clients."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

AUTHORITY_DAYS: Final = 20 * 365
AUTHORITY_NAME: Final = "aisexec gateway authority"
CLOCK_SKEW: Final = timedelta(days=1)


class Pair(NamedTuple):
    """A certificate and its private key, in PEM format."""

    certificate: bytes
    key: bytes


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _load(authority: Pair) -> tuple[ec.EllipticCurvePrivateKey, x509.Certificate]:
    key = serialization.load_pem_private_key(authority.key, None)
    certificate = x509.load_pem_x509_certificate(authority.certificate)
    if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
        raise ValueError("the authority's key is not the elliptic-curve key of its certificate")
    return key, certificate


def _issue(
    authority: Pair | None,
    name: str,
    days: int,
    extensions: Sequence[x509.ExtensionType],
    key: ec.EllipticCurvePrivateKey | None = None,
) -> Pair:
    """Create a certificate, and a key unless one is given. Without an `authority`, the result is one."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    now, is_authority = datetime.now(UTC), authority is None
    signer, issuer = key, _name(name)
    if authority is not None:
        signer, signed_by = _load(authority)
        issuer = signed_by.subject
    usage = x509.KeyUsage(
        digital_signature=True, key_cert_sign=is_authority, crl_sign=is_authority, content_commitment=False,
        key_encipherment=False, data_encipherment=False, key_agreement=False, encipher_only=False,
        decipher_only=False,
    )  # fmt: skip
    builder = (
        x509.CertificateBuilder()
        .subject_name(_name(name))
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(now + timedelta(days))
        .add_extension(x509.BasicConstraints(is_authority, 0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    pem = serialization.Encoding.PEM
    return Pair(
        builder.sign(signer, hashes.SHA256()).public_bytes(pem),
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
    )


def new_authority() -> Pair:
    """Create a self-signed authority."""
    return _issue(None, AUTHORITY_NAME, AUTHORITY_DAYS, [])


def renewed_authority(authority: Pair) -> bytes:
    """Return a new certificate for the same key, so that all that it has signed stays valid.

    Raises ValueError for an authority that `new_authority` has not created.
    """
    key, certificate = _load(authority)
    if not certificate.subject == certificate.issuer == _name(AUTHORITY_NAME):
        raise ValueError("it is not aisexec's own, so renew it with the tool that has created it")
    return _issue(None, AUTHORITY_NAME, AUTHORITY_DAYS, [], key).certificate


def hosts_of(certificate: bytes) -> list[str]:
    """Return the names and addresses of a server's certificate. Raises ValueError."""
    extensions = x509.load_pem_x509_certificate(certificate).extensions
    lists = (one.value for one in extensions if isinstance(one.value, x509.SubjectAlternativeName))
    return [str(one.value) for some in lists for one in some if type(one) in (x509.DNSName, x509.IPAddress)]


def _host(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def new_server(authority: Pair, hosts: Sequence[str], days: int) -> Pair:
    """Create a certificate for these names and addresses. It is useless to a client. Raises ValueError."""
    purpose = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    return _issue(
        authority, "aisexec-gateway", days, [purpose, x509.SubjectAlternativeName(map(_host, hosts))]
    )


def new_client(authority: Pair, name: str, days: int) -> Pair:
    """Create a client's certificate. It cannot serve as a gateway's. Raises ValueError."""
    return _issue(authority, name, days, [x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])])
