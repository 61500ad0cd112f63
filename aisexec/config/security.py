"""Derive the encryption and authentication settings from secauth, the crypto_* keys and the key file."""

from __future__ import annotations

import os

from aisexec.config.keyfile import KeyFileError, looks_edited
from aisexec.config.limits import KEY_SIZE_MAX, KEY_SIZE_MIN
from aisexec.config.machine import CRYPTO_PACKAGES, Machine
from aisexec.config.no_nodelist import has_nodelist
from aisexec.config.nodes import ResolvedNode
from aisexec.config.problems import Problems, Where
from aisexec.config.schema import Values, transport_named
from aisexec.net.knet.settings import Crypto
from aisexec.net.settings import Security
from aisexec_ipc.structure import NamedTuple

CIPHERS = frozenset({"aes256", "aes192", "aes128", "chacha20", "sober128"})

OVERHEAD = 53
"""Bytes that encryption adds to a frame. Must equal `aisexec.net.sealed_frame.OVERHEAD`."""

DEFAULT_KEYFILE = "/etc/corosync/authkey"

NEXT_CIPHERS = frozenset(
    {f"aes-{bits}-{mode}" for bits in (128, 192, 256) for mode in ("cbc", "ctr")}
    | {f"aes{bits}-ctr" for bits in (128, 192, 256)}
)
"""Cipher names from libknet that the next corosync release accepts and treats as aes256."""

KNET_DEFAULT_MODEL = "nss"
"""corosync's default for crypto_model. All models produce the same packets."""

SOBER_TRANSPORTS = ("udp", "udpu")
"""The transports that support the cipher sober128."""

OLD_CRYPTO_KEYS = ("crypto_type", "crypto_accept")
"""The keys of section totem with which corosync 1.x chose its cipher."""


class Wanted(NamedTuple):
    """The configured cipher and hash. Each is "none" if unused."""

    cipher: str
    hash: str

    @property
    def algorithm(self) -> str | None:
        """The algorithm that protects frames: the cipher, otherwise the hash, otherwise None."""
        return next((name for name in self if name != "none"), None)


def is_secauth_on(root: Values) -> bool:
    """Return the effective value of secauth.

    A file without a nodelist has the form of corosync 1.x, whose default was on. corosync 3 needs a
    nodelist, and its default is off.
    """
    totem = root.one("totem")
    return totem.value("secauth") == "on" if totem.given("secauth") else not has_nodelist(root)


def wanted(root: Values) -> Wanted:
    """Return the cipher and hash as corosync's totem_get_crypto() does: secauth defaults them to aes256 and
    sha256.
    """
    totem, secure = root.one("totem"), is_secauth_on(root)
    cipher = totem.value("crypto_cipher")
    return Wanted(
        "aes256" if cipher in NEXT_CIPHERS else cipher or ("aes256" if secure else "none"),
        totem.value("crypto_hash") or ("sha256" if secure else "none"),
    )


def check_crypto(root: Values, problems: Problems) -> None:
    """Report encryption settings that are invalid on any machine."""
    totem = root.one("totem")
    cipher, hashing = wanted(root)
    if (written := totem.value("crypto_cipher")) in NEXT_CIPHERS:
        problems.warning(
            totem.where_of("crypto_cipher"),
            f"crypto_cipher {written} is treated as aes256, as in the next corosync release",
            "write 'crypto_cipher: aes256' on all nodes",
        )
    if cipher == "sober128":
        _check_sober(totem, hashing, problems)
        return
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


def _check_sober(totem: Values, hashing: str, problems: Problems) -> None:
    where, transport = totem.where_of("crypto_cipher"), totem.value("transport")
    use_aes = "write 'crypto_cipher: aes256' and 'crypto_hash: sha256' on all nodes"
    if transport not in SOBER_TRANSPORTS:
        what = f"transport {transport} does not support the cipher sober128; only udp and udpu do"
        problems.error(where, what, use_aes)
    elif hashing != "sha1":
        problems.error(
            totem.where_of("crypto_hash") if totem.given("crypto_hash") else where,
            f"crypto_cipher sober128 requires crypto_hash sha1, not {hashing}",
            "write 'crypto_hash: sha1' on all nodes",
        )
    else:
        problems.warning(where, "SOBER-128 is weaker and slower than AES, which is recommended", use_aes)
        if (model := totem.value("crypto_model")) not in (None, "pycryptodome"):
            what = f"crypto_model {model} has no effect with sober128, which always uses pycryptodome"
            problems.warning(totem.where_of("crypto_model"), what, "remove it")


def _check_knet_crypto(totem: Values, problems: Problems) -> None:
    if totem.value("crypto_cipher") == "chacha20":
        problems.error(
            totem.where_of("crypto_cipher"),
            "knet does not support the cipher chacha20",
            "write 'crypto_cipher: aes256' on all nodes",
        )


def derive_crypto(
    root: Values, nodes: list[ResolvedNode], machine: Machine, problems: Problems
) -> Crypto | None:
    """Return knet's encryption settings, or None if encryption is off or an error was reported."""
    totem = root.one("totem")
    cipher, hashing = wanted(root)
    if hashing == "none":
        if cipher == "none":
            _warn_unencrypted(root, nodes, problems)
        return None
    model = totem.value("crypto_model") or KNET_DEFAULT_MODEL
    if model == "pycryptodome":
        if model not in machine.crypto_models:
            _report_missing_model(totem, model, problems)
            return None
    elif refusal := machine.sealing_problem(cipher, hashing):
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
    return Crypto(None if cipher == "none" else cipher, hashing, key, source, model)


def derive_security(
    root: Values, nodes: list[ResolvedNode], machine: Machine, problems: Problems
) -> Security | None:
    """Return the encryption settings of udp, udpu and iba, or None without encryption or a usable key."""
    totem = root.one("totem")
    algorithm = wanted(root).algorithm
    if algorithm is None:
        _warn_unencrypted(root, nodes, problems)
        return None
    model = totem.value("crypto_model")
    if algorithm == "sober128":
        model = None
        if "pycryptodome" not in machine.crypto_models:
            problems.error(
                totem.where_of("crypto_cipher"),
                "crypto_cipher sober128 needs the Python package pycryptodome, which is not installed",
                "install it, or write 'crypto_cipher: aes256' on all nodes",
            )
    elif model not in CRYPTO_PACKAGES:
        model = None
    elif model not in machine.crypto_models:
        _report_missing_model(totem, model, problems)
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


def _report_missing_model(totem: Values, model: str, problems: Problems) -> None:
    problems.error(
        totem.where_of("crypto_model"),
        f"crypto_model {model}: the Python package {CRYPTO_PACKAGES[model][0]} is not installed",
        "install it, or remove the key to use an installed library",
    )


def _warn_unencrypted(root: Values, nodes: list[ResolvedNode], problems: Problems) -> None:
    totem = root.one("totem")
    if all(node.first_text and node.address.is_loopback for node in nodes):
        return  # a loopback-only cluster is unreachable from other machines
    what = (
        "frames are neither encrypted nor authenticated: anyone on the network can read messages and"
        " disrupt the cluster"
    )
    if old_key := _key_of_corosync_1(root):
        what += (
            f". corosync 1.x encrypted with this file (it has the 1.x key {old_key}), because secauth was on"
            " by default; with a nodelist, the default is now off"
        )
    if transport_named(totem.value("transport")) == "iba" or not has_nodelist(root):
        others = ""
    elif totem.value("transport") != "knet":
        others = " (nodes that run corosync cannot join then; the next corosync release supports only knet)"
    elif _deciding_key(totem):
        others = "; the next corosync release refuses an unencrypted cluster"
    else:
        others = "; the next corosync release turns encryption on by default with this file"
    write = "remove crypto_cipher and crypto_hash" if is_secauth_on(root) else "write 'secauth: on'"
    problems.warning(
        totem.where_of("transport"),
        what,
        f"{write} on all nodes and give them a key made by corosync-keygen{others}",
    )


def _key_of_corosync_1(root: Values) -> str | None:
    """Return a key that shows that the file is from corosync 1.x and relies on its default of secauth.

    rrp_mode, threads and vsftype show nothing, because files for corosync 2 have them too.
    """
    totem = root.one("totem")
    if _deciding_key(totem):
        return None
    if root.given("compatibility"):
        return "compatibility"
    return next(filter(totem.given, OLD_CRYPTO_KEYS), None)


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
            same = f"copy the same file to all nodes: 'b2sum {path}' must print the same on each"
            problems.warning(where, f"key file {path} {what}", same)
        if exposed := machine.key_exposure(path):
            problems.warning(where, f"key file {path} {exposed[0]}", exposed[1])
        return key, path
    except KeyFileError as error:
        why = "" if _deciding_key(totem) else " (secauth is on by default in a file without a nodelist)"
        problems.error(where, error.what + why, error.write)
        return b"", ""


def _deciding_key(totem: Values) -> str | None:
    """Return the key that turns encryption on or off, or None if the file leaves that to the default."""
    return next(filter(totem.given, ("crypto_cipher", "crypto_hash", "secauth")), None)


def _where_asked(totem: Values) -> Where:
    return totem.where_of(_deciding_key(totem) or "secauth")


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
