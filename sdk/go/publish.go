package aqueduct

import (
	"context"
	"fmt"
)

// Accepted is an event that the cluster has accepted. It also names a job in the calls of a [Queue],
// for which the ID is enough.
type Accepted struct {
	_ struct{}
	// Channel is where it was published.
	Channel string
	// ID is the event's id.
	ID string
	// Seq is its position in the channel. It can be 0 after a failover.
	Seq uint64
	// Duplicate says that the channel had the event already.
	Duplicate bool
	// Subject is set only for a duplicate, because Seq may then be that of an event with another id.
	Subject string `json:",omitempty"`
}

// of completes what a node has answered for an event.
func (a Accepted) of(channel, id string, options *PublishOptions) Accepted {
	a.Channel = channel
	a.ID = id
	if a.Duplicate && options != nil {
		attribute, _ := options.Attributes["subject"].(string)
		a.Subject = or(options.Subject, attribute)
	}
	return a
}

// Message is an event of a batch.
type Message[T any] struct {
	_ struct{}
	// Data is encoded as by [Client.Publish].
	Data T
	// Options may be nil.
	Options *PublishOptions
}

// itemResult is the outcome of one event or token of a request.
type itemResult struct {
	Seq       uint64
	Duplicate bool
	Error     *problem
}

type published struct {
	warned
	Accepted []itemResult
	count    int
}

func (p *published) isOfNode() bool { return p.Accepted != nil && len(p.Accepted) == p.count }

func publishRequest(channel string, events [][]byte) (request, *published) {
	answer := &published{count: len(events)}
	r := request{method: "POST", path: channelPath(channel) + "/events", into: answer}
	if len(events) == 1 {
		r.body = events[0]
		r.headers = map[string]string{"Content-Type": "application/cloudevents+json"}
	} else {
		r.body = jsonList(events)
		r.headers = map[string]string{"Content-Type": "application/cloudevents-batch+json"}
	}
	return r, answer
}

// Publish returns when a majority of the nodes has the event. While the channel is full, it waits.
// A []byte travels as bytes, a string as text, a json.RawMessage as it is, and all else as JSON.
// Concurrent calls share requests, and each has its own outcome.
func (c *Client) Publish(ctx context.Context, channel string, data any, options *PublishOptions) (Accepted, error) {
	id, event, err := c.encode(ctx, data, options)
	if err != nil {
		return Accepted{}, err
	}
	var accepted Accepted
	e := c.repeat(ctx, c.timeout, func(ctx context.Context) (e *Error) {
		accepted, e = c.share(ctx, channel, event)
		return e
	})
	if e != nil {
		e.IDs = []string{id}
		return Accepted{}, e
	}
	return accepted.of(channel, id, options), nil
}

// offer publishes a worker's event, which waits for a new token but not for room.
func (c *Client) offer(ctx context.Context, channel string, event []byte) *Error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, errSilent)
	defer cancel()
	var full *Error
	e := c.repeat(ctx, NoLimit, func(ctx context.Context) *Error {
		_, e := c.share(ctx, channel, event)
		if e.has(429) {
			full = e
			return nil
		}
		return e
	})
	return or(e, full)
}

// share makes one attempt, in a request that may go on for other callers when ctx has ended.
func (c *Client) share(ctx context.Context, channel string, event []byte) (Accepted, *Error) {
	n := c.current.Load()
	accepted, e := c.publishes.do(ctx, channel, event, 1, len(event))
	if e != nil && ctx.Err() != nil {
		c.leaveAfter(ctx, n, e)
	}
	return accepted, e
}

// sendEvents makes one attempt. Only events that were certainly not taken are sent a second time.
func (c *Client) sendEvents(ctx context.Context, channel string, parts []*part[[]byte, Accepted]) {
	events := make([][]byte, len(parts))
	for i, p := range parts {
		events[i] = p.in
	}
	r, answer := publishRequest(channel, events)
	e := c.attempt(ctx, r)
	results := answer.Accepted
	if e != nil {
		results = e.results
	}
	var rest []*part[[]byte, Accepted]
	for i, p := range parts {
		hasResult := len(results) == len(parts)
		switch {
		case hasResult && results[i].Error == nil:
			p.finish(Accepted{Seq: results[i].Seq, Duplicate: results[i].Duplicate}, nil)
		case hasResult && results[i].Error.Code == "unknown":
			p.finish(Accepted{}, &Error{Code: "unknown", Message: results[i].Error.Message, isUnknown: true})
		case len(parts) > 1 && (hasResult || e.isFinal && (e.Status == 413 || e.has(400, 409))):
			rest = append(rest, p) // Another event may be to blame.
		default:
			p.finish(Accepted{}, e)
		}
	}
	for _, half := range [][]*part[[]byte, Accepted]{rest[:len(rest)/2], rest[len(rest)/2:]} {
		if len(half) > 0 {
			c.sendEvents(ctx, channel, half)
		}
	}
}

// PublishBatch publishes up to 1,000 events in their order. It is no transaction: if only a part is taken,
// it returns both the events and an [Error], whose Batch says which of them were accepted.
func (c *Client) PublishBatch(ctx context.Context, channel string, messages []Message[any]) ([]Accepted, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	ids := make([]string, len(messages))
	events := make([][]byte, len(messages))
	for i, m := range messages {
		var err error
		if ids[i], events[i], err = c.encode(ctx, m.Data, m.Options); err != nil {
			return nil, fmt.Errorf("%w, in message %d of the batch", err, i)
		}
	}
	r, answer := publishRequest(channel, events)
	var results []itemResult
	e := c.repeat(ctx, c.timeout, func(ctx context.Context) *Error {
		e := c.attempt(ctx, r)
		if e == nil {
			results = answer.Accepted
		} else if len(e.results) == len(ids) {
			results = e.results
		}
		return e
	})
	if e != nil {
		e.IDs = ids
		if results == nil {
			return nil, e
		}
		e.Batch = make([]error, len(ids))
	}
	accepted := make([]Accepted, len(ids))
	for i, result := range results {
		accepted[i] = Accepted{Seq: result.Seq, Duplicate: result.Duplicate}.of(channel, ids[i], messages[i].Options)
		switch {
		case e == nil || result.Error == nil:
		case e.results == nil: // The results are those of an earlier attempt, and a later one may have taken the event.
			e.Batch[i] = &Error{Code: e.Code, Message: e.Message, Hint: e.Hint, Quota: e.Quota, isUnknown: e.isUnknown}
		default:
			e.Batch[i] = result.Error.ofItem()
		}
	}
	return accepted, e.orNil()
}
