"""Runs the steps in its argument with one Python client, and prints a line of JSON for each."""

import asyncio
import json
import os
import sys
from functools import cache
from typing import Any

from aqueduct_client import AsyncClient, AsyncQueue, Delivery

RESULT_WAIT = 30
HOLD_CHECK = 0.02
VALUES = {
    "object": {"a": [1, 2.5], "b": "é"},
    "text": "grüß <dich>",
    "digits": "42",
    "empty": "",
    "number": 42,
    "long": 9007199254740993,
    "truth": True,
    "null": None,
    "bytes": b"\x00\xff\n",
}


def say(line: dict[str, object]) -> None:
    print(json.dumps(line), flush=True)


def show(value: object) -> str:
    if isinstance(value, bytes):
        return f"bytes:{value.hex()}"
    return "json:" + json.dumps(value, ensure_ascii=False, separators=(",", ":"))


async def work(queue: AsyncQueue, step: dict[str, Any]) -> None:
    async def handle(job: Delivery) -> object:
        say({"ran": job.id, "value": show(job.data)})
        while step.get("hold") and os.path.exists(step["hold"]):
            await asyncio.sleep(HOLD_CHECK)
        return job.data

    await queue.work(handle, concurrency=step["concurrency"], until_empty=step["until_empty"])


async def use(queue: AsyncQueue, step: dict[str, Any]) -> dict[str, object]:
    match step["do"]:
        case "enqueue":
            job = await queue.enqueue(VALUES[step["kind"]], id=step["id"])
            return {"enqueued": job.id}
        case "work":
            await work(queue, step)
            return {"worked": True}
        case "result":
            result = queue.result(step["id"], wait=RESULT_WAIT)
            return {"value": show(await asyncio.wait_for(result, step.get("deadline")))}
        case "status":
            return {"phase": (await queue.status(step["id"])).phase}
        case "cancel":
            return {"was": await queue.cancel(step["id"])}
    raise ValueError(f"{step['do']!r} is no step")


async def main() -> None:
    token = os.environ.get("TOKEN") or None
    timeout = float(os.environ["TIMEOUT"])
    async with AsyncClient(os.environ["URLS"], token, timeout=timeout) as client:
        queue = cache(lambda name: client.queue(name, keep_results="1h"))
        for step in json.loads(sys.argv[1]):
            try:
                if step["do"] == "await":
                    await asyncio.to_thread(sys.stdin.readline)
                    say({"awaited": True})
                else:
                    say(await use(queue(step["queue"]), step))
            except Exception as error:  # noqa: BLE001 (the suite judges it)
                say({"error": f"{type(error).__name__}: {error}"})


asyncio.run(main())
