package aqueduct

// A worker's leases: they are renewed until they are settled.

import (
	"context"
	"fmt"
	"time"
)

// freezeMin is the shortest time without a look at the clocks that is a freeze, however short the leases are.
const freezeMin = 2 * time.Second

// verdict is what becomes of an event. Without an action, nothing is sent.
type verdict struct {
	action     string
	DelayMs    int64  `json:"delay_ms,omitempty"`
	Reason     string `json:"reason,omitempty"`
	BackOff    bool   `json:"back_off,omitempty"`
	StackTrace string `json:"stack_trace,omitempty"`
}

type settled struct {
	warned
	Results []itemResult
	count   int
}

func (s *settled) isOfNode() bool { return len(s.Results) == s.count }

func (w *worker) forget(t *task) {
	w.locked(func() {
		delete(w.leases, t)
		delete(w.started, t)
		delete(w.suspects, t)
	})
	notify(w.changed)
}

// settle outlasts an outage, after which an unsettled job would run again. It returns whether the job is settled.
func (w *worker) settle(t *task, v verdict) bool {
	defer w.forget(t)
	if v.action == "" {
		return false
	}
	if v.action == "release" {
		<-w.pullsClosed
	}
	t.isEnding.Store(true)
	e := w.sendVerdict(t, v)
	if e != nil {
		w.client.log.Error("a job could not be settled, and may run again", w.fields(t, "error", e)...)
	}
	return e == nil
}

func (w *worker) sendVerdict(t *task, v verdict) *Error {
	// The key is the request up to its tokens, so equal verdicts share one.
	key := jsonOf(v)
	if key = key[:len(key)-1]; len(key) > 1 {
		key = append(key, ',')
	}
	key = fmt.Appendf(key, "%q:", v.action)
	return w.client.repeat(w.settling, NoLimit, func(ctx context.Context) *Error {
		_, e := w.settlements.do(ctx, string(key), t.Token, 1, len(t.Token))
		return e
	})
}

func (w *worker) settleRequest(body []byte, answer *settled) request {
	// A load balancer may pick a node that hangs several times before the lease ends.
	silence := min(max(w.renewalInterval()/2, 500*time.Millisecond), silenceMax)
	return request{method: "POST", path: w.path + "/settle", body: body, silence: silence, into: answer}
}

func (w *worker) sendSettlement(ctx context.Context, key string, parts []*part[string, struct{}]) {
	tokens := make([]string, len(parts))
	for i, p := range parts {
		tokens[i] = p.in
	}
	answer := &settled{count: len(parts)}
	e := w.client.attempt(ctx, w.settleRequest(fmt.Appendf(nil, "%s%s}", key, jsonOf(tokens)), answer))
	for i, p := range parts {
		if e == nil && answer.Results[i].Error != nil && answer.Results[i].Error.Code != "already_settled" {
			p.finish(struct{}{}, answer.Results[i].Error.ofItem())
		} else {
			p.finish(struct{}{}, e)
		}
	}
}

func (w *worker) renewalInterval() time.Duration {
	return max(renewalInterval(time.Duration(w.lease.Load()), !w.options.NoInterrupt), time.Millisecond)
}

// countFreezes says how often the process has stood still for so long that a lease may have ended.
// The renewals call it too, so only a freeze leaves a long time between two calls. The caller holds the mutex.
func (w *worker) countFreezes() int {
	now := time.Now()
	// Round leaves only the wall clock, which alone goes on while a machine is suspended.
	still := max(now.Sub(w.awakeAt), now.Round(0).Sub(w.awakeAt))
	// A lease also ends early, when its job is cancelled or retried.
	limit := min(time.Duration(w.lease.Load())/2, w.renewalInterval()+freezeMin)
	if still > max(limit, freezeMin) {
		w.freezes++
	}
	w.awakeAt = now
	return w.freezes
}

// confirmLease interrupts a job that must not start. After a freeze, it waits for a renewal.
func (w *worker) confirmLease(t *task) {
	for t.ctx.Err() == nil {
		var loss error
		var isConfirmed bool
		w.locked(func() { loss, isConfirmed = t.loss, t.freezes == w.countFreezes() })
		switch {
		case loss != nil:
			t.interrupt(loss)
		case isConfirmed:
			return
		case w.stopping.Err() != nil:
			t.interrupt(ErrStopped)
		default:
			notify(w.renewalDue)
			sleep(w.stopping, 100*time.Millisecond)
		}
	}
}

// renewLeases does not wait for a silent node, because a new leader waits only five seconds for a renewal.
func (w *worker) renewLeases() {
	interval := w.renewalInterval()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-w.settling.Done():
			return
		case <-ticker.C:
			w.client.canvass(w.settling, w.renew)
		case <-w.renewalDue:
			// Renewals never get rarer, because leases of the former length may be held.
			interval = min(interval, w.renewalInterval())
			ticker.Reset(interval)
			w.client.canvass(w.settling, w.renew)
		}
	}
}

// renew returns whether each lease is now renewed, or known to be lost.
func (w *worker) renew(ctx context.Context) bool {
	var tasks []*task
	var freezes int
	w.locked(func() {
		freezes = w.countFreezes()
		for t := range w.leases {
			tasks = append(tasks, t)
		}
	})
	isComplete := true
	for len(tasks) > 0 {
		some := tasks[:min(len(tasks), 10_000)]
		tasks = tasks[len(some):]
		tokens := make([]string, len(some))
		for i, t := range some {
			tokens[i] = t.Token
		}
		body := object{"touch": tokens, "lease_ms": time.Duration(w.lease.Load()).Milliseconds(), "consumer": w.name}
		answer := &settled{count: len(some)}
		e := w.client.attempt(ctx, w.settleRequest(jsonOf(body), answer))
		if e != nil && !e.isFinal {
			if ctx.Err() == nil {
				w.client.warn("leases could not be renewed; trying again", "error", e)
			}
			return false
		}
		for i, t := range some {
			var refusal *problem
			if e != nil {
				refusal = &problem{Code: e.Code, Message: e.Message}
			} else {
				refusal = answer.Results[i].Error
			}
			if refusal == nil {
				w.locked(func() { t.freezes = freezes })
			}
			repeat, interruption := afterRenewal(refusal)
			isComplete = isComplete && !repeat
			if interruption != nil && !t.isEnding.Load() {
				w.lose(t, interruption, refusal.Message)
			}
		}
	}
	return isComplete
}

func (w *worker) lose(t *task, interruption error, message string) {
	var wasHeld bool
	w.locked(func() {
		_, wasHeld = w.leases[t]
		t.loss = interruption
		delete(w.leases, t)
	})
	if !wasHeld {
		return
	}
	if !w.options.NoInterrupt {
		t.interrupt(interruption)
	}
	w.client.log.Warn("a job is no longer this worker's", w.fields(t, "cause", interruption, "reason", message)...)
}
