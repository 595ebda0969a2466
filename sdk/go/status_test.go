package aqueduct

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var untilEmpty = &WorkOptions{UntilEmpty: true}

func echo(_ context.Context, job *Job[address]) error {
	job.Progress(string("at " + job.Data))
	job.SetResult(string(job.Data))
	return nil
}

func resultOf(r rig, q *Queue[address], job Accepted) (result address) {
	check(q.Result(r.ctx, job, &result))
	return result
}

// behind returns a rig whose requests pass a gateway to the cluster, unless answers has dealt with them.
func behind(t *testing.T, answers func(w http.ResponseWriter, path string, body []byte) bool) rig {
	direct := connect(t)
	gateway := httputil.NewSingleHostReverseProxy(must(url.Parse(direct.nodes[0].url)))
	gateway.Transport = direct.nodes[0].transport
	return rigOf(t, Config{Token: direct.token, URLs: []string{mock(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !answers(w, r.URL.Path, body) {
			gateway.ServeHTTP(w, r)
		}
	})}})
}

func TestAJobHasAResultProgressAndAStatus(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[address](r, nil)
	jobs := must(q.EnqueueBatch(r.ctx, []Message[address]{{Data: "ada"}, {Data: "bob"}}))
	equal(t, must(q.Cancel(r.ctx, jobs[1])), JobWaiting)
	check(q.Work(r.ctx, echo, untilEmpty))
	equal(t, resultOf(r, q, jobs[0]), address("ada"))
	var progress address
	equal(t, must(q.Progress(r.ctx, jobs[0], &progress)), true)
	equal(t, progress, address("at ada"))
	equal(t, errors.As(q.Result(r.ctx, jobs[1], nil), new(*JobFailedError)), true)
	status := must(q.Status(r.ctx, jobs[0]))
	equal(t, []any{status.ID, status.Phase, status.Seq}, []any{jobs[0].ID, PhaseSucceeded, jobs[0].Seq})
	equal(t, []any{status.Progress, status.Result}, []any{"at ada", "ada"})
}

// A restore gives sequences out again, and so does a channel that is made again.
func TestAJobOfALostHistoryCancelsNoOther(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[address](r, nil)
	lost := must(q.Enqueue(r.ctx, "ada", nil))
	r.remove(channelPath(r.name))
	queueOf[address](r, nil)
	equal(t, must(q.Enqueue(r.ctx, "bob", nil)).Seq, lost.Seq)
	equal(t, must(q.Cancel(r.ctx, lost)), JobEnded)
	equal(t, must(q.Backlog(r.ctx)), Backlog{Ready: 1})
}

func TestADuplicateBySubjectStandsForTheEarlierJob(t *testing.T) {
	t.Parallel()
	r := connect(t)
	options := &QueueOptions{KeepResults: time.Hour, ChannelQoS: QoS{"on_same_subject": "keep_first"}}
	q := must(NewQueue[address](r.ctx, r.Client, r.name, options))
	a := &PublishOptions{Subject: "a"}
	b := &PublishOptions{Subject: "b"}
	jobs := must(q.EnqueueBatch(r.ctx, []Message[address]{{Data: "ada", Options: a}, {Data: "bob", Options: b}, {Options: b}}))
	equal(t, jobs[0], Accepted{Channel: r.name, ID: jobs[0].ID, Seq: 1})
	duplicate := must(q.Enqueue(r.ctx, "eve", a))
	equal(t, must(q.Cancel(r.ctx, jobs[2])), JobWaiting)
	check(q.Work(r.ctx, echo, untilEmpty))
	equal(t, resultOf(r, q, duplicate), address("ada"))
	var stored Accepted
	check(json.Unmarshal(jsonOf(duplicate), &stored))
	equal(t, resultOf(r, q, stored), address("ada"))
}

func TestAWaitThatEndsNamesThePhase(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	var questions atomic.Int32
	r := behind(t, func(_ http.ResponseWriter, path string, _ []byte) bool {
		hasAnswer := strings.HasSuffix(path, "/jobs/status") && questions.Add(1) > 1
		if hasAnswer {
			cancel()
		}
		return hasAnswer
	})
	q := queueOf[address](r, nil)
	err := q.Result(ctx, must(q.Enqueue(r.ctx, "ada", &PublishOptions{Delay: time.Hour})), nil)
	is(t, err, context.Canceled)
	says(t, err, "its phase is delayed")
}

func TestNarrowRightsAreEnough(t *testing.T) {
	t.Parallel()
	r := connect(t)
	as := func(name string, rights object) *Queue[address] {
		user := &added{}
		rights["name"] = r.name + name
		check(r.call(r.ctx, request{method: "POST", path: "/v1/users", body: jsonOf(rights), into: user}).orNil())
		narrow := connect(t, func(c *Config) { c.Token = user.Token })
		narrow.name = r.name
		return queueOf[address](narrow, nil)
	}
	job := must(queueOf[address](r, nil).Enqueue(r.ctx, "ada", nil))
	check(as("-worker", object{"consume": []string{r.name}, "publish": []string{"go-*.results"}}).Work(r.ctx, echo, untilEmpty))
	equal(t, resultOf(r, as("-reader", object{"consume": []string{r.name + ".results"}}), job), address("ada"))
}

type added struct {
	warned
	Token string
}

func (a *added) isOfNode() bool { return a.Token != "" }

func TestAWorkerStartsBehindAGatewayThatHidesItsRights(t *testing.T) {
	t.Parallel()
	r := behind(t, func(w http.ResponseWriter, path string, _ []byte) bool {
		if path == "/v1/whoami" {
			w.WriteHeader(404)
		}
		return path == "/v1/whoami"
	})
	q := queueOf[address](r, nil)
	job := must(q.Enqueue(r.ctx, "ada", nil))
	check(q.Work(r.ctx, echo, untilEmpty))
	equal(t, resultOf(r, q, job), address("ada"))
}

func TestAWaitLeavesANodeThatHangsAfterSixSeconds(t *testing.T) {
	t.Parallel()
	hung := mock(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	healthy := mock(t, func(w http.ResponseWriter, _ *http.Request) {
		must(io.WriteString(w, `{"phase": "succeeded"}`))
	})
	r := rigOf(t, Config{URLs: []string{hung, healthy}})
	q := &Queue[address]{client: r.Client, name: r.name}
	began := time.Now()
	answer, e := q.status(r.ctx, Accepted{ID: "a"}, "", true)
	check(e.orNil())
	equal(t, answer.Phase, PhaseSucceeded)
	if took := time.Since(began); took > 7500*time.Millisecond {
		t.Fatalf("it took %v", took)
	}
}

func TestAHistoryHasEachFailedAttemptAndTheLast(t *testing.T) {
	t.Parallel()
	r := connect(t)
	options := &QueueOptions{QoS: QoS{"redelivery_delay": "10ms"}, ChannelQoS: QoS{"job_history": true, "retention": "7d"}}
	q := must(NewQueue[bool](r.ctx, r.Client, r.name, options))
	good, flaky := must(q.Enqueue(r.ctx, false, nil)), must(q.Enqueue(r.ctx, true, nil))
	endings := []error{errors.New("boom"), fmt.Errorf("busy: %w", Retry(time.Millisecond)), nil}
	check(q.Work(r.ctx, func(_ context.Context, job *Job[bool]) error {
		if job.Data {
			return endings[job.Attempt-1]
		}
		return nil
	}, &WorkOptions{UntilEmpty: true}))
	until(t, "all attempts are noted", func() bool { return len(must(q.Status(r.ctx, flaky)).History) == len(endings) })
	earliest := time.Now().Add(-2 * soon)
	for i, of := range must(q.Status(r.ctx, flaky)).History {
		text, _, _ := strings.Cut(of.Error, ":")
		equal(t, []any{of.Attempt, of.Proxy, text, of.Recorded}, []any{i + 1, "workers", []string{"boom", "busy", ""}[i], true})
		if !strings.Contains(of.Worker, fmt.Sprintf("-%d-", os.Getpid())) || of.Started.Before(earliest) || of.Ended.Before(of.Started) {
			t.Fatalf("the attempt is %+v", of)
		}
		earliest = of.Ended
	}
	equal(t, len(must(q.Status(r.ctx, good)).History), 0)
	until(t, "an erasure counts the attempts", func() bool {
		return must(r.Erase(r.ctx, r.name, Erasure{Filter: "true", DryRun: true})).Attempts == uint64(len(endings))
	})
}

func TestAStatusSaysWhyItsHistoryIsMissing(t *testing.T) {
	t.Parallel()
	r := rigOf(t, Config{URLs: []string{mock(t, func(w http.ResponseWriter, r *http.Request) {
		answer := object{"phase": "failed"}
		if r.URL.Query().Get("id") == "unread" {
			answer["history_error"] = "the index is being built"
		}
		must(w.Write(jsonOf(answer)))
	})}})
	q := &Queue[address]{client: r.Client, name: r.name}
	for id, why := range map[string]string{"unread": "the index is being built", "read": ""} {
		status := must(q.Status(r.ctx, Accepted{ID: id}))
		equal(t, []any{status.Phase, len(status.History), status.HistoryError}, []any{PhaseFailed, 0, why})
	}
}
