package aqueduct

// These tests count work, so they need no clock and no cluster.

import (
	"bytes"
	"context"
	"io"
	"testing"
)

func TestATurnListsOnlyTheRunningSuspectsUnlessAnotherWaits(t *testing.T) {
	suspect := &task{Suspect: true}
	w := &worker{
		options:  WorkOptions{Concurrency: 600},
		started:  map[*task]struct{}{suspect: {}},
		suspects: map[*task]struct{}{suspect: {}},
	}
	for len(w.started) < 1000 {
		w.started[&task{}] = struct{}{}
	}
	state := func(suspectWaits bool) [2]int {
		free, jobs := w.state(suspectWaits)
		return [2]int{free, len(jobs)}
	}
	equal(t, state(false), [2]int{200, 1})
	equal(t, state(true), [2]int{200, 1000})
	w.forget(suspect)
	equal(t, state(false), [2]int{201, 0})
}

type countedReader struct {
	io.Reader
	reads int
}

func (r *countedReader) Read(p []byte) (int, error) {
	r.reads++
	return r.Reader.Read(p)
}

func TestAnAnswerOfKnownLengthIsReadIntoOneBuffer(t *testing.T) {
	body := bytes.Repeat([]byte("x"), 1<<20)
	answer := &countedReader{Reader: bytes.NewReader(body)}
	equal(t, must(readAll(answer, int64(len(body)))), body)
	equal(t, answer.reads, 2) // The second finds the end.
	equal(t, must(readAll(bytes.NewReader(body), -1)), body)
}

func TestAJobByTypeIsDecodedOnlyByItsRoute(t *testing.T) {
	items := make([]string, 1000)
	for i := range items {
		items[i] = newID()
	}
	d := &Delivery{Event: Event{Type: "list", Body: jsonOf(items), format: "json"}}
	var got []byte
	byType := ByType(On("list", func(_ context.Context, job *Job[[]byte]) error {
		got = job.Data
		return nil
	}))
	if allocations := testing.AllocsPerRun(10, func() { check(byType.run(background, d)) }); allocations >= 1000 {
		t.Fatalf("%v allocations show that the items were decoded", allocations)
	}
	equal(t, got, d.Body)

	// A program's own handler around it still gets the data.
	own := Handler[any](func(ctx context.Context, job *Job[any]) error {
		equal(t, len(job.Data.([]any)), len(items))
		return byType(ctx, job)
	})
	check(own.run(background, d))
}
