"""The certificate authorities that a client trusts."""

import os
import ssl
from contextlib import suppress


class Trust:
    """Follows the CA's file. While that is missing or unusable, its former contents count."""

    def __init__(self, ca: str | os.PathLike[str] | None) -> None:
        if ca is not None and not os.path.isfile(ca):
            raise FileNotFoundError(f"the CA's file {os.fspath(ca)!r} does not exist")
        self._file = None if ca is None else os.path.abspath(ca)
        # The settings, and the version of the file from before it was read for them.
        self._loaded = None if ca is None else self._load()

    def context(self) -> ssl.SSLContext:
        """The settings of TLS for a new connection."""
        loaded = self._loaded
        # gevent replaces the class.
        if loaded is None or type(loaded[0]) is not ssl.SSLContext:
            loaded = self._load()
        with suppress(OSError):
            if loaded[1] != self._version():
                loaded = self._load()
        self._loaded = loaded
        return loaded[0]

    def _version(self) -> tuple[int, ...]:
        if self._file is None:
            return ()
        found = os.stat(self._file)
        return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns

    def _load(self) -> tuple[ssl.SSLContext, tuple[int, ...]]:
        version = self._version()
        context = ssl.create_default_context(cafile=self._file)
        if self._file is None and not {"SSL_CERT_FILE", "SSL_CERT_DIR"} & os.environ.keys():
            import certifi  # some builds of Python trust no authority

            context.load_verify_locations(certifi.where())
        return context, version
