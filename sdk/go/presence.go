package aqueduct

// A queue notices that it was removed. Creating it again would strand jobs after a move.

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A channel accepts events without its proxy, so a producer looks for that after this time.
const lookInterval = 5 * time.Second

// isMissing says whether a call was refused for lack of a channel or a proxy.
func isMissing(err error) bool {
	var e *Error
	return errors.As(err, &e) && !e.isUnknown && (e.Code == "unknown_channel" || e.Code == "unknown_proxy")
}

func (q *Queue[T]) noteSeen() {
	now := time.Now()
	q.seenAt.Store(&now)
}

// look fails if the queue's channel or its proxy is gone.
func (q *Queue[T]) look(ctx context.Context, call caller) *Error {
	q.noteSeen() // Concurrent calls need not look too.
	_, e := call.report(ctx, proxyPath(q.name, queueProxy))
	if e == nil || e.has(403) { // The user may still have the right for its own call.
		return nil
	}
	q.seenAt.Store(&time.Time{})
	if isMissing(e) {
		part := "channel"
		if e.Code == "unknown_proxy" {
			part = fmt.Sprintf("proxy %q", queueProxy)
		}
		e.Message = fmt.Sprintf("the %s of the queue %q was removed", part, q.name)
		e.Hint = "if it has moved, connect to its new cluster; to create it again, start the program again"
	}
	return e
}

// guarded makes a call that needs the queue. Of its parts, only the channel of results is created again.
func guarded[T, R any](ctx context.Context, q *Queue[T], call func() (R, error)) (R, error) {
	result, err := call()
	if !isMissing(err) {
		return result, err
	}
	if e := q.look(ctx, q.client.call); e != nil {
		return result, e
	}
	if e := q.ensureResults(ctx, q.client.call); e != nil {
		return result, e
	}
	return call()
}

// adding makes a call that adds jobs.
func adding[T, R any](ctx context.Context, q *Queue[T], publish func() (R, error)) (result R, err error) {
	if time.Since(*q.seenAt.Load()) >= lookInterval {
		if e := q.look(ctx, q.client.call); e != nil {
			return result, e
		}
	}
	return guarded(ctx, q, publish)
}
