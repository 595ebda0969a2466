// Package released uses every exported name of the Go package of release f96c17d2 (0.5.0). It must keep compiling.
package released

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	aq "aqueduct.invalid/aqueduct"
)

type (
	ctx      = context.Context
	accepted = aq.Accepted
	client   = *aq.Client
	queue    = *aq.Queue[int]
	delivery = *aq.Delivery
)

var (
	_ func(aq.Config) (client, error)                                           = aq.NewClient
	_ func(client)                                                              = client.Close
	_ func(client, ctx, string, any, *aq.PublishOptions) (accepted, error)      = client.Publish
	_ func(client, ctx, string, []aq.Message[any]) ([]accepted, error)          = client.PublishBatch
	_ func(client, ctx, string, *aq.ChannelOptions) error                       = client.EnsureChannel
	_ func(client, ctx, string, string, *aq.ProxyOptions) error                 = client.EnsureProxy
	_ func(client, ctx, string, string) (aq.Backlog, error)                     = client.Backlog
	_ func(client, ctx, string, func(*aq.Event) error, *aq.StreamOptions) error = client.Stream
	_ func(ctx, client, string, string, aq.Handler[int], *aq.WorkOptions) error = aq.Work[int]

	_ func(ctx, client, string, *aq.QueueOptions) (queue, error)  = aq.NewQueue[int]
	_ func(queue) string                                          = queue.Name
	_ func(queue, ctx, int, *aq.PublishOptions) (accepted, error) = queue.Enqueue
	_ func(queue, ctx, []aq.Message[int]) ([]accepted, error)     = queue.EnqueueBatch
	_ func(queue, ctx, aq.Handler[int], *aq.WorkOptions) error    = queue.Work
	_ func(queue, ctx, accepted, any) error                       = queue.Result
	_ func(queue, ctx, accepted, any) (bool, error)               = queue.Progress
	_ func(queue, ctx, accepted) (aq.JobState, error)             = queue.Cancel
	_ func(queue, ctx) (aq.Backlog, error)                        = queue.Backlog

	_ func(*aq.Event, any) error                                 = (*aq.Event).Decode
	_ func(delivery, ctx, string, any, *aq.PublishOptions) error = delivery.Publish
	_ func(delivery) []aq.FollowUp                               = delivery.Published
	_ func(delivery, any)                                        = delivery.SetResult
	_ func(delivery) any                                         = delivery.Result
	_ func(delivery, any)                                        = delivery.Progress
	_ func(*aq.Error, error) bool                                = (*aq.Error).Is
	_ func(*aq.Error) error                                      = (*aq.Error).Unwrap

	_ aq.Handler[any] = aq.ByType([]aq.Route{aq.On("a", func(ctx, *aq.Job[int]) error { return nil })}...)
	_                 = []aq.JobState{aq.JobWaiting, aq.JobRunning, aq.JobEnded}
)

func values(s string, n int, seq uint64, b bool, d time.Duration, t time.Time, err error) []any {
	qos := aq.QoS{s: d}
	event := aq.Event{
		Seq: seq, ID: s, Source: s, Type: s, Subject: s, Key: s, ContentType: s, AcceptedAt: t,
		Attributes: map[string]any{}, Body: []byte{},
	}
	options := &aq.PublishOptions{
		ID: s, Source: s, Type: s, Subject: s, Key: s, Priority: n, Delay: d, At: t, ExpiresIn: d, ContentType: s,
		Attributes: map[string]any{},
	}
	return []any{
		aq.Config{
			URLs: []string{}, Token: s, CAFile: s, TLS: &tls.Config{}, Timeout: d, Logger: slog.Default(),
			Propagate: func(ctx) map[string]string { return nil },
		},
		aq.ChannelOptions{QoS: qos, Update: b},
		aq.ProxyOptions{QoS: qos, Start: s, Types: []string{}, Filter: s, Update: b},
		aq.QueueOptions{KeepResults: d, QoS: qos, ChannelQoS: qos, Update: b},
		aq.StreamOptions{Start: s, Until: s, Types: []string{}, Filter: s, OnGap: func(*aq.Gap) error { return nil }},
		aq.WorkOptions{
			Concurrency: n, JobTimeout: aq.NoLimit, StopTimeout: d, NoInterrupt: b, UntilEmpty: b,
			Middleware: []aq.Middleware{func(c ctx, _ delivery, next func(ctx) error) error { return next(c) }},
		},
		aq.Accepted{Channel: s, ID: s, Seq: seq, Duplicate: b},
		aq.Backlog{Ready: n, Leased: n, Delayed: n},
		aq.FollowUp{Channel: s, Message: aq.Message[any]{Data: n, Options: options}},
		aq.Job[int]{Data: n, Delivery: aq.Delivery{Event: event, Channel: s, Proxy: s, Attempt: n, MaybeRedelivered: b}},
		[]error{
			aq.ErrOutcomeUnknown, aq.ErrNotFound, aq.ErrNotAllowed, aq.ErrFull, aq.ErrClosed,
			aq.ErrJobCancelled, aq.ErrLeaseLost, aq.ErrJobTimeout, aq.ErrStopped,
			aq.Retry(d), aq.Snooze(d), aq.GiveUp(err),
			&aq.Error{Code: s, Message: s, Hint: s, Status: n, IDs: []string{}, Batch: []error{}},
			&aq.JobFailedError{ID: s, Reason: s},
			&aq.Gap{First: seq, Last: seq, ChannelRemade: b},
		},
	}
}
