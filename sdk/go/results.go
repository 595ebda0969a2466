package aqueduct

// How a worker stores results, failures and progress. Each is the last event of a subject, in a channel with keep_last.

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strconv"
	"sync"
	"time"
)

const backgroundMax = 10_000

// resultWriter writes to a worker's channel of results. No job waits for its progress or its failure.
type resultWriter struct {
	client   *Client
	channel  string
	ctx      context.Context
	cancel   context.CancelCauseFunc
	tasks    sync.WaitGroup
	places   chan struct{}
	explains chan struct{}
	// restore creates the channel again. It is nil unless the program has asked for results.
	restore func(context.Context) *Error
}

func newResultWriter(client *Client, channel string) *resultWriter {
	r := &resultWriter{client: client, channel: channel}
	r.places = make(chan struct{}, backgroundMax)
	r.explains = make(chan struct{}, 16)
	r.ctx, r.cancel = context.WithCancelCause(context.Background())
	return r
}

// keepResults makes the worker of a queue store the results of the jobs that it starts from now on.
func (w *worker) keepResults(ctx context.Context) *Error {
	w.results = newResultWriter(w.client, w.channel+".results")
	return w.results.check(ctx)
}

// identity is a node's report on the caller.
type identity struct {
	warned
	Name   string
	Rights *struct {
		Role    string
		Publish []string
	}
}

func (i *identity) isOfNode() bool { return i.Rights != nil }

func (i *identity) mayPublish(channel string) bool {
	return i.Rights.Role == "operator" || slices.ContainsFunc(i.Rights.Publish, func(pattern string) bool {
		matches, _ := path.Match(pattern, channel) // Names have none of its other special characters.
		return matches
	})
}

// check refuses a worker that would drop every result, for lack of the channel or of the right.
func (r *resultWriter) check(ctx context.Context) *Error {
	user := &identity{}
	e := r.client.repeat(ctx, NoLimit, func(ctx context.Context) *Error {
		e := r.client.attempt(ctx, request{method: "GET", path: "/v1/whoami", into: user})
		if e != nil && e.Status != 0 && e.Status < 500 {
			e.isFinal = true // A gateway may pass on only the routes that a worker cannot do without.
		}
		return e
	})
	if e == nil && !user.mayPublish(r.channel) {
		return &Error{
			Code: "not_allowed", Status: 403,
			Message: fmt.Sprintf("a worker needs the right `publish` on channel '%s' to store its results, and '%s' lacks it", r.channel, user.Name),
			Hint: fmt.Sprintf("an operator can grant it with `aqueduct user set %s --publish %s`; "+
				"a flag replaces what it was before, so repeat the patterns that are to stay", user.Name, r.channel),
		}
	}
	_, e = caller(r.client.insist).report(ctx, channelPath(r.channel)+"/qos")
	return e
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
	defer time.AfterFunc(interruptionGrace, func() { r.cancel(errUnwanted) }).Stop()
	r.tasks.Wait()
}

func (r *resultWriter) encode(ctx context.Context, eventType string, job Accepted, key string, value any) (event []byte, err error) {
	defer func() {
		if value := recover(); value != nil { // A value's MarshalJSON is the user's code.
			err = fmt.Errorf("panic: %v", value)
		}
	}()
	// By the key, an erasure finds the event after its job has left the history.
	o := &PublishOptions{Type: eventType, Subject: resultSubject(job.ID), Key: key}
	o.Attributes = object{"aqueductjob": fmt.Sprintf("%s/%d", job.Channel, job.Seq)}
	if eventType == progressType {
		o.Subject = progressSubject(job.ID)
	}
	_, event, err = r.client.encode(ctx, value, o)
	return event, err
}

// progressOf returns a function that sends the latest value, one at a time and at most once a second.
func (w *worker) progressOf(t *task, out *output) func(any) {
	r := t.results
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
		event, err := r.encode(t.ctx, progressType, Accepted{Channel: w.channel, ID: t.event().ID, Seq: t.Seq}, t.key(), value)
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
func (r *resultWriter) storeFailure(job Accepted, key string) {
	r.background(func() {
		r.explains <- struct{}{}
		defer func() { <-r.explains }()
		ctx, cancel := context.WithTimeout(r.ctx, r.client.timeout)
		defer cancel()
		f, e := r.client.explain(ctx, job)
		for e == nil && (f.Cause == "settling" || f.Cause == "changed") {
			sleep(ctx, 50*time.Millisecond)
			f, e = r.client.explain(ctx, job)
		}
		if reason, hasFailed := f.failure(); hasFailed {
			event, _ := r.encode(ctx, failureType, job, key, object{"reason": reason})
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
	Proxies []fate
}

func (e *explained) isOfNode() bool { return e.Proxies != nil }

// explain asks what has become of a job that a worker has had, until ctx ends.
func (c *Client) explain(ctx context.Context, job Accepted) (fate, *Error) {
	query := url.Values{"proxy": {queueProxy}, "seq": {strconv.FormatUint(job.Seq, 10)}}
	answer := &explained{}
	e := c.insist(ctx, request{method: "GET", path: channelPath(job.Channel) + "/explain?" + query.Encode(), into: answer})
	if e != nil || len(answer.Proxies) == 0 {
		return fate{}, e
	}
	return answer.Proxies[0], nil
}
