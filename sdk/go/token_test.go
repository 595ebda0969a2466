package aqueduct

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// account is the user of a queue. Its token and its file lag behind expire until renew.
type account struct {
	root  rig
	queue *Queue[int] // It is root's.
	file  string
	valid atomic.Value
	token atomic.Value
	reads atomic.Int64
}

func newAccount(t *testing.T) *account {
	a := &account{root: connect(t), file: filepath.Join(t.TempDir(), "token")}
	a.queue = queueOf[int](a.root, QoS{"ack_wait": "2s"})
	channels := []string{a.root.name + "*"}
	a.issue("/v1/users", object{"name": a.root.name, "consume": channels, "publish": channels})
	a.renew()
	return a
}

func (a *account) issue(path string, body object) {
	user := &newUser{}
	check(a.root.call(a.root.ctx, request{method: "POST", path: path, body: jsonOf(body), into: user}).orNil())
	a.valid.Store(user.Token)
}

func (a *account) expire() {
	a.issue("/v1/users/"+a.root.name+"/rotate", object{"overlap_ms": 0})
}

func (a *account) renew() {
	a.token.Store(a.valid.Load())
	a.write(a.secret() + "\n")
}

func (a *account) secret() string    { return a.token.Load().(string) }
func (a *account) write(text string) { check(os.WriteFile(a.file, []byte(text), 0o600)) }

func (a *account) read(context.Context) (string, error) {
	a.reads.Add(1)
	return a.secret(), nil
}

func (a *account) connect(file string, read func(context.Context) (string, error)) rig {
	r := connect(a.root.t, func(c *Config) { c.Token, c.TokenFile, c.TokenFunc = "", file, read })
	r.name = a.root.name
	return r
}

// awaitRefusals waits for two reads, of which the first has certainly ended with the former token.
func (a *account) awaitRefusals() {
	reads := a.reads.Load()
	until(a.root.t, "the source is read again", func() bool { return a.reads.Load() >= reads+2 })
}

type runningJobs struct {
	warned
	Jobs []struct {
		LeaseEnd uint64 `json:"lease_ends_us"`
	}
}

func (r *runningJobs) isOfNode() bool { return r.Jobs != nil }

func (a *account) awaitRenewal() {
	leaseEnd := func() uint64 {
		list := &runningJobs{}
		path := proxyPath(a.root.name, queueProxy) + "/jobs"
		check(a.root.call(a.root.ctx, request{method: "GET", path: path, into: list}).orNil())
		return list.Jobs[0].LeaseEnd
	}
	former := leaseEnd()
	until(a.root.t, "the lease is renewed", func() bool { return leaseEnd() > former })
}

// startJob returns when a worker of r runs a job. The job ends at finish, and its result is its attempt.
func (a *account) startJob(r rig) (job Accepted, finish func()) {
	job = must(a.queue.Enqueue(a.root.ctx, 1, nil))
	started := make(chan struct{}, 1)
	mayEnd, finish := context.WithCancel(r.ctx)
	work(r, queueOf[int](r, nil), &WorkOptions{Concurrency: 2}, func(ctx context.Context, job *Job[int]) error {
		notify(started)
		<-mayEnd.Done()
		job.SetResult(job.Attempt)
		return context.Cause(ctx)
	})
	r.t.Cleanup(finish)
	receive(r.t, started)
	return job, finish
}

func (a *account) attemptOf(job Accepted) (attempt int) {
	check(a.queue.Result(a.root.ctx, job, &attempt))
	return attempt
}

func (r rig) publishOne() error {
	_, err := r.Publish(r.ctx, r.name, 1, nil)
	return err
}

func TestAJobOutlastsThreeTokensWithOneAttempt(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	job, finish := a.startJob(a.connect(a.file, nil))
	for i := 0; i < 3; i++ {
		a.expire()
		a.renew()
		a.awaitRenewal()
	}
	finish()
	equal(t, a.attemptOf(job), 1)
}

func TestASettlementWaitsForTheNewToken(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	job, finish := a.startJob(a.connect("", a.read))
	a.expire()
	finish()
	a.awaitRefusals()
	a.renew()
	equal(t, a.attemptOf(job), 1)
}

func TestATokenFuncThatHangsHoldsUpNoRenewal(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	job, finish := a.startJob(a.connect("", func(ctx context.Context) (string, error) {
		if a.reads.Add(1) > 1 {
			<-ctx.Done()
		}
		return a.secret(), ctx.Err()
	}))
	until(t, "the function hangs", func() bool { return a.reads.Load() > 1 })
	a.awaitRenewal()
	finish()
	equal(t, a.attemptOf(job), 1)
}

func TestAStreamMissesNothingWhenItsTokenEnds(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	r := a.connect("", a.read)
	seqs, done := make(chan uint64, 10), make(chan error, 1)
	check(a.root.publishOne())
	go func() {
		done <- r.Stream(r.ctx, r.name, func(e *Event) error {
			seqs <- e.Seq
			return nil
		}, &StreamOptions{Start: "all", Until: "3"})
	}()
	equal(t, receive(t, seqs), uint64(1))
	a.expire()
	a.awaitRefusals()
	check(a.root.publishOne())
	a.renew()
	check(a.root.publishOne())
	equal(t, []uint64{receive(t, seqs), receive(t, seqs)}, []uint64{2, 3})
	is(t, receive(t, done), nil)
}

func TestAWaitForAResultGoesOnWithTheNewToken(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	job, finish := a.startJob(a.root)
	renewed := make(chan struct{})
	var isExpiring atomic.Bool
	r := a.connect("", func(ctx context.Context) (string, error) {
		if isExpiring.Load() {
			<-renewed
		}
		return a.read(ctx)
	})
	q, done := queueOf[int](r, nil), make(chan error, 1)
	go func() { done <- q.Result(r.ctx, job, nil) }()
	a.awaitRenewal() // By then the wait has begun.
	isExpiring.Store(true)
	reads := a.reads.Load()
	a.expire()
	a.renew()
	close(renewed)
	until(t, "the new token is read", func() bool { return a.reads.Load() > reads })
	finish()
	is(t, receive(t, done), nil)
}

func TestACallIsRepeatedOnlyWithAnotherToken(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	r := a.connect("", a.read)
	began := time.Now()
	for i := 0; i < 20; i++ {
		check(r.publishOne())
	}
	equal(t, a.reads.Load() <= 1+int64(time.Since(began)/time.Second), true)
	a.expire()
	is(t, r.publishOne(), ErrNotAllowed)
	a.renew()
	equal(t, must(r.Publish(r.ctx, r.name, 1, nil)).Seq, uint64(21))
}

func TestAWorkerThatWasNeverAdmittedEnds(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.write(strings.Repeat("x", 16<<10))
	r := a.connect(a.file, nil)
	is(t, Work(r.ctx, r.Client, r.name, queueProxy, func(context.Context, *Job[int]) error { return nil }, nil), ErrNotAllowed)
}

func TestATokenFileIsTakenAsAnEditorSavesIt(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	line := a.secret() + "\r\n"
	for _, text := range []string{"\ufeff" + line, "\xff\xfe" + strings.Join(strings.Split(line, ""), "\x00") + "\x00"} {
		a.write(text)
		check(a.connect(a.file, nil).publishOne())
	}
}

func TestABrokenTokenFileLeavesTheFormerToken(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	r := a.connect(a.file, nil)
	check(r.publishOne())
	for problem, spoil := range map[string]func(){
		"has given no token": func() { a.write(" \n") },
		"line break":         func() { a.write(a.secret() + "\n" + a.secret()) },
		"is too long":        func() { a.write(strings.Repeat(a.secret(), 2000)) },
		"cannot be read":     func() { check(os.Remove(a.file)) },
	} {
		spoil()
		until(t, "it warns", func() bool {
			r.tokens.begin(0)
			return strings.Contains(r.logged.String(), problem)
		})
		check(r.publishOne())
		says(t, a.connect(a.file, nil).publishOne(), problem)
	}
	equal(t, strings.Contains(r.logged.String(), a.secret()), false)
}

func TestAnErrorSaysWhyThereIsNoTokenAndQuotesNone(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	cause := errors.New(a.secret())
	failing := a.connect("", func(context.Context) (string, error) { return "", cause })
	is(t, failing.publishOne(), cause)
	for problem, r := range map[string]rig{
		"has returned an error": failing,
		"has panicked":          a.connect("", func(context.Context) (string, error) { panic(cause) }),
		"cannot be read":        a.connect(a.secret(), nil),
	} {
		err := r.publishOne()
		says(t, err, problem)
		is(t, err, ErrNotAllowed)
		equal(t, strings.Contains(fmt.Sprintf("%+v %s", err, r.logged), a.secret()), false)
	}
}

func TestASourceCountsAsATokenAndExcludesAnother(t *testing.T) {
	config := Config{URLs: []string{"node1:7403"}, TokenFile: "token"}
	equal(t, must(NewClient(config)).nodes[0].url, "https://node1:7403")
	config.Token = "secret"
	_, err := NewClient(config)
	says(t, err, "only one")
}
