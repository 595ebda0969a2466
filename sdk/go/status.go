package aqueduct

// The calls of a queue that are about one job.

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// JobPhase is how far a job has come. A later release of the nodes may have more phases.
type JobPhase string

// The phases of a job. An expired or discarded job has failed, and a purged or replaced one is cancelled.
const (
	PhaseWaiting   JobPhase = "waiting"
	PhaseDelayed   JobPhase = "delayed"
	PhaseRunning   JobPhase = "running"
	PhaseRetrying  JobPhase = "retrying"
	PhaseSucceeded JobPhase = "succeeded"
	PhaseFailed    JobPhase = "failed"
	PhaseCancelled JobPhase = "cancelled"
	PhaseUnknown   JobPhase = "unknown"
)

// JobStatus is what the cluster knows of a job. What it does not know is zero.
type JobStatus struct {
	_ struct{}
	// ID is the job's id. For a duplicate by subject, it is that of the earlier job.
	ID string
	// Phase is how far the job has come.
	Phase JobPhase
	// Seq is its position in the channel, which a replay changes.
	Seq uint64
	// Attempts counts those that have begun.
	Attempts int
	// Reason is the last error of a pending job, or why the job has failed, was cancelled or is unknown.
	Reason string
	// Progress and Result are what [Event.Decode] stores in an any. They need a right to read the channel of results.
	// [Queue.Progress] and [Queue.Result] read them into other types.
	Progress, Result any
	// History has its failed attempts and the one that has then succeeded, oldest first. It needs the channel's
	// property job_history.
	History []Attempt
	// HistoryError says why History is empty although the channel has one, as while its index is being built.
	HistoryError string
}

// Attempt is an attempt in the history of a job. What the cluster does not know is zero.
type Attempt struct {
	_ struct{}
	// Attempt is its number, from 1.
	Attempt int
	// Proxy is the proxy that has delivered the job.
	Proxy string
	// Started and Ended are times of the cluster's clock.
	Started, Ended time.Time
	// Worker is the name of the worker that had the job.
	Worker string
	// Error is empty for the attempt that has succeeded.
	Error string
	// Recorded is false if its note was lost, so that only its number and its proxy are known.
	Recorded bool
}

// JobState is the state in which [Queue.Cancel] has found a job.
type JobState string

// The states of a job.
const (
	JobWaiting JobState = "waiting"
	JobRunning JobState = "running"
	JobEnded   JobState = "ended"
)

// own refuses the job of another queue, whose sequence would name a wrong job here.
func (q *Queue[T]) own(job Accepted) (Accepted, error) {
	if job.Channel = or(job.Channel, q.name); job.Channel != q.name {
		return job, fmt.Errorf("aqueduct: this job is of %q, and not of the queue %q", job.Channel, q.name)
	}
	if job.ID == "" {
		return job, errors.New("aqueduct: the job has no ID; give what Enqueue has returned, or Accepted{ID: id}")
	}
	return job, nil
}

// toRead prepares a job for a call that changes nothing.
func (q *Queue[T]) toRead(ctx context.Context, job Accepted, needsResults bool) (Accepted, error) {
	if needsResults && q.results == "" {
		return job, fmt.Errorf("aqueduct: the queue %q keeps no results or progress; give it KeepResults", q.name)
	}
	job, err := q.own(job)
	if err != nil || job.Subject != "" {
		return job, err
	}
	// A duplicate that a program has stored with release 0.5.0 has no subject.
	job, e := q.storedAs(ctx, job)
	return job, e.orNil()
}

// selector has the fields by which a node finds the job.
func (a Accepted) selector() object {
	fields := object{"id": a.ID}
	if a.Seq != 0 {
		fields["seq"] = a.Seq
		if a.Subject != "" {
			fields["subject"] = a.Subject
		}
	}
	return fields
}

// reported is a job's status as a node writes it.
type reported struct {
	warned
	ID, Reason       string
	Phase            JobPhase
	Seq              uint64
	Attempts         int
	Progress, Result *listed
	History          []Attempt
	HistoryError     string `json:"history_error"`
}

func (r *reported) isOfNode() bool { return r.Phase != "" }

// status may wait for the end of the job. With results, it is refused unless the caller may read that channel.
func (q *Queue[T]) status(ctx context.Context, job Accepted, results string, waits bool) (*reported, *Error) {
	query := url.Values{}
	for name, value := range job.selector() {
		query.Set(name, fmt.Sprint(value))
	}
	if results != "" {
		query.Set("results", results)
	}
	answer := &reported{}
	path := proxyPath(q.name, queueProxy) + "/jobs/status?" + query.Encode()
	return answer, q.client.get(ctx, path, waits, answer)
}

// A wait for a job or a subject gets an answer or a heartbeat after heldMax. The node may then be silent for heldSilence.
// One that hangs is noticed only after both.
const (
	heldMax     = 4 * time.Second
	heldSilence = 2 * time.Second
	// With this preference, a node sends heartbeats and holds a request for up to a minute.
	keepWaiting = "keep-waiting"
)

// get sends a request whose path has a query. If it waits and only heartbeats come, into stays empty.
func (c *Client) get(ctx context.Context, path string, waits bool, into answer) *Error {
	r := request{method: "GET", into: into}
	if waits {
		r.wait, r.silence = max(min(heldMax, c.timeout/4), time.Second), heldSilence
		r.headers = map[string]string{"Prefer": keepWaiting + "=60000"}
	}
	r.path = fmt.Sprintf("%s&wait_ms=%d", path, r.wait.Milliseconds())
	return c.repeat(ctx, c.timeout, func(limited context.Context) *Error {
		held, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		endLimit := context.AfterFunc(limited, func() { cancel(context.Cause(limited)) })
		defer endLimit()
		var hasHeartbeats bool
		e := c.atNode(held, func(n *node) *Error {
			x, e := c.open(held, n, r)
			if e != nil {
				return e
			}
			if hasHeartbeats = strings.HasPrefix(x.Header.Get("Preference-Applied"), keepWaiting); hasHeartbeats {
				endLimit()
			}
			if e = c.read(n, r, x); hasHeartbeats && e != nil && e.Code == "bad_answer" {
				return nil // The answer is null, which is no cause to leave the node.
			}
			return e
		})
		r.headers = nil // A gateway may hold heartbeats back.
		if hasHeartbeats && ctx.Err() == nil {
			return nil // The caller asks again, so the time for repeats begins anew.
		}
		return e
	})
}

// leavesOnlyResults says whether a status is refused for a cause that does not affect the channel of results.
func (e *Error) leavesOnlyResults() bool {
	return e.has(403) || e.has(404) && e.Code == "unknown_proxy"
}

// Status says what has become of a job. An id that the cluster does not know has [PhaseUnknown].
func (q *Queue[T]) Status(ctx context.Context, job Accepted) (JobStatus, error) {
	job, err := q.toRead(ctx, job, false)
	if err != nil {
		return JobStatus{}, err
	}
	answer, err := guarded(ctx, q, func() (*reported, error) {
		answer, e := q.status(ctx, job, "", false)
		return answer, e.orNil()
	})
	if err != nil {
		return JobStatus{}, err
	}
	status := JobStatus{ID: or(answer.ID, job.ID), Phase: answer.Phase, Seq: answer.Seq, Attempts: answer.Attempts, Reason: answer.Reason}
	status.History, status.HistoryError = answer.History, answer.HistoryError
	if event := answer.Progress.eventOrNil(); event != nil {
		err = event.Decode(&status.Progress)
	}
	if event := answer.Result.eventOrNil(); event != nil && err == nil {
		err = event.Decode(&status.Result)
	}
	return status, err
}

// Progress stores a job's last progress in into, as [Event.Decode] does, and returns whether there is any.
func (q *Queue[T]) Progress(ctx context.Context, job Accepted, into any) (bool, error) {
	job, err := q.toRead(ctx, job, true)
	if err != nil {
		return false, err
	}
	event, err := guarded(ctx, q, func() (*Event, error) {
		answer, e := q.status(ctx, job, q.results, false)
		if e.leavesOnlyResults() {
			return q.storedProgress(ctx, job)
		}
		if e != nil {
			return nil, e
		}
		return answer.Progress.eventOrNil(), nil
	})
	if event == nil {
		return false, err
	}
	return true, event.Decode(into)
}

// Result waits until the job or ctx has ended. It stores the result in into, as [Event.Decode] does, unless into is nil.
// It returns a [JobFailedError] if the job has failed for good or is cancelled,
// and [ErrNotFound] if it is done and has no stored result.
func (q *Queue[T]) Result(ctx context.Context, job Accepted, into any) error {
	job, err := q.toRead(ctx, job, true)
	if err != nil {
		return err
	}
	var lastSeen string
	event, err := guarded(ctx, q, func() (*Event, error) {
		// The first answer comes at once, so that even a short wait learns the phase.
		for waits := false; ; waits = true {
			answer, e := q.status(ctx, job, q.results, waits)
			switch {
			case e.leavesOnlyResults():
				return q.storedResult(ctx, job)
			case e != nil:
				return nil, e
			case answer.Phase == "":
				continue
			case answer.Phase == PhaseFailed || answer.Phase == PhaseCancelled:
				return nil, &JobFailedError{ID: answer.ID, Reason: answer.Reason}
			case answer.Phase == PhaseSucceeded && answer.Result == nil:
				return nil, noResult(answer.ID)
			case answer.Phase == PhaseSucceeded:
				return answer.Result.eventOrNil(), nil
			}
			lastSeen = fmt.Sprintf(", and its phase is %s", answer.Phase)
		}
	})
	if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return fmt.Errorf("aqueduct: the job %q has no result yet%s: %w", job.ID, lastSeen, ctx.Err())
	}
	if err != nil || into == nil {
		return err
	}
	return event.Decode(into)
}

func noResult(id string) *Error {
	return &Error{
		Code: "not_found", Message: fmt.Sprintf("the job %q is done, but has no stored result", id),
		Hint: "the result is older than KeepResults, or the job ran before the queue kept results",
	}
}

type cancelled struct {
	warned
	Jobs []struct{ Was JobState }
	Next uint64
}

func (c *cancelled) isOfNode() bool { return c.Jobs != nil }

// Cancel cancels a job, and returns the state that it was in. An id that no pending job has counts as ended.
func (q *Queue[T]) Cancel(ctx context.Context, job Accepted) (JobState, error) {
	job, err := q.own(job)
	if err != nil {
		return "", err
	}
	return guarded(ctx, q, func() (JobState, error) {
		was, e := q.cancel(ctx, job.selector())
		return was, e.orNil()
	})
}

// cancel follows the pages of a search by id.
func (q *Queue[T]) cancel(ctx context.Context, body object) (JobState, *Error) {
	path := proxyPath(q.name, queueProxy) + "/jobs/cancel"
	for {
		answer := &cancelled{}
		if e := q.client.call(ctx, request{method: "POST", path: path, body: jsonOf(body), into: answer}); e != nil {
			return "", e
		}
		for _, found := range answer.Jobs {
			if found.Was != JobEnded {
				return found.Was, nil
			}
		}
		if len(answer.Jobs) > 0 || answer.Next == 0 {
			return JobEnded, nil
		}
		body["from"] = answer.Next
	}
}
