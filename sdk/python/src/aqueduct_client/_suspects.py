"""Decides when a suspect runs: a job that may have killed its earlier workers.

It should run alone, but neither it nor the other jobs may wait for ever for a job that hangs.
"""

import math
import time
from collections.abc import Sequence

from ._job import Job
from ._leases import Leases, Verdict
from ._nodes import log

# The worker does not wait for a job that is older than this. It keeps the suspect for as long
# before it gives it back, or each pull would bring the suspect in place of other events.
PATIENCE = 5.0
# A running suspect stops other jobs for this long, and other suspects for that long.
ALONE = 10.0
APART = 300.0
# A suspect that was first given back so long ago runs beside jobs that are so old.
HUNG = 60.0
REMEMBERED_MAX = 1024


class Suspects:
    """The suspects of one worker. Each comes with the leases of its proxy."""

    def __init__(self) -> None:
        self.held: dict[Job, Leases] = {}
        self._running: list[tuple[Job, Leases, float]] = []
        self._given_back: dict[tuple[Leases, int], float] = {}

    def decide(self, proxies: Sequence[Leases]) -> tuple[Job | None, bool]:
        """Returns the suspect that starts now, and whether all other jobs must wait."""
        if not self.held and not self._running:
            return None, False
        now = time.monotonic()
        self._running = [(job, of, at) for job, of, at in self._running if job.token in of]
        since_last = now - self._running[-1][2] if self._running else math.inf
        if not self.held:
            return None, since_last < ALONE
        starts = [start for leases in proxies for start in leases.starts()]
        ages = [now - began for began, _ in starts]
        is_patient = max(ages, default=0) < PATIENCE
        must_wait = is_patient or since_last < ALONE
        for job, leases in list(self.held.items()):
            event = (leases, job.delivery.seq)
            is_due = now - self._given_back.get(event, now) >= HUNG and since_last >= APART
            if not ages or (is_due and min(ages) >= HUNG):
                del self.held[job]
                self._given_back.pop(event, None)
                self._running.append((job, leases, now))
                return job, True
            if is_due:
                must_wait = True
            elif not is_patient and now - job.pulled >= PATIENCE:
                awaited = self._running[-1][0].delivery.seq if self._running else min(starts)[1]
                self._give_back(job, awaited)
        return None, must_wait

    def _give_back(self, job: Job, awaited: int) -> None:
        leases = self.held.pop(job)
        leases.settle(job.token, Verdict("release"))
        seq = job.delivery.seq
        if (leases, seq) not in self._given_back:
            if len(self._given_back) == REMEMBERED_MAX:
                del self._given_back[next(iter(self._given_back))]
            self._given_back[leases, seq] = time.monotonic()
            message = "event %d is given back: it is a suspect, and waits for the job of event %d"
            log.warning(message, seq, awaited)
