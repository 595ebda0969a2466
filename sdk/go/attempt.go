package aqueduct

// One attempt at a job, from its handler to its verdict.

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"
)

// The limits of the API.
const (
	delayMax           = 7 * 24 * time.Hour
	stackTraceBytesMax = 4096
)

// crash is a handler that has not returned.
type crash struct{ text, stack string }

func (c *crash) Error() string { return c.text }

// stackTrace lists the calls that have led to a deferred function. It has no arguments, because those can be a
// job's data, and a trace outlasts its job.
func stackTrace() string {
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	var text strings.Builder
	for hasMore := true; hasMore; {
		var frame runtime.Frame
		frame, hasMore = frames.Next()
		fmt.Fprintf(&text, "%s\n\t%s:%d\n", frame.Function, frame.File, frame.Line)
	}
	return shorten(text.String(), stackTraceBytesMax)
}

func (w *worker) process(t *task) {
	defer t.interrupt(nil)
	out := &output{client: w.client}
	out.progress = w.progressOf(t, out)
	d := &Delivery{
		Event: t.event(), Channel: w.channel, Proxy: w.proxy, Attempt: t.Delivery, MaybeRedelivered: t.MaybeRedelivered, out: out,
	}
	id := d.ID
	interruption, err := w.supervise(t, d)
	out.mu.Lock()
	out.isClosed = true
	out.mu.Unlock()
	t.isEnding.Store(true)
	v := w.decide(t, err, interruption)
	isStep := v.action == "ack" && (len(out.events) > 0 || t.results != nil)
	w.locked(func() {
		w.busy--
		if v.action == "ack" && !isStep && w.carries && len(w.acks) < eventsMax {
			t.carried = make(chan bool, 1)
			w.acks = append(w.acks, t)
		}
	})
	notify(w.changed)
	w.handlers.Done()
	if t.carried != nil && <-t.carried {
		return
	}
	if isStep {
		v = w.commit(t, id, out)
	}
	limit := int(w.maxDeliveries.Load())
	mayBeDead := v.action == "give_up" || v.action == "nack" && limit > 0 && t.Delivery >= limit
	if w.settle(t, v) && mayBeDead && t.results != nil {
		t.results.storeFailure(Accepted{Channel: w.channel, ID: id, Seq: t.Seq}, t.key())
	}
}

// supervise runs the handler in a goroutine of its own, because it may never return.
func (w *worker) supervise(t *task, d *Delivery) (interruption, err error) {
	o := w.options
	checkLimits := func() {
		stopping := NoLimit
		if w.expired.Err() != nil {
			stopping = o.StopTimeout
		}
		if limit := limitReached(time.Since(t.since), o.JobTimeout, stopping, o.StopTimeout); limit != nil {
			t.interrupt(limit)
		}
	}
	w.confirmLease(t)
	if w.expired.Err() != nil {
		t.interrupt(ErrStopped)
	}
	if t.ctx.Err() != nil {
		return context.Cause(t.ctx), nil
	}
	var timeout <-chan time.Time
	if o.JobTimeout != NoLimit {
		timer := time.NewTimer(o.JobTimeout)
		defer timer.Stop()
		timeout = timer.C
	}
	done := make(chan error, 1)
	go w.invoke(t.ctx, d, done)
	select {
	case err := <-done:
		return context.Cause(t.ctx), err
	case <-t.ctx.Done():
	case <-timeout:
		checkLimits()
	case <-w.expired.Done():
		checkLimits()
	}
	interruption = context.Cause(t.ctx)
	if interruption != ErrJobTimeout && (o.JobTimeout == NoLimit || time.Since(t.since) < o.JobTimeout) {
		grace, cancel := outlive(w.stopping, interruptionGrace)
		defer cancel()
		select {
		case <-done:
			return interruption, nil
		case <-timeout:
		case <-grace.Done():
		}
		w.client.log.Warn("a handler still runs after its interruption, and is no longer awaited", w.fields(t)...)
	}
	var overdue int
	w.locked(func() {
		w.overdue++
		overdue = w.overdue
	})
	if overdue == overdueMax {
		w.client.warn("100 handlers ignore the end of their context; the worker pulls no more until one returns")
	}
	go func() {
		<-done
		w.locked(func() { w.overdue-- })
		notify(w.changed)
	}()
	return interruption, nil
}

func (w *worker) invoke(ctx context.Context, d *Delivery, done chan<- error) {
	var err error
	hasReturned := false
	defer func() {
		if value := recover(); value != nil {
			err = &crash{fmt.Sprint("panic: ", value), stackTrace()}
		} else if !hasReturned {
			err = &crash{"the handler called runtime.Goexit", stackTrace()}
		}
		done <- err
	}()
	next := func(ctx context.Context) error { return w.handle(ctx, d) }
	for i := len(w.options.Middleware) - 1; i >= 0; i-- {
		middleware := w.options.Middleware[i]
		inner := next
		next = func(ctx context.Context) error { return middleware(ctx, d, inner) }
	}
	err = next(ctx)
	// The methods of a nil pointer in an error may panic, which must happen here.
	_ = errors.As(err, new(*endingError))
	hasReturned = true
}

// decide returns a job's verdict, and logs its failure.
func (w *worker) decide(t *task, err, interruption error) verdict {
	if snooze := unknownTypeSnooze(t.Delivery); w.isOfQueue && snooze > 0 && errors.Is(err, errUnknownType) {
		w.client.warn(err.Error(), "queue", w.channel, "hint", "such a job waits ten minutes for another worker, and then fails")
		err = Snooze(snooze)
	}
	asked := &endingError{ending: "success"}
	if err != nil && !errors.As(err, &asked) {
		asked.ending = "error"
	}
	action := verdictFor(asked.ending, interruption)
	delayMs := max(asked.delay.Milliseconds(), 1)
	switch action {
	case "back_off":
		if interruption != nil {
			err = fmt.Errorf("the job took more than %v", w.options.JobTimeout)
		}
		return w.backOff(t, err)
	case "retry":
		return verdict{action: "nack", DelayMs: delayMs, Reason: asReason(err)}
	case "snooze":
		return verdict{action: action, DelayMs: delayMs}
	case "give_up":
		w.client.log.ErrorContext(t.ctx, "a job is given up", w.fields(t, "error", err)...)
		return verdict{action: action, Reason: asReason(err)}
	case "release":
		w.client.log.Warn("a job is interrupted and given back, because the worker stops", w.fields(t)...)
	}
	return verdict{action: action}
}

func (w *worker) backOff(t *task, err error) verdict {
	fields := w.fields(t, "error", err)
	failed := verdict{action: "nack", Reason: asReason(err), BackOff: true}
	if c, ok := err.(*crash); ok {
		fields = append(fields, "stack", c.stack)
		failed.StackTrace = c.stack
	}
	w.client.log.ErrorContext(t.ctx, "an attempt has failed", fields...)
	return failed
}
