package aqueduct

// What a handler sees.

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// Handler does a job. With nil, the job is acknowledged. An error or a panic fails the attempt;
// see also [Retry], [Snooze] and [GiveUp]. When ctx ends, the handler should return, and [context.Cause] says why.
type Handler[T any] func(ctx context.Context, job *Job[T]) error

// Middleware runs around each attempt, and calls next to go on. What it returns is the attempt's outcome.
type Middleware func(ctx context.Context, delivery *Delivery, next func(context.Context) error) error

// Job is a delivery with its data. The test of a handler may make one itself.
type Job[T any] struct {
	_ struct{}
	Delivery
	// Data is the body, as [Event.Decode] reads it. Data that does not fit fails the attempt.
	Data T
}

// Delivery is one attempt at an event.
type Delivery struct {
	Event
	// Channel and Proxy say where it comes from.
	Channel, Proxy string
	// Attempt counts the event's deliveries from 1, with those that were snoozed or given back.
	Attempt int
	// MaybeRedelivered says that a handler may have seen the event before.
	MaybeRedelivered bool

	out *output
}

// FollowUp is an event that a handler has published.
type FollowUp struct {
	_ struct{}
	Message[any]
	// Channel is where it goes.
	Channel string
	// Expect is the version that was given to PublishExpecting, or nil.
	Expect *uint64
}

// output is what a handler has produced.
type output struct {
	client   *Client         // It is nil in a job that a test has made.
	progress func(value any) // So is this.

	mu        sync.Mutex
	isClosed  bool
	followUps []FollowUp
	events    [][]byte
	bytes     int
	result    any
}

func (d *Delivery) output() *output {
	if d.out == nil {
		d.out = &output{}
	}
	return d.out
}

// Publish collects an event for the transaction that acknowledges the job. It is sent only if the job succeeds.
func (d *Delivery) Publish(ctx context.Context, channel string, data any, options *PublishOptions) error {
	return d.collect(ctx, followUp(channel, nil, data, options))
}

// PublishExpecting is like [Delivery.Publish], if the key in options has this version when the job is acknowledged.
// Otherwise the attempt fails and publishes nothing. The job then soon runs again, so read the version in the handler.
func (d *Delivery) PublishExpecting(ctx context.Context, channel string, version uint64, data any, options *PublishOptions) error {
	return d.collect(ctx, followUp(channel, &version, data, options))
}

func followUp(channel string, expect *uint64, data any, options *PublishOptions) FollowUp {
	return FollowUp{Message: Message[any]{Data: data, Options: options}, Channel: channel, Expect: expect}
}

func (d *Delivery) collect(ctx context.Context, f FollowUp) error {
	out := d.output()
	_, event, err := out.client.encode(ctx, f.Data, f.Options)
	if err != nil {
		return err
	}
	event = addressed(f.Channel, event, f.Expect)
	out.mu.Lock()
	defer out.mu.Unlock()
	if out.isClosed {
		return errors.New("aqueduct: the job has ended; publish within the handler")
	}
	if len(out.events) == eventsMax || out.bytes+len(event) > requestBytesMax {
		return errors.New("aqueduct: a job can publish at most 1,000 events and 16 MiB; split it")
	}
	out.followUps = append(out.followUps, f)
	out.events = append(out.events, event)
	out.bytes += len(event)
	return nil
}

// addressed writes an event as a transaction lists it.
func addressed(channel string, event []byte, expect *uint64) []byte {
	if expect != nil {
		return fmt.Appendf(nil, `{"channel":%s,"event":%s,"expect":%d}`, jsonOf(channel), event, *expect)
	}
	return fmt.Appendf(nil, `{"channel":%s,"event":%s}`, jsonOf(channel), event)
}

// Published lists what the handler has given to Publish and PublishExpecting.
func (d *Delivery) Published() []FollowUp {
	out := d.output()
	out.mu.Lock()
	defer out.mu.Unlock()
	return slices.Clone(out.followUps)
}

// SetResult sets what a queue with KeepResults stores if the job succeeds. It is encoded when the handler has returned.
func (d *Delivery) SetResult(value any) {
	out := d.output()
	out.mu.Lock()
	defer out.mu.Unlock()
	if !out.isClosed {
		out.result = value
	}
}

// Result returns what the handler has given to SetResult.
func (d *Delivery) Result() any {
	out := d.output()
	out.mu.Lock()
	defer out.mu.Unlock()
	return out.result
}

// Progress reports a value for [Queue.Progress]. It never blocks. At most one value a second is sent, and always the last.
func (d *Delivery) Progress(value any) {
	if progress := d.output().progress; progress != nil {
		progress(value)
	}
}

func (h Handler[T]) run(ctx context.Context, d *Delivery) error {
	d.output()
	job := &Job[T]{Delivery: *d}
	if !h.isByType() { // Its route decodes the data.
		if err := d.Decode(&job.Data); err != nil {
			return err
		}
	}
	return h(ctx, job)
}

// Route is the handler for one type of event.
type Route struct {
	eventType string
	run       func(context.Context, *Delivery) error
}

// On returns a route for [ByType].
func On[T any](eventType string, handler Handler[T]) Route {
	return Route{eventType, handler.run}
}

var errUnknownType = errors.New("this worker has no handler for the type")

// ByType returns a handler that chooses a route by the event's type. For another type, the attempt fails.
// A queue first snoozes such a job for ten minutes, because a newer worker may know it.
// ByType panics if a type has two routes.
func ByType(routes ...Route) Handler[any] {
	byType := router{}
	for _, route := range routes {
		if _, isTaken := byType[route.eventType]; isTaken {
			panic(fmt.Sprintf("aqueduct: the type %q has two routes", route.eventType))
		}
		byType[route.eventType] = route
	}
	return byType.handle
}

type router map[string]Route

func (r router) handle(ctx context.Context, job *Job[any]) error {
	if route, ok := r[job.Type]; ok {
		return route.run(ctx, &job.Delivery)
	}
	return fmt.Errorf("%w %q", errUnknownType, job.Type)
}

// isByType compares the addresses of code, which the values of one method share.
func (h Handler[T]) isByType() bool {
	return reflect.ValueOf(h).Pointer() == reflect.ValueOf(router(nil).handle).Pointer()
}
