"""A thread of the operating system, in a program whose other threads are greenlets."""

import sys
from collections.abc import Callable


def start_thread_if_patched(function: Callable[[], None]) -> None:
    """Runs a function beside all greenlets, if gevent has replaced the threads.

    The function must share no socket with them, and wait for none of their locks.
    """
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None or not monkey.is_module_patched("threading"):
        return

    def run() -> None:
        hub = sys.modules["gevent"].get_hub()
        try:
            function()
        finally:
            hub.join()  # the whole client may depend on a lookup that has begun here
            hub.destroy(destroy_loop=True)

    monkey.get_original("_thread", "start_new_thread")(run, ())
