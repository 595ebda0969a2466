"""Warns of calls that are valid but probably wrong, once for each line of the program."""

import inspect
import os
from functools import lru_cache

from ._nodes import log

PACKAGE = os.path.dirname(__file__) + os.sep


def warn(message: str) -> None:
    """Logs the message with the place of the program's call."""
    frame = inspect.currentframe()
    while frame and frame.f_code.co_filename.startswith(PACKAGE):
        frame = frame.f_back
    _log_once(f"{frame.f_code.co_filename}:{frame.f_lineno}: {message}" if frame else message)


def warn_once(message: str) -> None:
    """Logs a message that concerns no single call."""
    _log_once(message)


@lru_cache(maxsize=1000)
def _log_once(text: str) -> None:
    log.warning("%s", text)
