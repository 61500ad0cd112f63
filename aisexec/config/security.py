"""Derive the encryption and authentication settings from secauth, the crypto_* keys and the key file."""

from __future__ import annotations

import os
from typing import NamedTuple

from aisexec.config.keyfile import KeyFileError, looks_edited
from aisexec.config.limits import KEY_SIZE_MAX, KEY_SIZE_MIN
from aisexec.config.machine import CRYPTO_PACKAGES, Machine
from aisexec.config.nodes import ResolvedNode
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values, transport_named
from aisexec.net.knet.settings import Crypto
from aisexec.net.settings import Security

CIPHERS = frozenset({"aes256", "aes192", "aes128", "chacha20"})

OVERHEAD = 53
"""Bytes that encryption adds to a frame. Must equal `aisexec.net.sealed_frame.OVERHEAD`."""

DEFAULT_KEYFILE = "/etc/corosync/authkey"

NEXT_CIPHERS = frozenset(
    {f"aes-{bits}-{mode}" for bits in (128, 192, 256) for mode in ("cbc", "ctr")}
    | {f"aes{bits}-ctr" for bits in (128, 192, 256)}
)
"""Cipher names from libknet that the next corosync release accepts and treats as aes256."""

KNET_MODELS = ("nss", "openssl", "gcrypt")
"""corosync's crypto_model values. All produce the same packet format."""


class Wanted(NamedTuple):
    """The configured cipher and hash. Each is "none" if unused."""

    cipher: str
    hash: str

    @property
    def algorithm(self) -> str | None:
        """The algorithm that protects frames: the cipher, otherwise the hash, otherwise None."""
        return next((name for name in self if name != "none"), None)


def wanted(totem: Values) -> Wanted:
    """Return the cipher and hash as corosync's totem_get_crypto() does: secauth defaults them to aes256 and
    sha256.
    """
    secure = totem.value("secauth") == "on"
    cipher = totem.value("crypto_cipher")
    return Wanted(
        "aes256" if cipher in NEXT_CIPHERS else cipher or ("aes256" if secure else "none"),
        totem.value("crypto_hash") or ("sha256" if secure else "none"),
    )


def check_crypto(root: Values, problems: Problems) -> None:
    """Report encryption settings that are invalid on any machine."""
    totem = root.one("totem")
    cipher, hashing = wanted(totem)
    if (written := totem.value("crypto_cipher")) in NEXT_CIPHERS:
        problems.warning(
            totem.where_of("crypto_cipher"),
            f"crypto_cipher {written} is treated as aes256, as in the next corosync release",
            "write 'crypto_cipher: aes256' on all nodes",
        )
    if cipher != "none" and hashing == "none":
        problems.error(
            totem.where_of("crypto_cipher"),
            "crypto_cipher requires crypto_hash with value other than none",
            "write 'crypto_hash: sha256'",
        )
    if totem.value("transport") == "knet":
        _check_knet_crypto(totem, problems)
        return
    model = totem.value("crypto_model")
    if model is not None and model not in CRYPTO_PACKAGES and cipher != "none":
        problems.warning(
            totem.where_of("crypto_model"),
            f"crypto_model {model} applies only to transport knet",
            "the faster of openssl and pycryptodome is used",
        )


def _check_knet_crypto(totem: Values, problems: Problems) -> None:
    if totem.value("crypto_cipher") == "chacha20":
        problems.error(
            totem.where_of("crypto_cipher"),
            "knet does not support the cipher chacha20",
            "write 'crypto_cipher: aes256' on all nodes",
        )
    model = totem.value("crypto_model")
    if model is not None and model not in KNET_MODELS:
        problems.error(
            totem.where_of("crypto_model"),
            f"knet does not support crypto_model {model}",
            "remove the key: with knet, all models use libcrypto",
        )


def derive_crypto(
    root: Values, nodes: list[ResolvedNode], machine: Machine, problems: Problems
) -> Crypto | None:
    """Return knet's encryption settings, or None if encryption is off or an error was reported."""
    totem = root.one("totem")
    cipher, hashing = wanted(totem)
    if hashing == "none":
        if cipher == "none":
            _warn_unencrypted(totem, nodes, problems)
        return None
    if refusal := machine.sealing_problem(cipher, hashing):
        problems.error(
            _where_asked(totem),
            f"packets cannot be encrypted or authenticated: {refusal}",
            "choose another crypto_cipher or crypto_hash on all nodes, or install OpenSSL's libcrypto",
        )
        return None
    key, source = _key(root, machine, problems)
    if not key:
        return None
    if totem.given("key") and not totem.given("keyfile"):
        key += b"\0"  # corosync includes the terminating NUL in the key
    model = totem.value("crypto_model") or KNET_MODELS[0]
    return Crypto(None if cipher == "none" else cipher, hashing, key, source, model)


def derive_security(
    root: Values, nodes: list[ResolvedNode], machine: Machine, problems: Problems
) -> Security | None:
    """Return the encryption settings of udp, udpu and iba, or None without encryption or a usable key."""
    totem = root.one("totem")
    algorithm = wanted(totem).algorithm
    if algorithm is None:
        _warn_unencrypted(totem, nodes, problems)
        return None
    model = totem.value("crypto_model")
    if model not in CRYPTO_PACKAGES:
        model = None
    elif model not in machine.crypto_models:
        problems.error(
            totem.where_of("crypto_model"),
            f"crypto_model {model}: the Python package {CRYPTO_PACKAGES[model][0]} is not installed",
            "install it, or remove the key to use an installed library",
        )
    elif algorithm in CIPHERS and not any(each in machine.crypto_models for each in CRYPTO_PACKAGES):
        problems.error(
            _where_asked(totem),
            "no encryption library is installed on this node",
            "install OpenSSL's libcrypto, or the Python package cryptography",
        )
    key, source = _key(root, machine, problems)
    if not key:
        return None
    return Security(algorithm, bytes(key), source, model)


def _warn_unencrypted(totem: Values, nodes: list[ResolvedNode], problems: Problems) -> None:
    if all(node.address.is_loopback for node in nodes):
        return  # a loopback-only cluster is unreachable from other machines
    what = (
        "frames are neither encrypted nor authenticated: anyone on the network can read messages and"
        " disrupt the cluster"
    )
    if transport_named(totem.value("transport")) == "iba":
        others = ""
    elif totem.value("transport") != "knet":
        others = " (nodes that run corosync cannot join then; the next corosync release supports only knet)"
    elif any(totem.given(key) for key in ("secauth", "crypto_cipher", "crypto_hash")):
        others = "; the next corosync release refuses an unencrypted cluster"
    else:
        others = "; the next corosync release turns encryption on by default with this file"
    secure = totem.value("secauth") == "on"
    write = "remove crypto_cipher and crypto_hash" if secure else "write 'secauth: on'"
    problems.warning(
        totem.where_of("transport"),
        what,
        f"{write} on all nodes and give them a key made by corosync-keygen{others}",
    )


def _key(root: Values, machine: Machine, problems: Problems) -> tuple[bytes | bytearray, str]:
    """Return the key and its source, searched in corosync's order. Both are empty if an error was reported.
    """
    totem = root.one("totem")
    if totem.given("key") and not totem.given("keyfile"):
        return _written_key(totem, problems)
    if totem.given("keyfile"):
        path, where = totem.value("keyfile"), totem.where_of("keyfile")
    else:
        path, where = machine.authkey_file or DEFAULT_KEYFILE, _where_asked(totem)
    try:
        key = machine.read_key(path)
        if what := looks_edited(key):
            same = f"copy the same file to all nodes: 'sha256sum {path}' must print the same on each"
            problems.warning(where, f"key file {path} {what}", same)
        if exposed := machine.key_exposure(path):
            problems.warning(where, f"key file {path} {exposed[0]}", exposed[1])
        return key, path
    except KeyFileError as error:
        problems.error(where, error.what, error.write)
        return b"", ""


def _where_asked(totem: Values) -> Where:
    key = next(key for key in ("crypto_cipher", "crypto_hash", "secauth") if totem.given(key))
    return totem.where_of(key)


def _written_key(totem: Values, problems: Problems) -> tuple[bytes, str]:
    key, where = os.fsencode(totem.value("key")), totem.where_of("key")
    if not KEY_SIZE_MIN <= len(key) <= KEY_SIZE_MAX:
        problems.error(
            where,
            f"key of {len(key)} bytes; it must have {KEY_SIZE_MIN} to {KEY_SIZE_MAX}",
            "remove it and make a key file with corosync-keygen",
        )
        return b"", ""
    problems.warning(
        where,
        "the key is in the configuration file, where anyone who can read the file sees it",
        "remove it and make a key file with corosync-keygen",
    )
    return key, f"key in {where}"
