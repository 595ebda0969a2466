package aqueduct

// Results and progress, read from their channel. That serves a user who may not ask for a job's status,
// because its only right is on the results.

import (
	"context"
	"fmt"
	"net/url"
)

// last returns a subject's last event if it follows the sequence after, and else nil.
func (c *Client) last(ctx context.Context, channel, subject string, after uint64, waits bool) (*Event, error) {
	path := fmt.Sprintf("%s/subjects/%s?after=%d", channelPath(channel), url.PathEscape(subject), after)
	answer := &listed{}
	e := c.get(ctx, path, waits, answer)
	if e.has(404) && e.Code != "unknown_channel" {
		return nil, nil
	}
	if e != nil {
		return nil, e
	}
	if !answer.isOfNode() {
		return nil, nil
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
	event, err := q.client.last(ctx, q.results, progressSubject(job.ID), 0, false)
	if event == nil || event.Type != progressType || isOfEarlierJob(event.attribute("aqueductjob"), job) {
		return nil, err
	}
	return event, nil
}

// storedResult waits for a result, or for a failure that a worker has stored.
func (q *Queue[T]) storedResult(ctx context.Context, job Accepted) (*Event, error) {
	job, e := q.storedAs(ctx, job)
	if e != nil {
		return nil, e
	}
	var after uint64
	for {
		event, err := q.client.last(ctx, q.results, resultSubject(job.ID), after, true)
		if err != nil {
			return nil, err
		}
		if event == nil {
			continue
		}
		if countsAsResult(event.Type, event.attribute("aqueductjob"), job) {
			return event, failureIn(event, job)
		}
		after = event.Seq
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
