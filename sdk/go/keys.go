package aqueduct

// The events and the version of a key.

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
)

type keyPage struct {
	warned
	Events       []listed
	Next, End    uint64
	Version      *uint64
	HistoryStart uint64 `json:"history_start"`
	Lost         []struct{ First, Last uint64 }
}

func (p *keyPage) isOfNode() bool { return p.Version != nil }

func (c *Client) keyPage(ctx context.Context, channel, key, from string) (*keyPage, error) {
	if key == "" || key == "." || key == ".." {
		return nil, fmt.Errorf("aqueduct: the key %q cannot be part of a URL", key)
	}
	path := fmt.Sprintf("%s/keys/%s?max=%d&from=%s", channelPath(channel), url.PathEscape(key), eventsMax, from)
	page := &keyPage{}
	return page, c.call(ctx, request{method: "GET", path: path, into: page}).orNil()
}

// KeyVersion returns the sequence of a key's last event, or 0. The channel needs index_keys.
func (c *Client) KeyVersion(ctx context.Context, channel, key string) (uint64, error) {
	page, err := c.keyPage(ctx, channel, key, "new")
	if err != nil {
		return 0, err
	}
	return *page.Version, nil
}

// KeyEvents calls each for the events of a key that follow the version after, oldest first, until it returns an error.
// The Seq of the last one is the key's version. If some may be missing, it returns [ErrEventsMissing] after the others.
func (c *Client) KeyEvents(ctx context.Context, channel, key string, after uint64, each func(*Event) error) error {
	from := "all"
	var due uint64 // the sequence from which the next page must be whole, or 0
	if after > 0 {
		due = after + 1
		from = strconv.FormatUint(due, 10)
	}
	var missing [][2]uint64
	for {
		page, err := c.keyPage(ctx, channel, key, from)
		if err != nil {
			return err
		}
		if due > 0 && due < page.HistoryStart {
			missing = append(missing, [2]uint64{due, page.HistoryStart - 1})
		}
		for _, lost := range page.Lost {
			missing = append(missing, [2]uint64{lost.First, lost.Last})
		}
		if due = page.Next; due < page.HistoryStart {
			due = 0
		}
		for i := range page.Events {
			event := page.Events[i].event()
			if err := each(&event); err != nil {
				return err
			}
		}
		if page.Next >= page.End {
			return eventsMissing(missing)
		}
		from = strconv.FormatUint(page.Next, 10)
	}
}

// eventsMissing returns nil if there is no gap.
func eventsMissing(gaps [][2]uint64) error {
	if len(gaps) == 0 {
		return nil
	}
	message := fmt.Sprintf("the key may lack events: the channel is missing events %d to %d", gaps[0][0], gaps[0][1])
	if len(gaps) > 1 {
		message += " and later ones"
	}
	hint := "they were given up as lost, or have left the history"
	return &Error{Code: "events_missing", Message: message, Hint: hint, Missing: gaps}
}

// PublishExpecting is like [Client.Publish], if the key in options has this version.
// Otherwise it publishes nothing, and its error matches [ErrVersionConflict].
func (c *Client) PublishExpecting(ctx context.Context, channel string, version uint64, data any, options *PublishOptions) (Accepted, error) {
	var transaction Transaction
	transaction.PublishExpecting(channel, version, data, options)
	accepted, err := c.Transact(ctx, &transaction)
	if err != nil {
		return Accepted{}, err
	}
	return accepted[0], nil
}
