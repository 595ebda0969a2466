"""The stack trace that goes with a failed attempt."""

import os
import traceback

# The API's limit.
BYTES_MAX = 4096
# The line that stands for the frames that do not fit.
CUT = "…\n".encode()
CAUSES_MAX = 3
PACKAGE = os.path.dirname(__file__) + os.sep


def stack_trace(error: BaseException) -> str | None:
    """Where an error and its causes were raised.

    It has no messages, because those can quote a job's data, and a trace outlasts its job.
    """
    lines: list[str] = []
    cause: BaseException | None = error
    for _ in range(1 + CAUSES_MAX):
        if cause is None:
            break
        frames = traceback.extract_tb(cause.__traceback__)
        own = [frame for frame in frames if not frame.filename.startswith(PACKAGE)]
        if own:
            ending = ", which has caused:" if lines else ""
            lines[:0] = [*traceback.format_list(own), f"{type(cause).__name__}{ending}\n"]
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)
    # The last frames are the ones that have raised.
    text = "".join(lines).rstrip().encode(errors="replace")
    if len(text) > BYTES_MAX:
        text = CUT + text[len(CUT) - BYTES_MAX :].partition(b"\n")[2]
    return text.decode() or None
