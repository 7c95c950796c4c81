"""Makes and checks the pool's certificates, without IO.

Devices install a root whose key is discarded as soon as it has signed one intermediate. Both are constrained to the
pool's name and to servers, because a device need not enforce the constraints of a root. Each machine that has the
intermediate's key signs its own leaf.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from ipaddress import ip_network
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

_AUTHORITY_LIFETIME: Final = timedelta(days=3652)
_LEAF_LIFETIME: Final = timedelta(days=397)
_RENEWAL_AGE: Final = timedelta(days=30)
_BACKDATING: Final = timedelta(days=2)
"""A certificate begins this long before it is made, for devices whose clock is behind."""
_SERVERS_ONLY: Final = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
_UNUSABLE: Final = (
    ValueError,
    TypeError,
    InvalidSignature,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.ExtensionNotFound,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


@dataclass(frozen=True, slots=True)
class CertifiedKey:
    """A private key with its certificate."""

    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate

    @classmethod
    def parse(cls, pem: bytes, issuer: x509.Certificate) -> CertifiedKey | None:
        """Return the key and the first certificate in `pem`, or None unless they match and `issuer` signed them."""
        try:
            key, certificate = load_pem_private_key(pem, None), x509.load_pem_x509_certificate(pem)
            certificate.verify_directly_issued_by(issuer)
            is_pair = key.public_key() == certificate.public_key()
        except _UNUSABLE:
            return None
        return cls(key, certificate) if is_pair and isinstance(key, ec.EllipticCurvePrivateKey) else None

    @property
    def pem(self) -> bytes:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + pem_of(self.certificate)


def make_authority(name: str, now: datetime) -> tuple[x509.Certificate, CertifiedKey]:
    """Return a new root, without its key, and the intermediate."""
    root = _issue(f"{name} root {now:%Y-%m-%d}", name, None, now, path_length=1)
    return root.certificate, _issue(f"{name} intermediate", name, root, now, path_length=0)


def make_leaf(name: str, intermediate: CertifiedKey, now: datetime) -> CertifiedKey:
    return _issue(name, name, intermediate, now, path_length=None)


def needs_renewal(leaf: x509.Certificate, now: datetime) -> bool:
    """Tell whether a leaf is a month old, or was made by a clock that was ahead."""
    return not timedelta(0) <= now - leaf.not_valid_before_utc < _BACKDATING + _RENEWAL_AGE


def parse_root(pem: str, name: str) -> x509.Certificate | None:
    """Return the root, or None unless it is constrained to `name`. Any member can write the pool's settings, and no
    machine may offer a root that vouches for other sites.
    """
    try:
        root = x509.load_pem_x509_certificate(pem.encode())
        constraints = root.extensions.get_extension_for_class(x509.NameConstraints)
        usage = root.extensions.get_extension_for_class(x509.ExtendedKeyUsage)
        is_dated = root.not_valid_before_utc < root.not_valid_after_utc
    except _UNUSABLE:
        return None
    is_confined = constraints.critical and constraints.value == _constraints(name) and usage.value == _SERVERS_ONLY
    return root if is_confined and is_dated else None


def pem_of(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(Encoding.PEM)


def fingerprint_of(certificate: x509.Certificate) -> str:
    return certificate.fingerprint(hashes.SHA256()).hex(":").upper()


def _constraints(name: str) -> x509.NameConstraints:
    all_addresses = [x509.IPAddress(ip_network(each)) for each in ("0.0.0.0/0", "::/0")]
    return x509.NameConstraints(permitted_subtrees=[x509.DNSName(name)], excluded_subtrees=all_addresses)


def _issue(
    title: str, name: str, issuer: CertifiedKey | None, now: datetime, *, path_length: int | None
) -> CertifiedKey:
    """Make a key and its certificate. Without `issuer` it signs itself, and without `path_length` it is a leaf."""
    is_authority = path_length is not None
    key = ec.generate_private_key(ec.SECP256R1())
    signer = issuer.key if issuer else key
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, title)])
    begin = now - _BACKDATING
    usage = x509.KeyUsage(
        digital_signature=not is_authority, key_cert_sign=is_authority, crl_sign=is_authority,
        content_commitment=False, key_encipherment=False, data_encipherment=False, key_agreement=False,
        encipher_only=False, decipher_only=False,
    )  # fmt: skip
    names = _constraints(name) if is_authority else x509.SubjectAlternativeName([x509.DNSName(name)])
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer.certificate.subject if issuer else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(begin + (_AUTHORITY_LIFETIME if is_authority else _LEAF_LIFETIME))
        .add_extension(x509.BasicConstraints(is_authority, path_length), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(_SERVERS_ONLY, critical=False)
        .add_extension(names, critical=is_authority)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )
    return CertifiedKey(key, builder.sign(signer, hashes.SHA256()))
