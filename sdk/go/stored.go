package aqueduct

// Results and progress, read from their channel. That serves where a job's status is not to be had:
// at nodes before release 0.6.0, and for a user who has a right only on the results.

import (
	"context"
	"fmt"
	"net/url"
	"time"
)

// last returns a subject's last event if it follows the sequence after, and else nil.
func (c *Client) last(ctx context.Context, channel, subject string, after uint64, wait time.Duration) (*Event, error) {
	path := fmt.Sprintf("%s/subjects/%s?wait_ms=%d&after=%d", channelPath(channel), url.PathEscape(subject), wait.Milliseconds(), after)
	answer := &listed{}
	e := c.call(ctx, request{method: "GET", path: path, wait: wait, into: answer})
	if e.has(404) && e.Code != "unknown_channel" {
		return nil, nil
	}
	if e != nil {
		return nil, e
	}
	return answer.eventOrNil(), nil
}

// storedAs returns the job as its results name it. Under keep_first, a duplicate stands for an earlier job with another id.
func (q *Queue[T]) storedAs(ctx context.Context, job Accepted) (Accepted, *Error) {
	if !job.Duplicate || job.Seq == 0 {
		return job, nil
	}
	answer := &listed{}
	e := q.client.call(ctx, request{method: "GET", path: fmt.Sprintf("%s/events/%d", channelPath(q.name), job.Seq), into: answer})
	if e.has(400, 403, 404, 410) {
		return job, nil
	}
	if e != nil {
		return job, e
	}
	// After a restore, the sequence may be that of an unrelated job.
	if event := answer.event(); event.Subject != "" && event.Subject == or(job.Subject, event.Subject) {
		job.ID = event.ID
	}
	return job, nil
}

// storedProgress returns nil if the job has none.
func (q *Queue[T]) storedProgress(ctx context.Context, job Accepted) (*Event, error) {
	job, e := q.storedAs(ctx, job)
	if e != nil {
		return nil, e
	}
	event, err := q.client.last(ctx, q.results, job.ID+".progress", 0, 0)
	if event == nil || event.Type != progressType || isOfEarlierJob(event.attribute("aqueductjob"), job) {
		return nil, err
	}
	return event, nil
}

// storedResult waits for a result. It also asks the job's channel, because no worker stores the failure of a job
// that is cancelled or has expired.
func (q *Queue[T]) storedResult(ctx context.Context, job Accepted) (*Event, error) {
	job, e := q.storedAs(ctx, job)
	if e != nil {
		return nil, e
	}
	var after uint64
	var end error // It counts if the job still has no result, which a worker may have stored meanwhile.
	asked := job
	mayAsk := true
	for wait := 100 * time.Millisecond; ; {
		event, err := q.client.last(ctx, q.results, job.ID, after, wait)
		if err != nil {
			return nil, err
		}
		if event != nil && countsAsResult(event.Type, event.attribute("aqueductjob"), job) {
			return event, failureIn(event, job)
		}
		if event != nil {
			after = event.Seq
			continue
		}
		if end != nil {
			return nil, end
		}
		if wait = time.Second; !mayAsk {
			continue
		}
		f, e := q.client.explain(ctx, &asked)
		if e != nil && !e.has(400, 403, 404, 410) {
			return nil, e
		}
		mayAsk = !e.has(403)
		if reason, hasFailed := f.failure(); hasFailed {
			end = &JobFailedError{ID: job.ID, Reason: reason}
		} else if or(f.ReplayState, f.State) == "acked" || f.Cause == "acked_or_filtered" {
			end = noResult(job.ID)
		}
		if end != nil {
			wait = 0
		}
	}
}

func failureIn(event *Event, job Accepted) error {
	if event.Type != failureType {
		return nil
	}
	var failure struct{ Reason string }
	if event.Decode(&failure) != nil {
		failure.Reason = string(event.Body)
	}
	return &JobFailedError{ID: job.ID, Reason: failure.Reason}
}
