"""Finds the certificate authorities that this machine trusts, for TLS connections to servers outside the pool."""

from __future__ import annotations

import os
import ssl
from pathlib import Path
from typing import Final

BUNDLES: Final = (
    Path("/etc/ssl/certs/ca-certificates.crt"),  # Debian, Ubuntu, Arch
    Path("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"),  # Fedora, RHEL
    Path("/etc/ssl/ca-bundle.pem"),  # openSUSE
    Path("/etc/ssl/cert.pem"),  # Alpine
)


def client_context() -> ssl.SSLContext:
    """Make a context that verifies servers. Reads files, so call it in a thread.

    The executable's OpenSSL looks where the distribution that built it keeps its authorities. If nothing is there,
    and neither SSL_CERT_FILE nor SSL_CERT_DIR is set, the first of `BUNDLES` that exists is used.
    """
    context = ssl.create_default_context()
    # Python 3.13 turned this flag on. It refuses many home-made authorities, such as those without a key usage.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    is_chosen = os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR")
    if not is_chosen and not context.cert_store_stats()["x509_ca"]:
        bundle = next((each for each in BUNDLES if each.is_file()), None)
        if bundle is not None:
            context.load_verify_locations(bundle)
    return context
