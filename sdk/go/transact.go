package aqueduct

// A program's own transactions.

import (
	"context"
	"fmt"
)

// Transaction collects up to 1,000 events, of any channels, for [Client.Transact]. Its zero value is empty.
type Transaction struct {
	events []FollowUp
}

// Publish adds an event. Its data and options are read by [Client.Transact].
func (t *Transaction) Publish(channel string, data any, options *PublishOptions) {
	t.events = append(t.events, followUp(channel, nil, data, options))
}

// PublishExpecting adds an event whose key, which is in options, must have this version before the transaction.
// Only the first event of each key can expect a version.
func (t *Transaction) PublishExpecting(channel string, version uint64, data any, options *PublishOptions) {
	t.events = append(t.events, followUp(channel, &version, data, options))
}

// Transact publishes all events of a transaction, or none. If a key has another version than is expected, its error
// matches [ErrVersionConflict]. After [ErrOutcomeUnknown], repeat it with the events' IDs from [Error.IDs].
func (c *Client) Transact(ctx context.Context, transaction *Transaction) ([]Accepted, error) {
	if transaction == nil || len(transaction.events) == 0 {
		return nil, nil
	}
	var ids []string
	var events [][]byte
	for i, f := range transaction.events {
		id, event, err := c.encode(ctx, f.Data, f.Options)
		if err != nil {
			return nil, fmt.Errorf("%w, in publish[%d]", err, i)
		}
		ids = append(ids, id)
		events = append(events, addressed(f.Channel, event, f.Expect))
	}
	body := fmt.Appendf(nil, `{"id":%q,"publish":%s}`, newID(), jsonList(events))
	answer := &published{count: len(events)}
	if e := c.call(ctx, request{method: "POST", path: "/v1/transactions", body: body, into: answer}); e != nil {
		// An earlier attempt that had taken effect would have been recognized.
		e.isUnknown = e.isUnknown && !e.Is(ErrVersionConflict)
		e.IDs = ids
		return nil, e
	}
	accepted := make([]Accepted, len(ids))
	for i, f := range transaction.events {
		result := answer.Accepted[i]
		accepted[i] = Accepted{Seq: result.Seq, Duplicate: result.Duplicate}.of(f.Channel, ids[i], f.Options)
	}
	return accepted, nil
}
