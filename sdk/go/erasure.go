package aqueduct

// Erasing the events of a key, or those that pass a filter.

import (
	"context"
	"errors"
	"unicode/utf8"
)

// Erasure says which events [Client.Erase] removes. Give either Key or Filter.
type Erasure struct {
	_ struct{}
	// Key selects the events with this key.
	Key string
	// Filter selects the events that pass this expression.
	Filter string
	// DryRun only counts the events.
	DryRun bool
	// IfAny lets the filter read a name that no event has. Otherwise that is refused, as a likely mistake.
	IfAny bool
}

// Erased is what [Client.Erase] has removed. The counts leave out a step whose answer was lost.
type Erased struct {
	_ struct{}
	// DryRun says that the events were only counted.
	DryRun bool `json:"dry_run"`
	// Erased counts the channel's events.
	Erased uint64 `json:"erased"`
	// DeadLetters counts their dead letters.
	DeadLetters uint64 `json:"dead_letters"`
	// Forwarded counts the copies in other channels, to which dead letters were forwarded or events moved.
	Forwarded uint64 `json:"forwarded"`
	// Results counts the results, failures and progress of the erased jobs.
	Results uint64 `json:"results"`
	// Attempts counts the attempts from the history of the erased jobs.
	Attempts uint64 `json:"attempts"`
	// Schedules names the schedules that are removed, because their events match.
	Schedules []string `json:"schedules"`
	// NotReached lists the places that may have copies, and need an erasure of their own.
	NotReached []string `json:"not_reached"`
}

type erasureStep struct {
	warned
	Erased
	Resume string
}

func (s *erasureStep) isOfNode() bool { return s.Resume != "" || s.NotReached != nil }

// Erase removes the selected events that a channel has now, with their copies, for good. It returns when all are erased,
// and fails if one that may match is left. The client's timeout applies to each of its steps.
func (c *Client) Erase(ctx context.Context, channel string, erasure Erasure) (Erased, error) {
	if (erasure.Key == "") == (erasure.Filter == "") {
		return Erased{}, errors.New("aqueduct: give either Key or Filter")
	}
	if !utf8.ValidString(erasure.Key + erasure.Filter) { // JSON would turn it into another text.
		return Erased{}, errors.New("aqueduct: the Key or the Filter is not UTF-8")
	}
	body := object{"dry_run": erasure.DryRun, "if_any": erasure.IfAny, "in_steps": true}
	if erasure.Key != "" {
		body["key"] = erasure.Key
	} else {
		body["filter"] = erasure.Filter
	}
	for {
		step := &erasureStep{}
		r := request{method: "POST", path: channelPath(channel) + "/events/erase", body: jsonOf(body), into: step}
		if e := c.call(ctx, r); e != nil {
			return Erased{}, e
		}
		if step.Resume == "" {
			return step.Erased, nil
		}
		body["resume"] = step.Resume
	}
}
