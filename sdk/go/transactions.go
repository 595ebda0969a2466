package aqueduct

// A job's acknowledgement, together with its follow-ups and its result.

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"slices"
)

// step is a finished job with its events.
type step struct {
	task      *task
	events    [][]byte
	hasResult bool // It is the last event.
}

// commit returns the verdict that is still to be sent for a job that has succeeded.
func (w *worker) commit(t *task, id string, out *output) verdict {
	var result []byte
	job := Accepted{Channel: w.channel, ID: id, Seq: t.Seq}
	unstorable := func(err error) []byte {
		w.client.log.Error("a job is done, but its result could not be stored", w.fields(t, "error", err)...)
		reason := asReason(fmt.Errorf("the result could not be stored: %w", err))
		event, _ := t.results.encode(t.ctx, failureType, job, t.key(), object{"reason": reason})
		return addressed(t.results.channel, event, nil)
	}
	if t.results != nil && len(out.events) == eventsMax {
		return w.backOff(t, errors.New("a job with a result can publish at most 999 events; split it"))
	} else if t.results != nil {
		event, err := t.results.encode(t.ctx, resultType, job, t.key(), out.result)
		if err == nil && out.bytes+len(event) > requestBytesMax {
			err = errors.New("a job's result and events can have at most 16 MiB")
		}
		if result = addressed(t.results.channel, event, nil); err != nil {
			result = unstorable(err)
		}
	}
	wasReplaced := false
	// In a shared transaction, its versions would not be compared with the events of the other jobs.
	isAlone := slices.ContainsFunc(out.followUps, func(f FollowUp) bool { return f.Expect != nil })
	wasRestored := false
	for {
		s := &step{t, slices.Clip(out.events), result != nil}
		if s.hasResult {
			s.events = append(s.events, result)
		}
		var e *Error
		if isAlone {
			e = w.transact(w.settling, []*step{s})
		} else {
			_, e = w.steps.do(w.settling, "", s, max(len(s.events), 1), out.bytes+len(result))
		}
		switch {
		case e == nil:
		case slices.Contains([]string{"already_settled", "fenced", "lease_ended", "unknown_proxy"}, e.Code):
			w.client.log.Warn("a job is no longer this worker's", w.fields(t, "reason", e.Message)...)
		case !e.isFinal && !e.has(429) || e.isUnknown || e.Status == 0:
			w.client.log.Error("a job could not be settled, and may run again", w.fields(t, "error", e)...)
		case s.isResultRefused(e) && e.Code == "unknown_channel" && t.results.restore != nil:
			removed := fmt.Sprintf("the channel of results '%s' was removed", t.results.channel)
			if wasRestored {
				hint := "create it again with keep_last, or run the worker without KeepResults"
				w.fail(&Error{Code: e.Code, Status: e.Status, Message: removed, Hint: hint})
				return verdict{action: "release"}
			}
			wasRestored = true
			w.client.warn(removed, "hint", "creating it again, because of KeepResults")
			if e := t.results.restore(w.settling); e != nil {
				w.client.warn(t.results.channel+" cannot be created", "error", e)
			}
			continue
		case s.isResultRefused(e) && (e.has(400, 413) || e.Code == "unknown_channel"): // No further run could store it.
			if e.has(400, 413) && !wasReplaced {
				wasReplaced = true
				result = unstorable(e)
			} else {
				w.client.warn("jobs end without a result in "+t.results.channel, "cause", e)
				result = nil
			}
			continue
		case e.has(429):
			w.client.warn("finished jobs wait for room", "error", e)
			isAlone = true // Then it delays no others.
			if sleep(w.stopping, tick) {
				continue
			}
			w.client.log.Warn("a job is given back, because the worker stops and its events have no room", w.fields(t)...)
			return verdict{action: "release"}
		case e.Is(ErrVersionConflict): // A lost race is no error of the program, and needs no time to recover from.
			reason := asReason(errors.New("version conflict: " + e.Message))
			w.client.log.Debug("a job has published nothing", w.fields(t, "reason", reason)...)
			return verdict{action: "nack", DelayMs: conflictPause(t.Delivery, rand.Float64()).Milliseconds(), Reason: reason}
		case e.Code == "id_conflict": // Retries would run the job until the id is forgotten, and then publish a second event.
			return w.decide(t, GiveUp(e), nil)
		default:
			return w.backOff(t, e)
		}
		return verdict{}
	}
}

// isResultRefused blames the largest event if a request is too large as a whole.
func (s *step) isResultRefused(e *Error) bool {
	last := len(s.events) - 1
	if e.at != nil {
		return s.hasResult && e.at.Publish != nil && *e.at.Publish == last
	}
	isLarger := func(event []byte) bool { return len(event) > len(s.events[last]) }
	return s.hasResult && e.Status == 413 && !slices.ContainsFunc(s.events, isLarger)
}

// sendSteps halves a refused transaction until each step has its own outcome.
// New ids are safe, because only one transaction can acknowledge an event.
func (w *worker) sendSteps(ctx context.Context, _ string, parts []*part[*step, struct{}]) {
	steps := make([]*step, len(parts))
	seqs := map[uint64]bool{}
	for i, p := range parts {
		steps[i] = p.in
		seqs[p.in.task.Seq] = true
	}
	// Two deliveries of one event must not succeed together.
	if len(seqs) == len(parts) {
		if e := w.transact(ctx, steps); e == nil || len(parts) == 1 {
			for _, p := range parts {
				p.finish(struct{}{}, e)
			}
			return
		}
	}
	w.sendSteps(ctx, "", parts[:len(parts)/2])
	w.sendSteps(ctx, "", parts[len(parts)/2:])
}

// transact repeats one transaction until the cluster answers.
func (w *worker) transact(ctx context.Context, steps []*step) *Error {
	var acks []object
	var events [][]byte
	var owners []*task
	for _, s := range steps {
		acks = append(acks, object{"channel": w.channel, "proxy": w.proxy, "token": s.task.Token})
		events = append(events, s.events...)
		for range s.events {
			owners = append(owners, s.task)
		}
	}
	body := fmt.Appendf(nil, `{"id":%q,"ack":%s,"publish":%s}`, newID(), jsonOf(acks), jsonList(events))
	answer := &published{count: len(events)}
	var refusal *Error
	e := w.client.repeat(ctx, NoLimit, func(ctx context.Context) *Error {
		e := w.client.attempt(ctx, request{method: "POST", path: "/v1/transactions", body: body, into: answer})
		if e != nil && (e.has(429) || e.isFinal && e.Status != 0) {
			refusal = e
			return nil
		}
		return e
	})
	if e = or(e, refusal); e != nil {
		return e
	}
	for i, result := range answer.Accepted {
		if result.Duplicate {
			w.client.log.Warn("a job's follow-up is left out as a duplicate", w.fields(owners[i], "duplicate_of", result.Seq)...)
		}
	}
	return nil
}
