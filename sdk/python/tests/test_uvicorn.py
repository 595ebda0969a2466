"""A worker and `uvicorn.Server.serve` share the signals of one process."""

import signal

import pytest
from conftest import SOON, python

from aqueduct_client import Client

PRELUDE = """
import asyncio, os, signal, sys, uvicorn
from aqueduct_client import AsyncClient
# A test run in the background of a script inherits an ignored SIGINT.
signal.signal(signal.SIGINT, signal.default_int_handler)
client = AsyncClient(os.environ["NODE_URLS"], os.environ["TOKEN"], ca=os.environ["CA_FILE"])
work = lambda handler, **options: client.work(sys.argv[1], "p", handler, **options)
async def app(scope, receive, send):
    for step in ("startup", "shutdown"):
        await receive()
        await send({"type": f"lifespan.{step}.complete"})
    print("cleaned up")
server = uvicorn.Server(uvicorn.Config(app, port=0, log_level="error"))
served = asyncio.Event()
async def serve():
    await server.serve()
    served.set()
async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)
def run(*calls):
    async def main():
        await asyncio.gather(*calls)
    asyncio.run(main())
"""
OWN_HANDLER = """
signal.signal(signal.SIGTERM, lambda *_: print("own handler"))"""
SIGNALS = [signal.SIGTERM, pytest.param(signal.SIGINT, marks=pytest.mark.slow)]


def run(script: str, channel: str) -> tuple[list[str], int]:
    with python("-c", PRELUDE + script, channel) as process:
        return process.communicate(timeout=SOON)[0].splitlines(), process.returncode


@pytest.mark.parametrize("number", SIGNALS)
@pytest.mark.parametrize("first", ["server", "worker"])
def test_a_job_outlasts_the_server(client: Client, channel: str, first: str, number: int) -> None:
    script = f"""
async def handle(_):
    await until(lambda: server.started)
    os.kill(os.getpid(), {number:d})
    await served.wait()
    print("finished")
run({"serve(), work(handle)" if first == "server" else "work(handle), serve()"})"""
    client.publish(channel, 1)
    assert run(script, channel) == (["cleaned up", "finished"], -number if first == "server" else 0)
    assert client.backlog(channel, "p") == (0, 0, 0)


@pytest.mark.parametrize("number", SIGNALS)
def test_a_server_that_outlasts_the_worker_cleans_up(
    client: Client, channel: str, number: int
) -> None:
    script = f"""
async def handle(_):
    await until(lambda: server.started)
    server.server_state.tasks.add(asyncio.Future())  # stands for an open request
    os.kill(os.getpid(), {number:d})
async def work_and_end_the_request():
    await work(handle)
    server.server_state.tasks.clear()
run(serve(), work_and_end_the_request())"""
    client.publish(channel, 1)
    assert run(script, channel) == (["cleaned up"], -number)


def test_a_handler_from_before_the_server_is_called(client: Client, channel: str) -> None:
    script = """
async def handle(_):
    os.kill(os.getpid(), signal.SIGTERM)
    await served.wait()
async def work_when_started():
    await until(lambda: server.started)
    await work(handle)
run(serve(), work_when_started())"""
    client.publish(channel, 1)
    assert run(OWN_HANDLER + script, channel) == (["cleaned up", "own handler"], 0)


@pytest.mark.parametrize("has_handler", [False, True])
def test_a_worker_that_has_returned_keeps_no_signal(channel: str, has_handler: bool) -> None:
    script = """
async def work_and_signal():
    await work(print, until_empty=True)
    await until(lambda: server.started)
    os.kill(os.getpid(), signal.SIGTERM)
run(work_and_signal(), serve())"""
    ending = (["cleaned up", "own handler"], 0) if has_handler else (["cleaned up"], -15)
    assert run(OWN_HANDLER * has_handler + script, channel) == ending
