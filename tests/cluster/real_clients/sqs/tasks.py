"""A Celery app. Its jobs print a line when they start and end, and wait for the file `release`."""

import os
import sys
import time
from pathlib import Path

from celery import Celery, Task

app = Celery("tasks", broker=os.environ["BROKER_URL"])
app.conf.broker_transport_options = {"is_secure": False, "region": "us-east-1"}
app.conf.broker_transport_options["wait_time_seconds"] = 5
app.conf.task_acks_late = True


def say(line: str) -> None:
    # Celery redirects sys.stdout to its log.
    os.write(1, f"{line}\n".encode())


@app.task(bind=True)
def job(self: Task, number: int) -> None:
    """Odd jobs fail once."""
    say(f"started {number} attempt {self.request.retries}")
    while not Path("release").exists():
        time.sleep(0.05)
    if number % 2 == 1 and self.request.retries == 0:
        raise self.retry(countdown=1)
    say(f"done {number}")


if __name__ == "__main__":
    for number in range(int(sys.argv[1])):
        job.delay(number)
