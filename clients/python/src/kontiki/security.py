"""TLS settings and credentials."""

import base64
import ipaddress
import os
import re
import time
from dataclasses import dataclass, field
from pathlib import Path

import grpc

from kontiki._text import decode
from kontiki.errors import InvalidError

_TOKEN_CACHE_SECONDS = 10.0
_FALSE = ("0", "false", "f", "no", "n", "off")


@dataclass(frozen=True, kw_only=True)
class Security:
    """TLS settings and credentials. The default is unencrypted and anonymous.

    Attributes:
        tls: Connect with TLS. Implied by the other `tls_` settings, and by a password or token for
            an address that is not loopback.
        allow_plain_text: Allow sending a password or token to another machine without TLS.
            Default: only if the environment has `KONTIKI_TLS=false`.
        tls_ca: PEM file of the CA that signed the nodes' certificates. Default: gRPC's roots.
        tls_cert: PEM file of a client certificate.
        tls_key: PEM file of the client certificate's private key.
        tls_name: Name to expect in node certificates, instead of the host in the address.
        user: User name or access key id. Needs `password` or `password_file`.
        token: Bearer token.
        token_file: File with a bearer token. It is read again every 10 seconds.
    """

    tls: bool = False
    allow_plain_text: bool | None = None
    tls_ca: str | Path | None = None
    tls_cert: str | Path | None = None
    tls_key: str | Path | None = None
    tls_name: str | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    password_file: str | Path | None = None
    token: str | None = field(default=None, repr=False)
    token_file: str | Path | None = None

    @classmethod
    def from_environment(cls) -> "Security":
        """Reads the same `KONTIKI_*` variables as the command line."""

        def get(name: str) -> str | None:
            return os.environ.get(f"KONTIKI_{name}") or None

        return cls(
            tls=(get("TLS") or "0").lower() not in _FALSE,
            tls_ca=get("TLS_CA"),
            tls_cert=get("TLS_CERT"),
            tls_key=get("TLS_KEY"),
            tls_name=get("TLS_NAME"),
            user=get("USER"),
            password=get("PASSWORD") if get("USER") else None,
            password_file=get("PASSWORD_FILE"),
            token_file=get("TOKEN_FILE"),
        )


def channel_credentials(security: Security) -> grpc.ChannelCredentials | None:
    """Returns the TLS credentials, or None for an unencrypted connection."""
    files = (security.tls_ca, security.tls_key, security.tls_cert)
    if not (security.tls or security.tls_name or any(files)):
        return None
    if bool(security.tls_cert) != bool(security.tls_key):
        raise InvalidError("a client certificate needs both tls_cert and tls_key")
    return grpc.ssl_channel_credentials(*(_read_pem(path) if path else None for path in files))


def implies_tls(security: Security, address: str) -> bool:
    """Returns whether the credentials need TLS on their way to `host:port`."""
    allowed = security.allow_plain_text
    if allowed is None:
        allowed = os.environ.get("KONTIKI_TLS", "").lower() in _FALSE
    has_login = security.user or security.token or security.token_file
    return bool(has_login) and not allowed and not _is_loopback(address)


def _is_loopback(address: str) -> bool:
    # Other names are not resolved, because gRPC's own lookup could have another result.
    host = address.rpartition(":")[0].strip("[]").lower()
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return (getattr(ip, "ipv4_mapped", None) or ip).is_loopback


class Login:
    """Provides the `authorization` header of each call."""

    def __init__(self, security: Security) -> None:
        if sum(map(bool, (security.user, security.token, security.token_file))) > 1:
            raise InvalidError("set only one of user, token and token_file")
        password = security.password
        if security.password_file:
            password = _read(security.password_file).partition("\n")[0].removesuffix("\r")
        if bool(security.user) != (password is not None):
            raise InvalidError("a login needs both user and password (or password_file)")
        if security.user and ":" in security.user:
            raise InvalidError(
                f"user {security.user!r} has no password, because its name contains a colon: "
                "use a token, a certificate or an access key"
            )
        self._token_file = security.token_file
        self._read_at = time.monotonic()
        self._header = ""
        if security.user:
            self._header = (
                f"Basic {base64.b64encode(f'{security.user}:{password}'.encode()).decode()}"
            )
        elif security.token is not None:
            self._header = _bearer(security.token)
        elif self._token_file:
            self._header = _bearer(_read(self._token_file))

    def metadata(self) -> tuple[tuple[str, str], ...]:
        if self._token_file and time.monotonic() - self._read_at >= _TOKEN_CACHE_SECONDS:
            try:
                self._header = _bearer(_read(self._token_file))
                self._read_at = time.monotonic()
            except InvalidError:
                pass  # The file may be in the middle of a rotation; the old token may still work.
        return (("authorization", self._header),) if self._header else ()


def _bearer(token: str) -> str:
    if not re.fullmatch(r"[!-~]+", token.strip()):
        raise InvalidError("invalid token: expected visible ASCII characters without spaces")
    return f"Bearer {token.strip()}"


def _read_pem(path: str | Path) -> bytes:
    # The text around the PEM blocks is ignored, and may be in any encoding.
    text = _read(path, errors="replace")
    if "-----BEGIN " not in text:
        raise InvalidError(f"{str(path)!r} is not a PEM file")
    return text.encode()


def _read(path: str | Path, errors: str = "strict") -> str:
    try:
        data = Path(path).read_bytes()
    except OSError as error:
        raise InvalidError(f"failed to read {str(path)!r}: {error.strerror}") from None
    try:
        return decode(data, errors)
    except UnicodeDecodeError:
        # The original error contains the secret.
        raise InvalidError(f"{str(path)!r} is not UTF-8 text: save it as UTF-8") from None
