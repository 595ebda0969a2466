package aqueduct

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"time"
)

// QueueOptions are the settings of a queue.
type QueueOptions struct {
	_ struct{}
	// KeepResults keeps results and progress for so long, in the channel NAME.results.
	KeepResults time.Duration
	// QoS has properties of the proxy "workers". By default a job has 25 attempts, or no limit if the queue keeps
	// an order, with delays that double up to an hour.
	QoS QoS
	// ChannelQoS has properties of the channel.
	ChannelQoS QoS
	// Update changes a property for which somebody has chosen another value. Otherwise Work then fails,
	// and NewQueue logs the difference. A property without a chosen value is always set.
	Update bool
	// AcceptLosses lets a change lose events. Otherwise it is not made: Work fails, and NewQueue logs it.
	AcceptLosses bool
}

// Queue is a job queue: a channel with the proxy "workers". Its jobs have data of the type T. Goroutines may share it.
type Queue[T any] struct {
	client        *Client
	name, results string
	parts         []queuePart
	update        bool
	acceptLosses  bool
	seenAt        atomic.Pointer[time.Time]
}

// queuePart is a channel or the proxy of a queue.
type queuePart struct {
	path, report  string
	qos, defaults QoS
	isOptional    bool // A user who only enqueues needs no right on it.
}

// NewQueue returns a queue, and creates those of its parts that are missing. If its channel or its proxy is removed
// later, its calls fail.
func NewQueue[T any](ctx context.Context, client *Client, name string, options *QueueOptions) (*Queue[T], error) {
	o := or(options, &QueueOptions{})
	if name == "" || o.KeepResults < 0 {
		return nil, errors.New("aqueduct: a queue's name must not be empty, and KeepResults must not be negative")
	}
	defaults := queueQoS()
	// A proxy's own default would hide what the program has given for the channel.
	maps.DeleteFunc(defaults, func(name string, _ any) bool { return o.ChannelQoS[name] != nil })
	if keepsOrder(o.ChannelQoS) {
		delete(defaults, "max_deliveries")
	}
	proxy := proxyPath(name, queueProxy)
	q := &Queue[T]{client: client, name: name, update: o.Update, acceptLosses: o.AcceptLosses, parts: []queuePart{
		{path: channelPath(name), report: channelPath(name) + "/qos", qos: maps.Clone(o.ChannelQoS)},
		// Without a start, it gets the events that wait for it, and none that have ended before.
		{path: proxy, report: proxy, qos: maps.Clone(o.QoS), defaults: defaults},
	}}
	if o.KeepResults > 0 {
		q.results = name + ".results"
		q.parts = append(q.parts, queuePart{
			path: channelPath(q.results), report: channelPath(q.results) + "/qos", isOptional: true,
			qos: QoS{"keep_last": true, "keep_last_age": o.KeepResults}, defaults: QoS{"history_events": 0},
		})
	}
	if e := q.ensure(ctx, client.call, q.parts, false); e != nil {
		return nil, e
	}
	q.noteSeen()
	return q, nil
}

func (q *Queue[T]) ensure(ctx context.Context, call caller, parts []queuePart, isWorker bool) *Error {
	for _, p := range parts {
		_, e := call.report(ctx, p.report)
		if e.has(403) {
			continue // The user may still have the right for its own call, which otherwise says what is lacking.
		}
		if e.has(404) {
			all := QoS{}
			maps.Copy(all, p.defaults)
			if keepsOrder(p.qos) {
				delete(all, "max_deliveries")
			}
			maps.Copy(all, p.qos)
			e = call.ensure(ctx, p.path, ProxyOptions{QoS: all})
			// A quota refuses with the same status as a missing right, and then the part is certainly missing.
			if e == nil || e.has(403) && e.Quota == "" && p.isOptional {
				continue
			}
			if strings.HasSuffix(e.Code, "_exists") {
				e = nil // Another process has just created it.
			}
		}
		if e == nil && len(p.qos) > 0 {
			e = q.apply(ctx, call, p, isWorker)
			// With this status, the code means that the change needs consent.
			if !isWorker && e.has(409) && e.Code == "not_allowed" {
				q.warnOfKept(e.Message, "give the present values or none, or AcceptLosses")
				continue
			}
		}
		if e != nil {
			return e
		}
	}
	return nil
}

// apply gives an existing part its properties. If somebody has chosen another value, only a worker fails,
// because a refused job could be lost.
func (q *Queue[T]) apply(ctx context.Context, call caller, p queuePart, isWorker bool) *Error {
	ensure := func(qos QoS, update bool) *Error {
		return call.ensure(ctx, p.path, ProxyOptions{QoS: qos, Update: update, AcceptLosses: q.acceptLosses})
	}
	changed := maps.Clone(p.qos)
	if q.update {
		if lifts, e := p.liftsLimit(ctx, call); e != nil {
			return e
		} else if lifts {
			changed["max_deliveries"] = 0
		}
	}
	if e := ensure(changed, q.update); !e.has(403, 409) || q.update && (isWorker || e.has(409)) {
		return e
	}
	stored, e := call.report(ctx, p.report)
	if e != nil {
		return e
	}
	chosen := map[string]bool{}
	for _, of := range stored.Properties {
		chosen[plainName(of.Property)] = of.Own != nil
	}
	for name, value := range p.defaults {
		if e := ensure(QoS{name: value}, false); e == nil {
			delete(chosen, plainName(name)) // It only has the default of a new queue.
		} else if !e.has(403, 409) {
			return e
		}
	}
	unchosen := maps.Clone(p.qos)
	maps.DeleteFunc(unchosen, func(name string, _ any) bool { return chosen[plainName(name)] })
	if p.hasDefaultLimit() && !chosen["maxdeliveries"] && keepsOrder(unchosen) {
		unchosen["max_deliveries"] = 0
	}
	if e := ensure(unchosen, true); e != nil {
		return e
	}
	if e = ensure(p.qos, false); !e.has(403, 409) {
		return e
	}
	e.Hint = "give the present values or none, or Update as a user with the right manage"
	if isWorker {
		return e
	}
	q.warnOfKept(e.Message, e.Hint)
	return nil
}

// hasDefaultLimit says whether the program leaves the limit of attempts to the queue.
func (p queuePart) hasDefaultLimit() bool {
	for name := range p.qos {
		if plainName(name) == "maxdeliveries" {
			return false
		}
	}
	return p.defaults["max_deliveries"] != nil
}

// liftsLimit says whether the given properties add an order to a proxy that has the limit of attempts of a new queue.
func (p queuePart) liftsLimit(ctx context.Context, call caller) (bool, *Error) {
	if !p.hasDefaultLimit() || !keepsOrder(p.qos) {
		return false, nil
	}
	stored, e := call.report(ctx, p.report)
	own := QoS{}
	for _, of := range stored.Properties {
		own[of.Property] = of.Own
	}
	return fmt.Sprint(own["max_deliveries"]) == fmt.Sprint(p.defaults["max_deliveries"]) && !keepsOrder(own), e
}

func (q *Queue[T]) warnOfKept(reason, hint string) {
	q.client.warn(fmt.Sprintf("the queue %q keeps its present settings: %s", q.name, reason), "hint", hint)
}

// keepsOrder says whether a queue gets no limit of attempts, which would let later jobs pass.
func keepsOrder(qos QoS) bool {
	for name, value := range qos {
		switch plainName(fmt.Sprint(name, "=", value)) {
		case "orderbykey=true", "exclusiveconsumer=true", "maxinflight=1":
			return true
		}
	}
	return false
}

func (q *Queue[T]) ensureResults(ctx context.Context, call caller) *Error {
	if q.results == "" {
		return nil
	}
	return q.ensure(ctx, call, q.parts[len(q.parts)-1:], false)
}

// Name returns the name of the queue's channel, to which a handler can publish a follow-up.
func (q *Queue[T]) Name() string { return q.name }

// Enqueue adds a job, as [Client.Publish] does.
func (q *Queue[T]) Enqueue(ctx context.Context, data T, options *PublishOptions) (Accepted, error) {
	return adding(ctx, q, func() (Accepted, error) { return q.client.Publish(ctx, q.name, data, options) })
}

// EnqueueBatch adds up to 1,000 jobs, as [Client.PublishBatch] does.
func (q *Queue[T]) EnqueueBatch(ctx context.Context, jobs []Message[T]) ([]Accepted, error) {
	messages := make([]Message[any], len(jobs))
	for i, job := range jobs {
		messages[i] = Message[any]{Data: job.Data, Options: job.Options}
	}
	return adding(ctx, q, func() ([]Accepted, error) { return q.client.PublishBatch(ctx, q.name, messages) })
}

// Work runs the queue's jobs, as the function [Work] does. It stores their results whenever the channel
// NAME.results exists.
func (q *Queue[T]) Work(ctx context.Context, handler Handler[T], options *WorkOptions) error {
	if handler == nil {
		return errors.New("aqueduct: the handler is nil")
	}
	o := *or(options, &WorkOptions{})
	o.StopTimeout = or(o.StopTimeout, queueStopTimeout)
	w := &worker{client: q.client, channel: q.name, proxy: queueProxy, handle: handler.run, isOfQueue: true}
	e := q.look(ctx, q.client.insist)
	if e == nil {
		e = q.ensure(ctx, q.client.insist, q.parts, true)
	}
	if e == nil && q.results != "" {
		e = w.keepResults(ctx)
		defer w.results.cancel(nil)
		w.results.restore = func(ctx context.Context) *Error {
			return q.ensureResults(ctx, q.client.insist)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	if e != nil {
		return e
	}
	err := w.run(ctx, o)
	if isMissing(err) {
		if e := q.look(ctx, q.client.call); e.has(404) {
			return e
		}
	}
	return err
}

// Backlog counts the jobs that have not ended.
func (q *Queue[T]) Backlog(ctx context.Context) (Backlog, error) {
	return guarded(ctx, q, func() (Backlog, error) { return q.client.Backlog(ctx, q.name, queueProxy) })
}
