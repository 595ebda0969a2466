package aqueduct

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"testing"
)

func withIndex(t *testing.T) rig {
	t.Parallel()
	r := connect(t)
	check(r.EnsureChannel(r.ctx, r.name, &ChannelOptions{QoS: QoS{"index_keys": true, "retention": "forever"}}))
	return r
}

func TestAnEventIsPublishedOnlyAtTheExpectedVersion(t *testing.T) {
	r := withIndex(t)
	options := &PublishOptions{Key: "order/7 ü?#%2F+"}
	equal(t, must(r.KeyVersion(r.ctx, r.name, options.Key)), uint64(0))
	equal(t, must(r.PublishExpecting(r.ctx, r.name, 0, "opened", options)).Seq, uint64(1))
	_, err := r.PublishExpecting(r.ctx, r.name, 0, "opened again", options)
	is(t, err, ErrVersionConflict)
	var conflict *Error
	equal(t, errors.As(err, &conflict), true)
	equal(t, conflict.Version, uint64(1))
	equal(t, must(r.KeyVersion(r.ctx, r.name, options.Key)), uint64(1))
	_, err = r.PublishExpecting(r.ctx, r.name, 0, "no key", nil)
	says(t, err, "needs a key")
}

func TestAKeysEventsAreListedAcrossPages(t *testing.T) {
	r := withIndex(t)
	batch := make([]Message[any], 1000)
	for i := range batch {
		batch[i] = Message[any]{Data: i, Options: &PublishOptions{Key: strconv.Itoa(i % 2)}}
	}
	for round := 0; round < 3; round++ {
		must(r.PublishBatch(r.ctx, r.name, batch))
	}
	next := uint64(3)
	check(r.KeyEvents(r.ctx, r.name, "0", 1, func(event *Event) error {
		equal(t, event.Seq, next)
		next += 2
		return nil
	}))
	equal(t, next, uint64(3001))
}

func TestLostAndTrimmedEventsOfAKeyAreReportedAfterTheLastPage(t *testing.T) {
	t.Parallel()
	pages := map[string]string{
		"all": `"next":10,"history_start":1,"lost":[{"first":7,"last":8}]`,
		"10":  `"next":20,"history_start":10`,
		"20":  `"next":30,"history_start":23`,
	}
	r := rigOf(t, Config{URLs: []string{mock(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"events":[],"end":30,"version":29,%s}`, pages[r.URL.Query().Get("from")])
	})}})
	err := r.KeyEvents(r.ctx, "c", "k", 0, nil)
	is(t, err, ErrEventsMissing)
	equal(t, fmt.Sprint(err.(*Error).Missing), "[[7 8] [20 22]]")
}

func TestEventsThatWereTrimmedAfterAVersionAreReported(t *testing.T) {
	t.Parallel()
	r := rigOf(t, Config{URLs: []string{mock(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"events":[],"next":6,"end":6,"version":0,"history_start":4}`)
	})}})
	err := r.KeyEvents(r.ctx, "c", "k", 1, nil)
	is(t, err, ErrEventsMissing)
	equal(t, fmt.Sprint(err.(*Error).Missing), "[[2 3]]")
	check(r.KeyEvents(r.ctx, "c", "k", 3, nil))
	check(r.KeyEvents(r.ctx, "c", "k", 0, nil))
}
