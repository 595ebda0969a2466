package aqueduct

// Results, failures and progress. Each is the last event of a subject, in a channel with keep_last.

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"
)

const backgroundMax = 10_000

// resultWriter writes to a worker's channel of results, without ever holding up a job.
type resultWriter struct {
	client   *Client
	channel  string
	ctx      context.Context
	cancel   func()
	tasks    sync.WaitGroup
	places   chan struct{}
	explains chan struct{}
}

func newResultWriter(client *Client, channel string) *resultWriter {
	r := &resultWriter{client: client, channel: channel}
	r.places = make(chan struct{}, backgroundMax)
	r.explains = make(chan struct{}, 16)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

func (r *resultWriter) background(f func()) bool {
	select {
	case r.places <- struct{}{}:
		spawn(&r.tasks, func() {
			f()
			<-r.places
		})
		return true
	default:
		r.client.warn("progress and failures are dropped, because too many wait to be stored in " + r.channel)
		return false
	}
}

// close waits briefly for what is not yet stored.
func (r *resultWriter) close() {
	defer time.AfterFunc(interruptionGrace, r.cancel).Stop()
	r.tasks.Wait()
}

func (r *resultWriter) encode(ctx context.Context, eventType string, job Accepted, value any) (event []byte, err error) {
	defer func() {
		if value := recover(); value != nil { // A value's MarshalJSON is the user's code.
			err = fmt.Errorf("panic: %v", value)
		}
	}()
	o := &PublishOptions{Type: eventType, Subject: job.ID}
	o.Attributes = object{"aqueductjob": fmt.Sprintf("%s/%d", job.Channel, job.Seq)}
	if eventType == progressType {
		o.Subject += ".progress"
	}
	_, event, err = r.client.encode(ctx, value, o)
	return event, err
}

// progressOf returns a function that sends the latest value, one at a time and at most once a second.
func (w *worker) progressOf(t *task, out *output) func(any) {
	r := w.results
	if r == nil {
		return func(any) {
			w.warnOnce.Do(func() { w.client.log.Warn("the progress of jobs is not kept", "hint", "use a queue with KeepResults") })
		}
	}
	var unsent []byte
	var isSending bool
	var sentAt time.Time
	send := func() {
		for isLast := false; !isLast; {
			sleep(r.ctx, time.Until(sentAt.Add(time.Second)))
			out.mu.Lock()
			event := unsent
			unsent = nil
			out.mu.Unlock()
			sentAt = time.Now()
			if e := r.client.offer(r.ctx, r.channel, event); e != nil {
				r.client.warn("the progress of a job is dropped", "error", e)
			}
			out.mu.Lock()
			isLast = unsent == nil
			isSending = !isLast
			out.mu.Unlock()
		}
	}
	return func(value any) {
		event, err := r.encode(t.ctx, progressType, Accepted{Channel: w.channel, ID: t.event().ID, Seq: t.Seq}, value)
		if err != nil {
			r.client.warn("the progress of a job is dropped", "error", err)
			return
		}
		out.mu.Lock()
		defer out.mu.Unlock()
		// A handler that runs on must not overwrite the progress of the next attempt.
		if !out.isClosed && t.ctx.Err() == nil {
			unsent = event
			isSending = isSending || r.background(send)
		}
	}
}

// storeFailure asks the cluster whether the job has failed for good, since a snooze is a delivery too.
func (r *resultWriter) storeFailure(job Accepted) {
	r.background(func() {
		r.explains <- struct{}{}
		defer func() { <-r.explains }()
		ctx, cancel := context.WithTimeout(r.ctx, r.client.timeout)
		defer cancel()
		f, e := r.client.explain(ctx, &job)
		for e == nil && (f.Cause == "settling" || f.Cause == "changed") {
			sleep(ctx, 50*time.Millisecond)
			f, e = r.client.explain(ctx, &job)
		}
		if reason, hasFailed := f.failure(); hasFailed {
			event, _ := r.encode(ctx, failureType, job, object{"reason": reason})
			e = r.client.offer(ctx, r.channel, event)
		}
		if e != nil {
			r.client.warn("the failure of a job could not be kept as its result", "event_id", job.ID, "error", e)
		}
	})
}

// fate is what has become of a job.
type fate struct {
	State, Cause, Reason string
	ReplayState          string                  `json:"replay_state"`
	DeadLetter           struct{ Reason string } `json:"dead_letter"`
}

func (f fate) failure() (reason string, hasFailed bool) {
	hasFailed = slices.Contains([]string{"dead_lettered", "expired", "discarded", "skipped"}, or(f.ReplayState, f.State))
	return or(f.DeadLetter.Reason, f.Reason), hasFailed && f.Cause != "changed"
}

type explained struct {
	warned
	Seq     uint64
	Proxies []fate
}

func (e *explained) isOfNode() bool { return e.Proxies != nil }

// explain also notes the job's sequence, which spares the next search.
func (c *Client) explain(ctx context.Context, job *Accepted) (fate, *Error) {
	query := url.Values{"proxy": {queueProxy}}
	if job.Seq == 0 {
		query.Set("id", job.ID)
	} else {
		query.Set("seq", strconv.FormatUint(job.Seq, 10))
	}
	answer := &explained{}
	e := c.call(ctx, request{method: "GET", path: channelPath(job.Channel) + "/explain?" + query.Encode(), into: answer})
	if e != nil || len(answer.Proxies) == 0 {
		return fate{}, e
	}
	job.Seq = answer.Seq
	return answer.Proxies[0], nil
}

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
	event := answer.event()
	return &event, nil
}

// storedAs returns the job as its results name it. Under keep_first, a duplicate stands for an earlier job with another id.
func (q *Queue[T]) storedAs(ctx context.Context, job Accepted) (Accepted, error) {
	if q.results == "" {
		return job, fmt.Errorf("aqueduct: the queue %q keeps no results or progress; give it KeepResults, here and in its workers", q.name)
	}
	job, err := q.own(job)
	if err != nil || !job.Duplicate || job.Seq == 0 {
		return job, err
	}
	answer := &listed{}
	e := q.client.call(ctx, request{method: "GET", path: fmt.Sprintf("%s/events/%d", channelPath(q.name), job.Seq), into: answer})
	if e == nil {
		job.ID = answer.event().ID
	} else if !e.has(400, 403, 404, 410) {
		return job, e
	}
	return job, nil
}

// Progress stores a job's last progress in into, as [Event.Decode] does, and returns whether there is any.
func (q *Queue[T]) Progress(ctx context.Context, job Accepted, into any) (bool, error) {
	job, err := q.storedAs(ctx, job)
	if err != nil {
		return false, err
	}
	event, err := guarded(ctx, q, func() (*Event, error) { return q.client.last(ctx, q.results, job.ID+".progress", 0, 0) })
	if event == nil || event.Type != progressType || isOfEarlierJob(event.attribute("aqueductjob"), job) {
		return false, err
	}
	return true, event.Decode(into)
}

// Result waits until the job or ctx has ended. It stores the result in into, as [Event.Decode] does, unless into is nil.
// It returns a [JobFailedError] if the job has failed for good or is cancelled,
// and [ErrNotFound] if it is done and has no stored result.
func (q *Queue[T]) Result(ctx context.Context, job Accepted, into any) error {
	job, err := q.storedAs(ctx, job)
	if err != nil {
		return err
	}
	event, err := guarded(ctx, q, func() (*Event, error) { return q.awaitResult(ctx, job) })
	switch {
	case err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return fmt.Errorf("aqueduct: the job %q has no result yet: %w", job.ID, ctx.Err())
	case err != nil:
		return err
	case event.Type == failureType:
		var failure struct{ Reason string }
		if event.Decode(&failure) != nil {
			failure.Reason = string(event.Body)
		}
		return &JobFailedError{ID: job.ID, Reason: failure.Reason}
	case into == nil:
		return nil
	}
	return event.Decode(into)
}

// awaitResult also asks the job's channel, because no worker stores the failure of a job that is cancelled or has expired.
func (q *Queue[T]) awaitResult(ctx context.Context, job Accepted) (*Event, error) {
	var after uint64
	var end error // It counts if the job still has no result, which a worker may have stored meanwhile.
	asked := job
	mayAsk := true
	for wait := 100 * time.Millisecond; ; {
		event, err := q.client.last(ctx, q.results, job.ID, after, wait)
		if err != nil || event != nil && countsAsResult(event.Type, event.attribute("aqueductjob"), job) {
			return event, err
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
			end = &Error{
				Code: "not_found", Message: fmt.Sprintf("the job %q is done, but has no stored result", job.ID),
				Hint: "the result is older than KeepResults, the channel of results was full, or the job's worker keeps no results",
			}
		}
		if end != nil {
			wait = 0
		}
	}
}
