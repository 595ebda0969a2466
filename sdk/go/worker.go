package aqueduct

// A worker's loop: when it pulls, and which events it starts.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"sync"
	"sync/atomic"
	"time"
)

// NoLimit switches off a JobTimeout or a StopTimeout.
const NoLimit time.Duration = -1

const (
	pullWait   = 2 * time.Second // A node that hangs is noticed only when its answer is overdue.
	tick       = 250 * time.Millisecond
	overdueMax = 100
)

// WorkOptions say how a worker runs.
type WorkOptions struct {
	_ struct{}
	// Concurrency is the number of handlers that run at once: by default 1.
	Concurrency int
	// JobTimeout fails an attempt that takes so long. The default is 30 minutes.
	JobTimeout time.Duration
	// StopTimeout is how long a stop waits before it interrupts the handlers.
	// The default is 25 seconds for a queue, and else NoLimit.
	StopTimeout time.Duration
	// NoInterrupt lets a handler run on when its job is cancelled, or has lost its lease.
	NoInterrupt bool
	// UntilEmpty ends the worker when no event is ready, leased or delayed.
	UntilEmpty bool
	// Middleware runs around each attempt, the first one outermost.
	Middleware []Middleware
}

// Work calls handler for each event of a proxy, through any outage. When ctx ends, it pulls no more,
// lets the handlers finish, settles their events, and returns nil. A lasting error, such as a removed proxy,
// ends it in the same way, and is returned. A handler's context has the values of ctx, but does not end with it.
func Work[T any](ctx context.Context, client *Client, channel, proxy string, handler Handler[T], options *WorkOptions) error {
	if handler == nil {
		return errors.New("aqueduct: the handler is nil")
	}
	w := &worker{client: client, channel: channel, proxy: proxy, handle: handler.run}
	return w.run(ctx, *or(options, &WorkOptions{}))
}

type worker struct {
	client         *Client
	channel, proxy string
	handle         func(context.Context, *Delivery) error
	isOfQueue      bool
	results        *resultWriter // It is nil until a queue is known to keep results. Jobs use their own copy.

	options       WorkOptions
	name, path    string
	stopping      context.Context // It ends at the stop.
	stop          context.CancelCauseFunc
	expired       context.Context // It ends StopTimeout later.
	settling      context.Context // It ends the client's timeout after the last handler of a stop.
	pullsClosed   chan struct{}   // No pull can take a released event again.
	changed       chan struct{}
	renewalDue    chan struct{}
	lease         atomic.Int64
	maxDeliveries atomic.Int64
	noResults     atomic.Uint64 // The queue kept no results when this was its newest job.
	settlements   batcher[string, struct{}]
	steps         batcher[*step, struct{}]
	handlers      sync.WaitGroup // The jobs that have a place.
	jobs          sync.WaitGroup // The jobs that are not yet settled.
	warnOnce      sync.Once

	mu       sync.Mutex
	leases   map[*task]struct{}
	started  map[*task]struct{}
	suspects map[*task]struct{} // Those among the started jobs.
	busy     int                // The places that are taken.
	overdue  int                // The handlers that still run, and are no longer awaited.
	carries  bool
	acks     []*task // While carries is set, they wait here for the next pull.
	fault    error
	freezes  int
	awakeAt  time.Time // When the freezes were last counted.
}

// task is an event that is leased to the worker.
type task struct {
	listed
	Token            string
	Delivery         int
	MaybeRedelivered bool `json:"maybe_redelivered"`
	Suspect          bool // It may have killed its earlier workers, and is alone in its answer.

	since     time.Time
	results   *resultWriter
	ctx       context.Context // Its cause is the job's interruption.
	interrupt context.CancelCauseFunc
	isEnding  atomic.Bool // From now on, a renewal may be refused because of the job's own verdict.
	carried   chan bool   // It says whether a pull has settled the job.

	// The worker's mutex guards these.
	freezes int   // Their number before the request that has last given or renewed the lease.
	loss    error // It is set when a renewal is refused.
}

type pulled struct {
	settled
	Deliveries []*task
	PullError  *problem `json:"pull_error"`
	Queue      *struct {
		KeepsResults bool   `json:"keeps_results"`
		LastSeq      uint64 `json:"last_seq"`
	}
}

func (p *pulled) isOfNode() bool { return p.Deliveries != nil }

func workerName() string {
	host, _ := os.Hostname()
	host = regexp.MustCompile(`[^A-Za-z0-9]+`).ReplaceAllString(or(host, "worker"), "-")
	return fmt.Sprintf("%.64s-%d-%.8s", host, os.Getpid(), newID())
}

func (w *worker) run(ctx context.Context, o WorkOptions) error {
	o.Concurrency = or(o.Concurrency, 1)
	o.JobTimeout = or(o.JobTimeout, defaultJobTimeout)
	o.StopTimeout = or(o.StopTimeout, NoLimit)
	if o.Concurrency < 0 || o.JobTimeout < NoLimit || o.StopTimeout < NoLimit {
		return errors.New("aqueduct: Concurrency, JobTimeout and StopTimeout must not be negative; NoLimit switches a timeout off")
	}
	w.options = o
	w.name = workerName()
	w.awakeAt = time.Now()
	w.path = proxyPath(w.channel, w.proxy)
	w.pullsClosed = make(chan struct{})
	w.changed = make(chan struct{}, 1)
	w.renewalDue = make(chan struct{}, 1)
	w.leases = map[*task]struct{}{}
	w.started = map[*task]struct{}{}
	w.suspects = map[*task]struct{}{}
	w.settlements = batcher[string, struct{}]{senders: 2, send: w.sendSettlement}
	w.steps = batcher[*step, struct{}]{senders: 1, send: w.sendSteps}
	w.stopping, w.stop = context.WithCancelCause(ctx)
	defer w.stop(nil)
	if e := w.readSettings(w.stopping, w.client.insist); e != nil {
		w.fail(e)
		return w.fault
	}
	if w.expired = context.Background(); o.StopTimeout != NoLimit {
		var cancel func()
		w.expired, cancel = outlive(w.stopping, o.StopTimeout)
		defer cancel()
	}
	var endSettling context.CancelCauseFunc
	w.settling, endSettling = context.WithCancelCause(context.WithoutCancel(ctx))
	var upkeep sync.WaitGroup
	spawn(&upkeep, w.renewLeases)
	spawn(&upkeep, w.followSettings)

	w.pullUntilStopped()
	w.carry(false)
	close(w.pullsClosed)
	w.handlers.Wait()
	// The time counts from here, or a slow handler's job would get no attempt at all.
	began := time.Now()
	spawn(&upkeep, func() {
		for repeatsSettlement(time.Since(began), w.client.timeout) && sleep(w.settling, tick) {
		}
		endSettling(errSilent)
	})
	w.jobs.Wait()
	endSettling(errUnwanted)
	upkeep.Wait()
	if w.results != nil {
		w.results.close()
		w.results.cancel(nil)
	}
	return w.fault
}

func spawn(group *sync.WaitGroup, f func()) {
	group.Add(1)
	go func() {
		defer group.Done()
		f()
	}()
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (w *worker) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// fail ends the worker with an error, unless it is stopping anyway.
func (w *worker) fail(e *Error) {
	w.locked(func() {
		if w.stopping.Err() == nil {
			w.fault = e
			w.stop(e)
		}
	})
}

func (w *worker) readSettings(ctx context.Context, call caller) *Error {
	proxy, e := call.report(ctx, w.path)
	if e != nil {
		return e
	}
	if proxy.Exclusive {
		message := fmt.Sprintf("the proxy %q is exclusive, which the package for Go does not support", w.proxy)
		return &Error{Code: "unsupported", Message: message, Hint: "use another client, or order_by_key"}
	}
	w.noResults.Store(0)
	w.maxDeliveries.Store(int64(proxy.MaxDeliveries))
	lease := int64(min(time.Duration(proxy.AckWaitMs)*time.Millisecond, 12*time.Hour))
	if w.lease.Swap(lease) > lease {
		notify(w.renewalDue)
	}
	return nil
}

// followSettings leaves other errors to the pulls.
func (w *worker) followSettings() {
	for sleep(w.stopping, 10*time.Second) {
		if e := w.readSettings(w.stopping, w.client.attempt); e != nil && e.Code == "unsupported" {
			w.fail(e)
		}
	}
}

func (w *worker) pullUntilStopped() {
	// A pull that is under way may be bringing events, so a stop waits for it briefly.
	ctx, cancel := outlive(w.stopping, tick)
	defer cancel()
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	wait := pullWait
	if w.options.UntilEmpty {
		wait = tick
	}
	var suspect *task
	givenBack := map[uint64]time.Time{}
	for w.stopping.Err() == nil {
		var away time.Duration
		if suspect != nil && !givenBack[suspect.Seq].IsZero() {
			away = time.Since(givenBack[suspect.Seq])
		}
		free, jobs := w.state(suspect != nil)
		step, mayPull := turn(jobs, suspect != nil, away)
		switch {
		case step == "give_back":
			if away == 0 {
				if len(givenBack) >= 1024 {
					clear(givenBack)
				}
				givenBack[suspect.Seq] = time.Now()
				w.client.log.Warn("an event that may have killed a worker is put off while other jobs run", w.fields(suspect)...)
			}
			t := suspect
			spawn(&w.jobs, func() { w.settle(t, verdict{action: "snooze", DelayMs: suspectSnooze.Milliseconds()}) })
			suspect = nil
		case step == "start" && free > 0:
			delete(givenBack, suspect.Seq)
			w.start([]*task{suspect})
			suspect = nil
		case !mayPull || free <= 0:
			w.carry(false)
			w.carry(mayPull)
			select {
			case <-w.changed:
			case <-ticker.C:
			case <-w.stopping.Done():
			}
		default:
			tasks, e := w.pull(ctx, free, wait)
			if e != nil {
				w.fail(e)
			} else if len(tasks) == 1 && tasks[0].Suspect {
				suspect = tasks[0]
			} else if len(tasks) > 0 {
				w.start(tasks)
			} else if w.options.UntilEmpty {
				if proxy, e := caller(w.client.attempt).report(ctx, w.path); e == nil && proxy.Backlog == (Backlog{}) {
					w.stop(errUnwanted)
				}
			}
		}
	}
	if suspect != nil {
		w.release(suspect)
	}
}

// state returns how many events the worker can start. It does not await the last acks, so that a pull can carry them.
// It also lists the jobs on which the turn depends, which are only the running suspects unless another waits.
func (w *worker) state(suspectWaits bool) (free int, jobs []running) {
	w.mu.Lock()
	defer w.mu.Unlock()
	listed := w.suspects
	if suspectWaits {
		listed = w.started
	}
	now := time.Now()
	for t := range listed {
		jobs = append(jobs, running{now.Sub(t.since), t.Suspect})
	}
	if w.overdue >= overdueMax {
		return 0, jobs
	}
	return min(w.options.Concurrency-w.busy, 2*w.options.Concurrency-len(w.started), eventsMax), jobs
}

// carry says whether a pull is about to follow. If not, the acks that wait for one go by themselves.
func (w *worker) carry(carries bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.carries = carries; !carries {
		for _, t := range w.acks {
			t.carried <- false
		}
		w.acks = nil
	}
}

// pull repeats a pull under one id. Its first attempt carries the acks that wait, and then does not wait for events.
func (w *worker) pull(ctx context.Context, count int, wait time.Duration) ([]*task, *Error) {
	id := newID()
	var acks []*task
	var freezes int
	w.locked(func() {
		freezes = w.countFreezes()
		acks = w.acks
		w.acks = nil
		w.carries = len(acks) > 0
	})
	var answer *pulled
	var unanswered *node // The last one at which the pull may have taken events.
	attempt := func(ctx context.Context, wait time.Duration, settle object) *Error {
		answer = &pulled{}
		return w.client.atNode(ctx, func(n *node) *Error {
			e := w.client.send(ctx, n, w.pullRequest(id, count, wait, settle, answer))
			if e != nil && (e.isUnknown || e.has(503)) {
				unanswered = n
			}
			return e
		})
	}
	isDone := false
	if len(acks) > 0 {
		tokens := make([]string, len(acks))
		for i, t := range acks {
			tokens[i] = t.Token
		}
		isAnswered := attempt(ctx, 0, object{"ack": tokens}) == nil && len(answer.Results) == len(acks)
		for i, t := range acks {
			isSettled := isAnswered && answer.Results[i].Error == nil
			if isSettled {
				w.forget(t)
			}
			t.carried <- isSettled
		}
		isDone = isAnswered && answer.PullError == nil
	}
	if !isDone {
		w.carry(false)
		if e := w.client.repeat(ctx, NoLimit, func(ctx context.Context) *Error { return attempt(ctx, wait, nil) }); e != nil {
			if ctx.Err() != nil && unanswered != nil {
				w.client.leave(unanswered)
				w.giveBack(id, count)
			}
			return nil, e
		}
	}
	w.locked(func() {
		for _, t := range answer.Deliveries {
			t.ctx, t.interrupt = context.WithCancelCause(context.WithoutCancel(ctx))
			t.freezes = freezes
			w.leases[t] = struct{}{}
		}
	})
	if answer.Queue != nil {
		w.noResults.Store(answer.Queue.LastSeq)
	}
	if answer.Queue != nil && answer.Queue.KeepsResults {
		if e := w.keepResults(w.stopping); e != nil {
			for _, t := range answer.Deliveries {
				w.release(t)
			}
			return nil, e
		}
	}
	return answer.Deliveries, nil
}

func (w *worker) pullRequest(id string, count int, wait time.Duration, settle object, answer *pulled) request {
	body := object{
		"id": id, "max": count, "wait_ms": wait.Milliseconds(), "consumer": w.name, "body_base64": true,
		"lease_ms": time.Duration(w.lease.Load()).Milliseconds(),
	}
	if settle != nil {
		body["settle"] = settle
	}
	prefer := "body-once"
	if w.proxy == queueProxy && w.results == nil {
		prefer += fmt.Sprint(", results-after=", w.noResults.Load())
	}
	return request{
		method: "POST", path: w.path + "/pull", body: jsonOf(body), headers: map[string]string{"Prefer": prefer},
		wait: wait, silence: 3 * time.Second, into: answer,
	}
}

// giveBack repeats the pull that a stop has cut off, and releases its events, which would otherwise lose an attempt.
// The repeat also ends that pull at the leader.
func (w *worker) giveBack(id string, count int) {
	ctx, cancel := context.WithTimeout(w.settling, lastPullTimeout)
	defer cancel()
	tasks := map[string]*task{} // Several nodes may answer with the same tokens.
	w.client.canvass(ctx, func(ctx context.Context) bool {
		answer := &pulled{}
		if e := w.client.attempt(ctx, w.pullRequest(id, count, 0, nil, answer)); e != nil {
			return e.isFinal
		}
		w.locked(func() {
			for _, t := range answer.Deliveries {
				tasks[t.Token] = t
			}
		})
		return true
	})
	for _, t := range tasks {
		w.release(t)
	}
}

// release gives back an event that no handler has seen.
func (w *worker) release(t *task) {
	t.isEnding.Store(true)
	w.locked(func() { w.leases[t] = struct{}{} })
	spawn(&w.jobs, func() { w.settle(t, verdict{action: "release"}) })
}

func (w *worker) start(tasks []*task) {
	now := time.Now()
	w.locked(func() {
		w.carries = true
		w.busy += len(tasks)
		for _, t := range tasks {
			t.since = now
			t.results = w.results
			w.started[t] = struct{}{}
			if t.Suspect {
				w.suspects[t] = struct{}{}
			}
		}
	})
	w.handlers.Add(len(tasks))
	for _, t := range tasks {
		t := t
		spawn(&w.jobs, func() { w.process(t) })
	}
	if len(tasks) == 1 {
		return
	}
	// Quick jobs end together, so that one pull carries their acks and fills their places.
	linger := time.NewTimer(time.Millisecond)
	defer linger.Stop()
	for isBusy := true; isBusy; w.locked(func() { isBusy = w.busy > 0 }) {
		select {
		case <-w.changed:
		case <-linger.C:
			return
		}
	}
}

// fields describes a job for the log.
func (w *worker) fields(t *task, more ...any) []any {
	e := t.event()
	return append([]any{
		"channel", w.channel, "proxy", w.proxy, "event_type", e.Type, "event_id", e.ID, "attempt", t.Delivery, "seq", t.Seq,
	}, more...)
}
