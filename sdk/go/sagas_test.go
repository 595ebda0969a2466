package aqueduct

import (
	"context"
	"sync"
	"testing"
	"time"
)

func (r rig) dataOf(key string) (found []int) {
	check(r.KeyEvents(r.ctx, r.name, key, 0, func(event *Event) error {
		found = append(found, 0)
		return event.Decode(&found[len(found)-1])
	}))
	return found
}

func (r rig) jobs(qos QoS) *Queue[int] {
	return must(NewQueue[int](r.ctx, r.Client, r.name+"-jobs", &QueueOptions{KeepResults: time.Hour, QoS: qos}))
}

func TestOfJobsThatEndTogetherWithOneVersionOnlyOneAppends(t *testing.T) {
	r := withIndex(t)
	q := r.jobs(nil)
	var allHaveRead sync.WaitGroup
	for i := 0; i < 6; i++ {
		must(q.Enqueue(r.ctx, i, nil))
		allHaveRead.Add(1)
	}
	check(q.Work(r.ctx, func(ctx context.Context, job *Job[int]) error {
		version := must(r.KeyVersion(ctx, r.name, "ada"))
		if job.Attempt == 1 {
			allHaveRead.Done()
			allHaveRead.Wait()
		}
		return job.PublishExpecting(ctx, r.name, version, version, &PublishOptions{Key: "ada"})
	}, &WorkOptions{Concurrency: 6, UntilEmpty: true}))
	equal(t, r.dataOf("ada"), []int{0, 1, 2, 3, 4, 5})
}

func TestAJobThatAlwaysConflictsPublishesNothingAndSaysWhy(t *testing.T) {
	r := withIndex(t)
	q := r.jobs(QoS{"max_deliveries": 3, "redelivery_delay": "1h"})
	enqueued := must(q.Enqueue(r.ctx, 1, nil))
	work(r, q, nil, func(ctx context.Context, job *Job[int]) error {
		check(job.Publish(ctx, r.name, 1, &PublishOptions{Key: "bob"}))
		return job.PublishExpecting(ctx, r.name, 7, 2, &PublishOptions{Key: "ada"})
	})
	says(t, q.Result(r.ctx, enqueued, new(any)), "version conflict: publish[1]: the key has version 0")
	equal(t, r.dataOf("bob"), []int(nil))
}

func TestATransactionChangesSeveralKeysOrNone(t *testing.T) {
	r := withIndex(t)
	transfer := func(ada, bob uint64, id string) ([]Accepted, error) {
		var transaction Transaction
		transaction.PublishExpecting(r.name, ada, -30, &PublishOptions{Key: "ada", ID: id + "-out"})
		transaction.PublishExpecting(r.name, bob, 30, &PublishOptions{Key: "bob", ID: id + "-in"})
		transaction.Publish(r.name, 1, &PublishOptions{Key: "fees", ID: id + "-fee"})
		return r.Transact(r.ctx, &transaction)
	}
	equal(t, must(transfer(0, 0, "first"))[1], Accepted{Channel: r.name, ID: "first-in", Seq: 2})
	equal(t, must(transfer(0, 0, "first"))[1].Duplicate, true)
	_, err := transfer(1, 0, "second")
	is(t, err, ErrVersionConflict)
	says(t, err, "publish[1]: the key has version 2")
	equal(t, [][]int{r.dataOf("ada"), r.dataOf("bob"), r.dataOf("fees")}, [][]int{{-30}, {30}, {1}})
}

func TestAKeyIsErasedWithItsResults(t *testing.T) {
	r := withIndex(t)
	q := queueOf[int](r, nil)
	for i, key := range []string{"ada", "bob", "ada"} {
		must(q.Enqueue(r.ctx, i, &PublishOptions{Key: key}))
	}
	check(q.Work(r.ctx, func(context.Context, *Job[int]) error { return nil }, &WorkOptions{UntilEmpty: true}))
	counted := must(r.Erase(r.ctx, r.name, Erasure{Key: "ada", DryRun: true}))
	equal(t, []any{counted.DryRun, counted.Erased, r.dataOf("ada")}, []any{true, uint64(2), []int{0, 2}})
	erased := must(r.Erase(r.ctx, r.name, Erasure{Key: "ada"}))
	equal(t, []any{erased.DryRun, erased.Erased, erased.Results}, []any{false, uint64(2), uint64(2)})
	equal(t, [][]int{r.dataOf("ada"), r.dataOf("bob")}, [][]int{nil, {1}})
	_, err := r.Erase(r.ctx, r.name, Erasure{})
	says(t, err, "either Key or Filter")
}

func TestAnErasureByFilterFailsForWhatItMayHaveLeft(t *testing.T) {
	r := withIndex(t)
	for _, n := range []any{1, 2, "x"} {
		must(r.Publish(r.ctx, r.name, object{"n": n}, nil))
	}
	_, err := r.Erase(r.ctx, r.name, Erasure{Filter: "data.m = 1"})
	says(t, err, "data.m")
	equal(t, must(r.Erase(r.ctx, r.name, Erasure{Filter: "data.m = 1", IfAny: true})).Erased, uint64(0))
	_, err = r.Erase(r.ctx, r.name, Erasure{Filter: "data.n + 1 = 2"})
	says(t, err, "1 other events were erased")
}
