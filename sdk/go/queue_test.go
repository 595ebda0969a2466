package aqueduct

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestEachEndingHasItsVerdict(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[string](r, QoS{"max_deliveries": 1})
	check(r.EnsureChannel(r.ctx, r.name+"-next", nil))
	work(r, q, &WorkOptions{Concurrency: 8}, func(ctx context.Context, job *Job[string]) error {
		check(job.Publish(ctx, r.name+"-next", job.Data, nil))
		switch job.Data {
		case "error":
			return errors.New("broken")
		case "panic":
			panic("at the disco")
		case "exit":
			runtime.Goexit()
		case "retry":
			return Retry(time.Millisecond)
		case "give up":
			return fmt.Errorf("wrapped: %w", GiveUp(errors.New("hopeless")))
		case "lost follow-up":
			return job.Publish(ctx, r.name+"-missing", 1, nil)
		case "bad result":
			job.SetResult(func() {})
		case "large result":
			job.SetResult(strings.Repeat("x", 2<<20))
		case "snooze":
			if job.SetResult(job.Attempt); job.Attempt == 1 {
				return Snooze(time.Millisecond)
			}
		}
		return nil
	})
	for data, reason := range map[string]string{
		"error": "broken", "panic": "panic: at the disco", "exit": "Goexit", "retry": "asked for a retry", "give up": "wrapped: hopeless",
		"lost follow-up": "-missing", "bad result": "could not be stored", "large result": "could not be stored",
	} {
		err := q.Result(r.ctx, must(q.Enqueue(r.ctx, data, nil)), nil)
		says(t, err, reason)
		equal(t, errors.As(err, new(*JobFailedError)), true)
	}
	var attempt int
	check(q.Result(r.ctx, must(q.Enqueue(r.ctx, "snooze", nil)), &attempt))
	equal(t, attempt, 2)
	followUps := map[string]int{}
	for _, e := range r.history(r.name + "-next") {
		followUps[string(e.Body)]++
	}
	equal(t, followUps, map[string]int{"bad result": 1, "large result": 1, "snooze": 1})
}

func TestAJobThatAsksForTooLongAPauseIsGivenUp(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, nil)
	asked := []error{Retry(delayMax + time.Second), Snooze(delayMax + time.Second)}
	work(r, q, nil, func(_ context.Context, job *Job[int]) error { return asked[job.Data] })
	for i := range asked {
		says(t, q.Result(r.ctx, must(q.Enqueue(r.ctx, i, nil)), nil), "at most seven days")
	}
}

func TestAWorkerCreatesItsRemovedChannelOfResultsAgainOrElseEnds(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, nil)
	remove := func(_ context.Context, job *Job[int]) error {
		r.remove(channelPath(r.name + ".results"))
		job.SetResult(job.Attempt)
		return nil
	}
	first := must(q.Enqueue(r.ctx, 1, nil))
	check(q.Work(r.ctx, remove, &WorkOptions{UntilEmpty: true}))
	var attempt int
	check(q.Result(r.ctx, first, &attempt))
	equal(t, attempt, 1)

	user := &newUser{}
	rights := object{"name": r.name, "consume": []string{r.name}, "publish": []string{r.name + ".results"}}
	check(r.call(r.ctx, request{method: "POST", path: "/v1/users", body: jsonOf(rights), into: user}).orNil())
	limited := connect(t, func(c *Config) { c.Token = user.Token })
	limited.name = r.name
	must(q.Enqueue(r.ctx, 2, nil))
	says(t, queueOf[int](limited, nil).Work(r.ctx, remove, nil), "was removed")
	equal(t, must(q.Backlog(r.ctx)), Backlog{Ready: 1})
}

func TestAJobThatPublishesUnderTheIDOfAnotherEventIsGivenUp(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, nil)
	mails := r.name + "-mails"
	check(r.EnsureChannel(r.ctx, mails, nil))
	must(r.Publish(r.ctx, mails, "first", &PublishOptions{ID: "mail-17"}))
	work(r, q, nil, func(ctx context.Context, job *Job[int]) error {
		return job.Publish(ctx, mails, "other", &PublishOptions{ID: "mail-17"})
	})
	says(t, q.Result(r.ctx, must(q.Enqueue(r.ctx, 1, nil)), nil), "event 1, which was accepted")
	equal(t, len(r.history(mails)), 1)
}

func TestAKeyWaitsForItsRateAndHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[string](r, QoS{"rate_limit_per_key": "120/min"})
	for _, key := range []string{"a", "a", "b"} {
		must(q.Enqueue(r.ctx, key, &PublishOptions{Key: key}))
	}
	done := make(chan string, 3)
	work(r, q, nil, func(_ context.Context, job *Job[string]) error {
		done <- job.Data
		return nil
	})
	equal(t, receive(t, done)+receive(t, done)+receive(t, done), "aba")
}

func TestAQueueThatKeepsAnOrderHasNoLimitOfAttempts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ isNew, update bool }{{true, false}, {false, false}, {false, true}} {
		r := connect(t)
		if !c.isNew {
			queueOf[int](r, nil)
		}
		must(NewQueue[int](r.ctx, r.Client, r.name, &QueueOptions{QoS: QoS{"order_by_key": true}, Update: c.update}))
		w := &worker{client: r.Client, path: proxyPath(r.name, queueProxy)}
		w.maxDeliveries.Store(-1)
		check(w.readSettings(r.ctx, r.call).orNil())
		equal(t, int(w.maxDeliveries.Load()), 0)
	}
}

type newUser struct {
	warned
	Token string
}

func (u *newUser) isOfNode() bool { return u.Token != "" }

func TestAPanicHasAStackTrace(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[string](r, QoS{"max_deliveries": 1})
	must(q.Enqueue(r.ctx, "a secret", nil))
	check(q.Work(r.ctx, func(_ context.Context, job *Job[string]) error { panic(job.Data) }, &WorkOptions{UntilEmpty: true}))
	answer := &traced{}
	check(r.call(r.ctx, request{method: "GET", path: channelPath(r.name) + "/explain?seq=1", into: answer}).orNil())
	trace := answer.Proxies[0].StackTrace
	equal(t, strings.Contains(trace, "TestAPanicHasAStackTrace") && !strings.Contains(trace, "secret"), true)
}

type traced struct {
	warned
	Proxies []struct {
		StackTrace string `json:"stack_trace"`
	}
}

func (t *traced) isOfNode() bool { return t.Proxies != nil }

func TestACancellationReachesTheHandler(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, QoS{"ack_wait": "4s"})
	causes := make(chan error, 1)
	work(r, q, nil, func(ctx context.Context, job *Job[int]) error {
		job.Progress(1)
		job.Progress(2)
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return nil
	})
	first := must(q.Enqueue(r.ctx, 1, nil))
	until(t, "the last progress is stored", func() bool {
		var progress int
		return must(q.Progress(r.ctx, first, &progress)) && progress == 2
	})
	second := must(q.Enqueue(r.ctx, 2, nil))
	equal(t, must(q.Progress(r.ctx, second, nil)), false)
	equal(t, must(q.Cancel(r.ctx, Accepted{ID: second.ID})), JobWaiting)
	equal(t, must(q.Cancel(r.ctx, first)), JobRunning)
	is(t, receive(t, causes), ErrJobCancelled)
	equal(t, must(q.Cancel(r.ctx, first)), JobEnded)
	equal(t, errors.As(q.Result(r.ctx, first, nil), new(*JobFailedError)), true)
	_, err := q.Cancel(r.ctx, Accepted{Channel: "other", ID: "1", Seq: 1})
	says(t, err, "not of the queue")
}

func TestAJobWaitsForRoomForItsResult(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, nil)
	check(r.EnsureChannel(r.ctx, r.name+".results", &ChannelOptions{QoS: QoS{"max_subjects": 1}, Update: true}))
	check(r.EnsureChannel(r.ctx, r.name+"-next", nil))
	work(r, q, nil, func(ctx context.Context, job *Job[int]) error {
		return job.Publish(ctx, r.name+"-next", job.Data, nil)
	})
	check(q.Result(r.ctx, must(q.Enqueue(r.ctx, 1, nil)), nil))
	job := must(q.Enqueue(r.ctx, 2, nil))
	until(t, "the job waits", func() bool { return strings.Contains(r.logged.String(), "wait for room") })
	equal(t, must(q.Backlog(r.ctx)), Backlog{Leased: 1})
	check(r.EnsureChannel(r.ctx, r.name+".results", &ChannelOptions{QoS: QoS{"max_subjects": 2}, Update: true}))
	check(q.Result(r.ctx, job, nil))
	equal(t, len(r.history(r.name+"-next")), 2)
}

func TestAWorkerStoresResultsAsSoonAsItsQueueKeepsThem(t *testing.T) {
	t.Parallel()
	r := connect(t)
	plain := must(NewQueue[int](r.ctx, r.Client, r.name, nil))
	work(r, plain, nil, func(_ context.Context, job *Job[int]) error {
		job.SetResult(job.Data)
		return nil
	})
	early := must(plain.Enqueue(r.ctx, 1, nil))
	until(t, "the job is done", func() bool { return must(plain.Backlog(r.ctx)) == Backlog{} })
	q := queueOf[int](r, nil)
	var result int
	check(q.Result(r.ctx, must(q.Enqueue(r.ctx, 2, nil)), &result))
	equal(t, result, 2)
	is(t, q.Result(r.ctx, early, nil), ErrNotFound)
}

func TestAChangeThatLosesJobsNeedsAUnitAndConsent(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, nil)
	must(q.EnqueueBatch(r.ctx, make([]Message[int], 3)))
	says(t, r.EnsureChannel(r.ctx, r.name, &ChannelOptions{QoS: QoS{"timeout": 60}, Update: true}), "has no unit")
	says(t, r.EnsureChannel(r.ctx, r.name, &ChannelOptions{QoS: QoS{"redelivery_delay": 30}, Update: true}), "has no unit")
	limited := &QueueOptions{QoS: QoS{"max_events_per_consumer": 1}, Update: true}
	unconsenting := must(NewQueue[int](r.ctx, r.Client, r.name, limited))
	must(unconsenting.Enqueue(r.ctx, 0, nil))
	says(t, unconsenting.Work(r.ctx, func(context.Context, *Job[int]) error { return nil }, nil), "consent")
	equal(t, must(q.Backlog(r.ctx)), Backlog{Ready: 4})
	limited.AcceptLosses = true
	must(NewQueue[int](r.ctx, r.Client, r.name, limited))
	check(r.EnsureProxy(r.ctx, r.name, queueProxy, &ProxyOptions{QoS: limited.QoS}))
}

func TestAHandlerLearnsOfALostLeaseAndItsJobRunsAgain(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, QoS{"ack_wait": "4s"})
	causes := make(chan error, 1)
	work(r, q, nil, func(ctx context.Context, job *Job[int]) error {
		if job.SetResult(job.Attempt); job.Attempt > 1 {
			return nil
		}
		retry := request{method: "POST", path: proxyPath(r.name, queueProxy) + "/jobs/retry", into: &retried{}}
		retry.body = jsonOf(object{"seqs": []uint64{job.Seq}})
		check(r.call(r.ctx, retry).orNil())
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return nil
	})
	var attempt int
	check(q.Result(r.ctx, must(q.Enqueue(r.ctx, 1, nil)), &attempt))
	is(t, receive(t, causes), ErrLeaseLost)
	equal(t, attempt, 2)
}

type retried struct {
	warned
	Done []uint64
}

func (r *retried) isOfNode() bool { return r.Done != nil }

func TestATimeoutFreesThePlaceOfAHandlerThatHangs(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, QoS{"max_deliveries": 1})
	contexts := make(chan context.Context, 2)
	work(r, q, &WorkOptions{JobTimeout: 50 * time.Millisecond}, func(ctx context.Context, _ *Job[int]) error {
		contexts <- ctx
		<-r.ctx.Done()
		return nil
	})
	for i := 0; i < 2; i++ {
		says(t, q.Result(r.ctx, must(q.Enqueue(r.ctx, i, nil)), nil), "took more than 50ms")
		is(t, context.Cause(receive(t, contexts)), ErrJobTimeout)
	}
}

func TestAStopWaitsForHandlersAndThenGivesTheirJobsBack(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[string](r, QoS{"max_deliveries": 1})
	jobs := must(q.EnqueueBatch(r.ctx, []Message[string]{{Data: "finishes"}, {Data: "obeys"}, {Data: "hangs"}}))
	var begun sync.WaitGroup
	begun.Add(3)
	stopping, stop := context.WithCancel(r.ctx)
	defer stop()
	causes := make(chan error, 1)
	check(q.Work(stopping, func(ctx context.Context, job *Job[string]) error {
		begun.Done()
		begun.Wait()
		stop()
		switch job.Data {
		case "obeys":
			<-ctx.Done()
			causes <- context.Cause(ctx)
		case "hangs":
			<-r.ctx.Done()
		}
		return ctx.Err()
	}, &WorkOptions{Concurrency: 4, StopTimeout: 2 * time.Second}))
	is(t, receive(t, causes), ErrStopped)
	check(q.Result(r.ctx, jobs[0], nil))
	equal(t, must(q.Backlog(r.ctx)), Backlog{Ready: 2})
}

func TestAQueueKeepsItsSettingsUnlessItMayUpdateThem(t *testing.T) {
	t.Parallel()
	r := connect(t)
	queueOf[int](r, nil)
	queueOf[int](r, QoS{"max_deliveries": 5}) // Nobody had chosen 25.
	q := queueOf[int](r, QoS{"max_deliveries": 3})
	limit := func() int {
		proxy, _ := caller(r.call).report(r.ctx, proxyPath(r.name, queueProxy))
		return proxy.MaxDeliveries
	}
	equal(t, []any{limit(), strings.Contains(r.logged.String(), "keeps its present settings")}, []any{5, true})
	says(t, q.Work(r.ctx, func(context.Context, *Job[int]) error { return nil }, nil), "Update")
	plain := must(NewQueue[int](r.ctx, r.Client, r.name, &QueueOptions{QoS: QoS{"max_deliveries": 4}, Update: true}))
	equal(t, limit(), 4)
	job := must(q.Enqueue(r.ctx, 1, nil))
	hasty, cancel := context.WithTimeout(r.ctx, 200*time.Millisecond)
	defer cancel()
	is(t, q.Result(hasty, job, nil), context.DeadlineExceeded)
	check(plain.Work(r.ctx, func(context.Context, *Job[int]) error { return nil }, &WorkOptions{UntilEmpty: true}))
	check(q.Result(r.ctx, job, nil))
	says(t, plain.Result(r.ctx, job, nil), "give it KeepResults")
}

func TestARemovedQueueIsAnErrorAndItsSuccessorRepeatsNoJob(t *testing.T) {
	t.Parallel()
	r := connect(t)
	for _, path := range []string{proxyPath(r.name, queueProxy), channelPath(r.name)} {
		q := queueOf[int](r, nil)
		must(q.Enqueue(r.ctx, 1, nil))
		equal(t, must(q.Backlog(r.ctx)), Backlog{Ready: 1})
		remove := func(context.Context, *Job[int]) error {
			r.remove(path)
			return nil
		}
		removed := fmt.Sprintf("of the queue %q was removed", r.name)
		says(t, q.Work(r.ctx, remove, nil), removed)
		says(t, q.Work(r.ctx, remove, nil), removed)
		_, err := q.Enqueue(r.ctx, 2, nil)
		says(t, err, removed)
		_, err = q.Backlog(r.ctx)
		is(t, err, ErrNotFound)
	}
	q := queueOf[int](r, nil)
	r.remove(proxyPath(r.name, queueProxy))
	accepted := 0
	until(t, "the producer notices", func() bool {
		_, err := q.Enqueue(r.ctx, 3, nil)
		if err == nil {
			accepted++
		}
		return errors.Is(err, ErrNotFound)
	})
	equal(t, int(must(queueOf[int](r, nil).Backlog(r.ctx)).Ready), accepted)
}

func TestAResultHasTheKeyOfItsJob(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[int](r, nil)
	job := must(q.Enqueue(r.ctx, 1, &PublishOptions{Key: "ann"}))
	check(q.Work(r.ctx, func(context.Context, *Job[int]) error { return nil }, &WorkOptions{UntilEmpty: true}))
	stored, err := r.last(r.ctx, r.name+".results", job.ID, 0, false)
	if err != nil || stored == nil || stored.Key != "ann" {
		t.Fatalf("the result is %+v, with the error %v", stored, err)
	}
}

func TestAQueueSnoozesAnUnknownType(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[any](r, QoS{"max_deliveries": 1})
	work(r, q, nil, ByType(On("double", func(_ context.Context, job *Job[int]) error {
		job.SetResult(2 * job.Data)
		return nil
	})))
	var result int
	check(q.Result(r.ctx, must(q.Enqueue(r.ctx, 21, &PublishOptions{Type: "double"})), &result))
	equal(t, result, 42)
	says(t, q.Result(r.ctx, must(q.Enqueue(r.ctx, "x", &PublishOptions{Type: "double"})), nil), "does not fit")
	must(q.Enqueue(r.ctx, 1, &PublishOptions{Type: "newer"}))
	until(t, "the job is snoozed", func() bool { return must(q.Backlog(r.ctx)) == Backlog{Delayed: 1} })
}

// It is not parallel, because its faults would disturb the others.
func TestNothingIsLostOrRepeatedThroughAFaultOfTheLeader(t *testing.T) {
	for _, fault := range []string{"kill", "pause"} {
		t.Run(fault, func(t *testing.T) {
			r := connect(t)
			defer order("resume")
			q := queueOf[int](r, nil)
			next := r.name + "-next"
			check(r.EnsureChannel(r.ctx, next, nil))
			begun := make(chan bool, 2)
			causes := make(chan error, 2)
			// Each has its own client, and so must find another node by itself.
			working := connect(t)
			working.name = r.name
			stop := work(working, queueOf[int](working, nil), &WorkOptions{Concurrency: 8}, func(ctx context.Context, job *Job[int]) error {
				if job.Data < 0 {
					begun <- true
					<-ctx.Done()
					causes <- context.Cause(ctx)
				}
				return job.Publish(ctx, next, job.Data, nil)
			})
			const count = 60
			seen := map[string]bool{}
			streamed := make(chan error, 1)
			reading := connect(t)
			go func() {
				streamed <- reading.Stream(r.ctx, next, func(e *Event) error {
					if seen[string(e.Body)] {
						return fmt.Errorf("%s came twice", e.Body)
					}
					seen[string(e.Body)] = true
					return nil
				}, &StreamOptions{Start: "all", Until: fmt.Sprint("seq:", count)})
			}()
			long := must(q.Enqueue(r.ctx, -1, nil))
			receive(t, begun)
			var calls sync.WaitGroup
			for i := 0; i < count; i++ {
				if i == count/2 {
					spawn(&calls, func() { order(fault) })
				}
				must(q.Enqueue(r.ctx, i, nil))
			}
			calls.Wait()
			is(t, receive(t, streamed), nil)
			equal(t, len(seen), count)
			equal(t, must(q.Cancel(r.ctx, long)), JobRunning)
			is(t, receive(t, causes), ErrJobCancelled)
			stop()
			equal(t, []any{len(r.history(r.name)), len(r.history(next)), must(q.Backlog(r.ctx))}, []any{count + 1, count, Backlog{}})
		})
	}
}
