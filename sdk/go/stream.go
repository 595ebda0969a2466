package aqueduct

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// StreamOptions say which events a stream reads.
type StreamOptions struct {
	_ struct{}
	// Start is "new" (the default), "all", "seq:17", "-2h", "last:100" or a timestamp.
	Start string
	// Until is where the stream ends: a position, or "now" for when it has caught up. By default it waits for new events.
	Until string
	// Types selects events by their type.
	Types []string
	// Filter selects events by an expression.
	Filter string
	// OnGap is told of missing events, and the stream goes on if it returns nil.
	// Without it, the stream ends with the gap as its error.
	OnGap func(*Gap) error
}

// Gap says that a stream has missed events. With all fields zero, Start is a time,
// and events from that time on may no longer be retained.
type Gap struct {
	_ struct{}
	// First and Last are the sequences of the events that are no longer retained.
	First, Last uint64
	// ChannelRemade says that the channel was removed and created again. The stream goes on at the start of the new one.
	ChannelRemade bool
}

// Error says what is missing.
func (g *Gap) Error() string {
	switch {
	case g.ChannelRemade:
		return "aqueduct: the channel was removed and created again"
	case g.Last == 0:
		return "aqueduct: the first events since the start may no longer be retained"
	}
	return fmt.Sprintf("aqueduct: the events %d to %d are no longer retained", g.First, g.Last)
}

// Stream calls each for a channel's events in their order, without consuming them, and resumes after any outage.
// It returns nil at Until. Otherwise it returns the error of each, of OnGap or of ctx, or a refusal.
func (c *Client) Stream(ctx context.Context, channel string, each func(*Event) error, options *StreamOptions) error {
	s := &stream{StreamOptions: *or(options, &StreamOptions{}), client: c, path: channelPath(channel), each: each}
	if s.OnGap == nil {
		s.OnGap = func(gap *Gap) error { return gap }
	}
	for {
		e := s.connect(ctx)
		switch {
		case s.isOver:
			return s.err
		case ctx.Err() != nil && e != nil && s.channelID == nil:
			return e // It says why the stream never began, and matches the context's error too.
		case e == nil || ctx.Err() != nil:
		case e.Code == "unknown_channel" && s.channelID != nil && s.Until == "":
			c.warn(e.Message, "hint", "the stream keeps trying")
		default:
			return e
		}
		if !sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

type stream struct {
	StreamOptions
	client    *Client
	path      string
	each      func(*Event) error
	channelID *uint64 // A position belongs to one channel, and not to a later one of the same name.
	position  string
	isOver    bool
	err       error
}

func (s *stream) endIf(err error) {
	s.err = err
	s.isOver = err != nil
}

// connect reads until the connection or the stream ends.
func (s *stream) connect(ctx context.Context) *Error {
	c := s.client
	channel, e := caller(c.insist).report(ctx, s.path)
	if e != nil {
		return e
	}
	if s.channelID != nil && *s.channelID != channel.ID {
		s.position = "0"
		s.endIf(s.OnGap(&Gap{ChannelRemade: true}))
		if s.isOver = s.isOver || s.Until != ""; s.isOver {
			return nil
		}
	}
	s.channelID = &channel.ID
	query := url.Values{"from": {or(s.Start, "new")}, "filter": {s.Filter}, "type": s.Types}
	if s.Until != "" {
		query.Set("until", s.Until)
	}
	r := request{method: "GET", path: s.path + "/events?" + query.Encode(), wait: 2 * time.Second}
	r.headers = map[string]string{"Accept": eventStream, "Prefer": "keep-alive=2", "Last-Event-Id": s.position}
	var x *exchange
	e = c.repeat(ctx, NoLimit, func(ctx context.Context) *Error {
		return c.atNode(ctx, func(n *node) (e *Error) {
			if x, e = c.open(ctx, n, r); e != nil {
				return e
			}
			if x.StatusCode != 200 || !strings.HasPrefix(x.Header.Get("Content-Type"), eventStream) {
				return c.read(n, r, x)
			}
			x.timer.Stop()
			return nil
		})
	})
	if e != nil {
		return e
	}
	defer x.close()
	if again, e := caller(c.insist).report(ctx, s.path); e != nil || again.ID != channel.ID {
		return e
	}
	lines := bufio.NewScanner(x)
	lines.Buffer(make([]byte, 64<<10), answerBytesMax)
	var name, id string
	var data []byte
	for !s.isOver && ctx.Err() == nil && lines.Scan() {
		field, value, _ := bytes.Cut(lines.Bytes(), []byte(": "))
		switch string(field) {
		case "event":
			name = string(value)
		case "id":
			id = string(value)
		case "data":
			data = bytes.Clone(value) // A node writes it as one line.
		}
		if len(lines.Bytes()) > 0 || data == nil {
			continue
		}
		if name == "end" {
			var end struct{ Error *problem }
			s.isOver = json.Unmarshal(data, &end) == nil && end.Error == nil
			return nil
		}
		if id != "" {
			// Unlike "now", the node's position stays the same on the next connection.
			s.position = id
			s.Until = or(x.Header.Get("Aqueduct-Until"), s.Until)
		}
		s.endIf(s.deliver(name, data))
		name, id, data = "", "", nil
	}
	return nil
}

func (s *stream) deliver(name string, data []byte) error {
	var message struct {
		listed
		problem
		First, Last uint64
	}
	if name == "" || name == "gap" || name == "warning" {
		if err := json.Unmarshal(data, &message); err != nil {
			return fmt.Errorf("aqueduct: a message of the stream cannot be read: %w", err)
		}
	}
	switch name {
	case "":
		event := message.event()
		return s.each(&event)
	case "gap", "start_gap":
		return s.OnGap(&Gap{First: message.First, Last: message.Last})
	case "warning":
		s.client.warn(message.Message, "hint", message.Hint)
	case "filter_errors":
		s.client.warn("the filter of a stream fails", "errors", string(data))
	}
	return nil
}
