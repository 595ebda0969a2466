package aqueduct

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

type seconds float64

func (s *seconds) or(absent time.Duration) time.Duration {
	if s == nil {
		return absent
	}
	return time.Duration(float64(*s) * float64(time.Second))
}

// sharedCase has the fields of all lists.
type sharedCase struct {
	Name, Step, Decision, Ending, Interruption, Verdict, Type, Of string
	ID, Result, Progress                                          string
	Running                                                       []struct {
		Age       *seconds
		IsSuspect bool `json:"is_suspect"`
	}
	Suspect *struct {
		GivenBack *seconds `json:"given_back"`
	}
	MayPull                                         bool `json:"may_pull"`
	Interrupt, Retryable, Counts, Repeats, Leaves   bool
	Lease, Interval, Age, Stopping, Snooze, Timeout *seconds
	JobTimeout                                      *seconds `json:"job_timeout"`
	StopTimeout                                     *seconds `json:"stop_timeout"`
	Code                                            *string
	Delivery                                        int
	Chance                                          float64
	Pause                                           *seconds
	Job                                             Accepted
}

var interruptions = map[string]error{
	"cancelled": ErrJobCancelled, "lease_lost": ErrLeaseLost, "timeout": ErrJobTimeout, "stop": ErrStopped,
}

var sharedRules = map[string]func(*testing.T, sharedCase){
	"turns": func(t *testing.T, c sharedCase) {
		var jobs []running
		for _, job := range c.Running {
			jobs = append(jobs, running{job.Age.or(0), job.IsSuspect})
		}
		var givenBack time.Duration
		if c.Suspect != nil {
			givenBack = c.Suspect.GivenBack.or(0)
		}
		step, mayPull := turn(jobs, c.Suspect != nil, givenBack)
		equal(t, []any{step, mayPull}, []any{c.Step, c.MayPull})
	},
	"renewal_intervals": func(t *testing.T, c sharedCase) {
		equal(t, renewalInterval(c.Lease.or(0), c.Interrupt), c.Interval.or(0))
	},
	"renewals": func(t *testing.T, c sharedCase) {
		var refusal *problem
		if c.Code != nil {
			refusal = &problem{Code: *c.Code, Retryable: c.Retryable}
		}
		repeat, interruption := afterRenewal(refusal)
		equal(t, repeat, c.Decision == "repeat")
		is(t, interruption, interruptions[c.Decision])
	},
	"limits": func(t *testing.T, c sharedCase) {
		limit := limitReached(c.Age.or(0), c.JobTimeout.or(NoLimit), c.Stopping.or(-1), c.StopTimeout.or(NoLimit))
		is(t, limit, interruptions[c.Interruption])
	},
	"endings": func(t *testing.T, c sharedCase) {
		equal(t, verdictFor(c.Ending, interruptions[c.Interruption]), c.Verdict)
	},
	"settlements": func(t *testing.T, c sharedCase) {
		equal(t, repeatsSettlement(c.Stopping.or(-1), c.Timeout.or(0)), c.Repeats)
	},
	"departures":    func(t *testing.T, c sharedCase) { equal(t, leavesNode(c.Ending), c.Leaves) },
	"unknown_types": func(t *testing.T, c sharedCase) { equal(t, unknownTypeSnooze(c.Delivery), c.Snooze.or(0)) },
	"conflicts":     func(t *testing.T, c sharedCase) { equal(t, conflictPause(c.Delivery, c.Chance), c.Pause.or(0)) },
	"results":       func(t *testing.T, c sharedCase) { equal(t, countsAsResult(c.Type, c.Of, c.Job), c.Counts) },
	"subjects": func(t *testing.T, c sharedCase) {
		equal(t, resultSubject(c.ID), c.Result)
		equal(t, progressSubject(c.ID), c.Progress)
	},
}

func TestTheRulesFollowTheSharedCases(t *testing.T) {
	var lists map[string]json.RawMessage
	check(json.Unmarshal(must(os.ReadFile("../cases/workers.json")), &lists))
	var queue object
	check(json.Unmarshal(lists["queue"], &queue))
	equal(t, string(jsonOf(queue)), string(jsonOf(object{
		"proxy": queueProxy, "qos": queueQoS(), "job_timeout": defaultJobTimeout.Seconds(),
		"stop_timeout": queueStopTimeout.Seconds(), "interruption_grace": interruptionGrace.Seconds(),
		"last_pull_timeout": lastPullTimeout.Seconds(),
	})))
	delete(lists, "queue")
	delete(lists, "about")
	equal(t, len(lists), len(sharedRules))
	for list, rule := range sharedRules {
		var cases []sharedCase
		check(json.Unmarshal(lists[list], &cases))
		for _, c := range cases {
			t.Run(list+"/"+c.Name, func(t *testing.T) { rule(t, c) })
		}
	}
}
