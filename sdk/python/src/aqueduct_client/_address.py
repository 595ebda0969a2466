"""The address of a node: where to connect, through which proxy, and with which credentials."""

import base64
import ipaddress
import urllib.request
from urllib.parse import SplitResult, quote, unquote, urlsplit

from ._names import HostName


class Address:
    """One of a client's URLs. `url` has no credentials, so it may be shown."""

    def __init__(self, url: str, has_token: bool, has_ca: bool, http_proxy: str | None) -> None:
        parts = _split(url, "https" if has_ca else "http")
        if parts and (_basic(parts) or has_token) and not _is_loopback(parts.hostname or ""):
            parts = _split(url, "https")  # credentials travel in clear only after `http://`
        if parts is None:
            # The text is not shown, because any part of it may be a password.
            raise ValueError("a URL is not that of a node's http port, as http://node1:7403 is")
        self.is_tls = parts.scheme == "https"
        self.host = (parts.hostname or "").encode("idna").decode()
        self.port = parts.port or (443 if self.is_tls else 80)
        host = f"[{self.host}]" if ":" in self.host else self.host
        authority = f"{host}:{parts.port}" if parts.port else host
        self._prefix = quote(parts.path.rstrip("/").removesuffix("/v1"), "/%:")
        self.url = f"{parts.scheme}://{authority}{self._prefix}"

        self._basic = _basic(parts)
        self._headers = f"Host: {authority}\r\nUser-Agent: aqueduct-client\r\n"

        self.connect_to = (self.host, self.port)
        self.tunnel: bytes | None = None
        """The request that makes a proxy open a tunnel to the node."""
        # Without TLS a proxy reads the credentials, so only one that the program names gets them.
        if http_proxy is None and (self.is_tls or not (self._basic or has_token)):
            http_proxy = _proxy_of_environment(parts.scheme, self.host, authority)
        if http_proxy:
            self._use_proxy(http_proxy, f"{host}:{self.port}")
        self.name = HostName(self.connect_to[0])

    def head(self, method: str, path: str, token: str, headers: str, length: int) -> bytes:
        """The head of a request. Each of the `headers` ends with CRLF."""
        first = f"{method} {self._prefix}{path} HTTP/1.1\r\n"
        headers += _header("Authorization", self._basic or (token and f"Bearer {token}"))
        return f"{first}{self._headers}{headers}Content-Length: {length}\r\n\r\n".encode()

    def _use_proxy(self, url: str, target: str) -> None:
        proxy = _split(url, "http")
        if proxy is None or proxy.scheme != "http":
            raise ValueError('the HTTP proxy must be an http:// URL; http_proxy="" uses none')
        self.connect_to = (proxy.hostname or "", proxy.port or 80)
        credentials = _header("Proxy-Authorization", _basic(proxy))
        if self.is_tls:
            self.tunnel = (
                f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{credentials}\r\n".encode()
            )
        else:
            self._prefix = self.url
            self._headers += credentials


def _split(url: str, default_scheme: str) -> SplitResult | None:
    try:
        parts = urlsplit(url if "://" in url else f"{default_scheme}://{url}")
        is_whole = parts.hostname and parts.port != 0 and " " not in parts.hostname
    except ValueError:
        return None
    # A password with an unescaped `/`, `?` or `#` ends up in one of these.
    has_rest = "@" in parts.path or parts.query or parts.fragment
    return parts if is_whole and not has_rest and parts.scheme in ("http", "https") else None


def _header(name: str, value: str | None) -> str:
    return f"{name}: {value}\r\n" if value else ""


def _basic(parts: SplitResult) -> str | None:
    if not parts.username and not parts.password:
        return None
    pair = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
    return f"Basic {base64.b64encode(pair.encode()).decode()}"


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _proxy_of_environment(scheme: str, host: str, authority: str) -> str | None:
    is_local = host in ("0.0.0.0", "::") or f".{host.rstrip('.')}".endswith(".localhost")
    if is_local or _is_loopback(host):
        return None
    proxies = urllib.request.getproxies()
    proxy = proxies.get(scheme) or proxies.get("all")
    return None if not proxy or urllib.request.proxy_bypass(authority) else proxy
