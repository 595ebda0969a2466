package aqueduct

// The decisions of a worker, as pure functions. sdk/cases/workers.json has their cases, which all languages share.

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	queueProxy        = "workers"
	defaultJobTimeout = 30 * time.Minute
	queueStopTimeout  = 25 * time.Second
	interruptionGrace = 3 * time.Second
	lastPullTimeout   = 5 * time.Second
	suspectSnooze     = 5 * time.Second

	resultType   = "aqueduct.result"
	failureType  = "aqueduct.failure"
	progressType = "aqueduct.progress"
)

func queueQoS() QoS { return QoS{"max_deliveries": 25, "redelivery_delay_max": "1h"} }

// running is a job that is started, and whose verdict is not yet confirmed.
type running struct {
	age       time.Duration
	isSuspect bool
}

// turn keeps suspects apart from other jobs, without letting a job that hangs stop either.
// givenBack is the time since the suspect that waits was first given back.
func turn(jobs []running, suspectWaits bool, givenBack time.Duration) (step string, mayPull bool) {
	has := func(is func(running) bool) bool { return slices.ContainsFunc(jobs, is) }
	mayPull = !has(func(j running) bool { return j.isSuspect && j.age < 10*time.Second })
	switch {
	case !suspectWaits:
		return "", mayPull
	case len(jobs) == 0:
		return "start", false
	case givenBack >= time.Minute && !has(func(j running) bool { return j.isSuspect && j.age < 5*time.Minute }):
		if !has(func(j running) bool { return j.age < time.Minute }) {
			return "start", false
		}
	case has(func(j running) bool { return j.age >= 5*time.Second }):
		return "give_back", mayPull
	}
	return "wait", false
}

// renewalInterval is short with interrupt, because a handler learns of a cancellation from a renewal.
func renewalInterval(lease time.Duration, interrupt bool) time.Duration {
	if interrupt {
		return min(lease/4, 3*time.Second)
	}
	return lease / 4
}

// afterRenewal says whether to repeat a renewal, or why its job is no longer this worker's.
func afterRenewal(refusal *problem) (repeat bool, interruption error) {
	switch {
	case refusal == nil || refusal.Retryable:
		return refusal != nil, nil
	case refusal.Code == "already_settled":
		return false, ErrJobCancelled
	}
	return false, ErrLeaseLost
}

// limitReached returns the time limit that a job has reached. stopping is negative before a stop.
func limitReached(age, jobTimeout, stopping, stopTimeout time.Duration) error {
	switch {
	case jobTimeout != NoLimit && age >= jobTimeout:
		return ErrJobTimeout
	case stopTimeout != NoLimit && stopping >= stopTimeout:
		return ErrStopped
	}
	return nil
}

// verdictFor says what is sent for a job, if anything. An interrupted handler may simply return, so its ending does not count.
func verdictFor(ending string, interruption error) string {
	switch {
	case interruption == ErrStopped:
		return "release"
	case interruption == ErrJobTimeout || interruption == nil && ending == "error":
		return "back_off"
	case interruption != nil:
		return ""
	case ending == "success":
		return "ack"
	}
	return ending
}

// repeatsSettlement says whether a worker still repeats a settlement that has no answer. stopping is negative before a stop.
func repeatsSettlement(stopping, timeout time.Duration) bool {
	return stopping < timeout
}

// leavesNode says whether the client goes to another node after a request with this ending.
// Callers with short deadlines would otherwise never leave a node that hangs.
func leavesNode(ending string) bool {
	return ending == "unavailable" || ending == "caller_deadline"
}

// unknownTypeSnooze says for how long a queue snoozes a job that it has no handler for. With 0, the attempt fails.
func unknownTypeSnooze(delivery int) time.Duration {
	if delivery > 60 {
		return 0
	}
	return 10 * time.Second
}

// conflictPause is the pause of a job whose expected version was out of date.
// A random chance from 0 to 1 keeps the losers of a race from meeting again.
func conflictPause(delivery int, chance float64) time.Duration {
	doubled := 50 * time.Millisecond << min(max(delivery-1, 0), 32)
	return time.Duration(float64(min(doubled, 30*time.Second)) * (1 + chance) / 2)
}

// isOfEarlierJob says whether an event that is of a job, such as "mails/17", is about an earlier one.
// A replay has a higher sequence.
func isOfEarlierJob(of string, job Accepted) bool {
	text, isOfChannel := strings.CutPrefix(of, job.Channel+"/")
	seq, err := strconv.ParseUint(text, 10, 64)
	return isOfChannel && err == nil && seq < job.Seq
}

// resultSubject returns a job's id with each ".progress" at its end doubled, which is the subject of no progress.
func resultSubject(id string) string {
	rest := id
	for strings.HasSuffix(rest, ".progress") {
		rest = strings.TrimSuffix(rest, ".progress")
	}
	return id + id[len(rest):]
}

func progressSubject(id string) string { return resultSubject(id) + ".progress" }

func countsAsResult(eventType, of string, job Accepted) bool {
	return (eventType == resultType || eventType == failureType) && !isOfEarlierJob(of, job)
}
