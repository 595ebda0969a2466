package aqueduct

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

const succeeded = `{"phase": "succeeded"}`

// beat begins an answer, and sends a heartbeat at once and at each of so many seconds.
func beat(w http.ResponseWriter, seconds int) {
	w.Header().Set("Preference-Applied", "keep-waiting=60000")
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for {
		_, _ = io.WriteString(w, "\n")
		w.(http.Flusher).Flush()
		if seconds--; seconds < 0 {
			return
		}
		<-ticks.C
	}
}

// awaitSuccess waits for a job that succeeds without a result.
func awaitSuccess(t *testing.T, config Config) {
	t.Helper()
	r := rigOf(t, config)
	q := &Queue[address]{client: r.Client, name: r.name}
	for {
		answer, e := q.status(r.ctx, Accepted{ID: "a"}, "", true)
		check(e.orNil())
		if answer.Phase == PhaseSucceeded {
			return
		}
	}
}

func TestHeartbeatsKeepAWaitAliveBeyondTheTimeout(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	node := mock(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		equal(t, r.Header.Get("Prefer"), "keep-waiting=60000")
		beat(w, 5)
		must(io.WriteString(w, succeeded))
	})
	awaitSuccess(t, Config{URLs: []string{node}, Timeout: 4 * time.Second})
	equal(t, requests.Load(), int64(1))
}

func TestAWaitLeavesANodeSixSecondsAfterItsLastHeartbeat(t *testing.T) {
	t.Parallel()
	hung := mock(t, func(w http.ResponseWriter, r *http.Request) {
		beat(w, 0)
		<-r.Context().Done()
	})
	healthy := mock(t, func(w http.ResponseWriter, _ *http.Request) { must(io.WriteString(w, succeeded)) })
	began := time.Now()
	awaitSuccess(t, Config{URLs: []string{hung, healthy}})
	if took := time.Since(began); took > 7500*time.Millisecond {
		t.Fatalf("it took %v", took)
	}
}

func TestAWaitAsksTheSameNodeAgainAfterNullOrAnAnswerWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	node := mock(t, func(w http.ResponseWriter, _ *http.Request) {
		switch requests.Add(1) {
		case 1:
			beat(w, 0)
			must(io.WriteString(w, "null\n"))
		case 2:
			must(io.WriteString(w, `{"phase": "running"}`))
		default:
			must(io.WriteString(w, succeeded))
		}
	})
	other := mock(t, func(w http.ResponseWriter, _ *http.Request) { must(io.WriteString(w, succeeded)) })
	awaitSuccess(t, Config{URLs: []string{node, other}})
	equal(t, requests.Load(), int64(3))
}
