"""A certificate for TLS that nobody trusts, as a home-lab owner makes one."""

from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID


def make_certificate(folder: Path, *names: str) -> tuple[Path, Path]:
    """(certificate, key), PEM, in a folder that is made if need be. Each call makes another one, for 127.0.0.1 and `names`."""
    folder.mkdir(exist_ok=True)
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "nas")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
    here = x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1")), *map(x509.DNSName, names)])
    builder = builder.add_extension(here, critical=False)
    made = (
        builder.not_valid_before(now - timedelta(days=1)).not_valid_after(now + timedelta(days=2)).sign(key, SHA256())
    )
    certificate_path, key_path = folder / "certificate.pem", folder / "key.pem"
    certificate_path.write_bytes(made.public_bytes(Encoding.PEM))
    key_path.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return certificate_path, key_path


def make_plain_authority(folder: Path) -> tuple[Path, tuple[Path, Path]]:
    """Return an authority, and a certificate for 127.0.0.1 that it has signed, with its key. As in many recipes for
    `openssl`, neither has a key usage or key identifiers, which strict verification demands.
    """
    certificate_path, key_path = make_certificate(folder)
    server = x509.load_pem_x509_certificate(certificate_path.read_bytes())
    key, authority_path = ec.generate_private_key(ec.SECP256R1()), folder / "authority.pem"
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "home lab")])
    validity = server.not_valid_before_utc, server.not_valid_after_utc
    for path, subject, public_key, extension in (
        (authority_path, name, key.public_key(), x509.BasicConstraints(ca=True, path_length=None)),
        (certificate_path, server.subject, server.public_key(), server.extensions[0].value),
    ):
        builder = x509.CertificateBuilder(name, subject, public_key, x509.random_serial_number(), *validity)
        signed = builder.add_extension(extension, critical=False).sign(key, SHA256())
        path.write_bytes(signed.public_bytes(Encoding.PEM))
    return authority_path, (certificate_path, key_path)
