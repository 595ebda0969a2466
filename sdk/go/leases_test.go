package aqueduct

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// storyAfterFreeze runs a worker until last has happened. Each pull gets the next list of tokens,
// and the machine is suspended for an hour during the first.
func storyAfterFreeze(t *testing.T, last string, pulls ...[]string) []string {
	var story []string
	refusals := map[string]object{"taken": {"code": "lease_ended"}, "unanswered": {"code": "no_leader", "retryable": true}}
	ctx, stop := context.WithTimeout(background, soon)
	defer stop()
	var mu sync.Mutex
	note := func(what string) {
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(story, what) {
			story = append(story, what)
		}
		if what == last {
			stop()
		}
	}
	w := &worker{channel: "c", proxy: "p", handle: func(_ context.Context, d *Delivery) error {
		note("run " + d.ID)
		return nil
	}}
	var pulled int
	w.client = rigOf(t, Config{URLs: []string{mock(t, func(answer http.ResponseWriter, r *http.Request) {
		var body struct {
			ID                  string
			Touch, Ack, Release []string
			Settle              struct{ Ack []string }
		}
		_ = json.NewDecoder(r.Body).Decode(&body)
		results, deliveries := []object{}, []object{}
		for action, tokens := range map[string][]string{"touch": body.Touch, "ack": append(body.Ack, body.Settle.Ack...), "release": body.Release} {
			for _, token := range tokens {
				note(action + " " + token)
				if results = append(results, object{}); action == "touch" {
					results[len(results)-1]["error"] = refusals[token]
				}
			}
		}
		w.locked(func() {
			if body.ID == "" || pulled == len(pulls) {
				return
			}
			if pulled == 0 {
				w.awakeAt = w.awakeAt.Round(0).Add(-1000 * time.Second)
			}
			for _, token := range pulls[pulled] {
				deliveries = append(deliveries, object{"token": token, "event": object{"id": token}})
			}
			pulled++
		})
		_, _ = answer.Write(jsonOf(object{"answered_by": 1, "ack_wait_ms": 3_600_000, "deliveries": deliveries, "results": results}))
	})}}).Client
	check(w.run(ctx, WorkOptions{Concurrency: 2, NoInterrupt: true}))
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(story)
}

func TestAfterAFreezeOnlyAJobWhoseLeaseIsRenewedStarts(t *testing.T) {
	t.Parallel()
	story := storyAfterFreeze(t, "ack kept", []string{"taken", "kept"})
	slices.Sort(story[:2])
	equal(t, story, []string{"touch kept", "touch taken", "run kept", "ack kept"})
}

func TestAJobThatIsPulledAfterAFreezeNeedsNoRenewal(t *testing.T) {
	t.Parallel()
	equal(t, storyAfterFreeze(t, "ack a", nil, []string{"a"}), []string{"run a", "ack a"})
}

func TestAStopGivesBackAJobThatAwaitsItsRenewal(t *testing.T) {
	t.Parallel()
	equal(t, storyAfterFreeze(t, "touch unanswered", []string{"unanswered"}), []string{"touch unanswered", "release unanswered"})
}
