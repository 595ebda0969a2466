"""Holds, starts and gives back suspects: jobs that may have killed their earlier workers.

A suspect should run alone, but neither it nor the other jobs may wait for ever for a job that hangs.
"""

import time
from collections.abc import Sequence

from . import _rules
from ._job import Job
from ._leases import Leases, Verdict
from ._nodes import log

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
        running = [_rules.Running(now - at, True) for *_, at in self._running]
        # These have the suspects again, which changes no decision.
        starts = [start for leases in proxies for start in leases.starts()] if self.held else []
        running += [_rules.Running(now - began, False) for began, _ in starts]
        may_pull = _rules.may_pull(running, None)
        for job, leases in list(self.held.items()):
            event = (leases, job.delivery.seq)
            first = self._given_back.get(event)
            step = _rules.suspect_step(running, None if first is None else now - first)
            may_pull = may_pull and _rules.may_pull(running, step)
            if step == "start":
                del self.held[job]
                self._given_back.pop(event, None)
                self._running.append((job, leases, now))
                return job, True
            if step == "give_back":
                awaited = self._running[-1][0].delivery.seq if self._running else min(starts)[1]
                self._give_back(job, awaited)
        return None, not may_pull

    def _give_back(self, job: Job, awaited: int) -> None:
        leases = self.held.pop(job)
        leases.settle(job.token, Verdict("snooze", round(1000 * _rules.GIVE_BACK)))
        seq = job.delivery.seq
        if (leases, seq) not in self._given_back:
            if len(self._given_back) == REMEMBERED_MAX:
                del self._given_back[next(iter(self._given_back))]
            self._given_back[leases, seq] = time.monotonic()
            message = "event %d is given back: it is a suspect, and waits for the job of event %d"
            log.warning(message, seq, awaited)
