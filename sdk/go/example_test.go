package aqueduct

import (
	"context"
	"fmt"
	"time"
)

func ExampleQueue() {
	type Mail struct{ To string }
	ctx := context.Background()
	client := must(NewClient(clusterConfig()))
	defer client.Close()

	queue := must(NewQueue[Mail](ctx, client, "mails", &QueueOptions{KeepResults: time.Hour}))
	job := must(queue.Enqueue(ctx, Mail{To: "ada"}, nil))
	check(queue.Work(ctx, func(ctx context.Context, job *Job[Mail]) error {
		job.SetResult("sent to " + job.Data.To)
		return nil
	}, &WorkOptions{UntilEmpty: true}))

	var result string
	check(queue.Result(ctx, job, &result))
	fmt.Println(result)
	// Output: sent to ada
}

func ExampleClient_Stream() {
	ctx := context.Background()
	client := must(NewClient(clusterConfig()))
	defer client.Close()
	check(client.EnsureChannel(ctx, "payments", &ChannelOptions{QoS: QoS{"retention": "7d"}}))
	must(client.PublishBatch(ctx, "payments", []Message[any]{{Data: 30}, {Data: 12}}))

	total := 0
	check(client.Stream(ctx, "payments", func(event *Event) error {
		var amount int
		err := event.Decode(&amount)
		total += amount
		return err
	}, &StreamOptions{Start: "all", Until: "now"}))
	fmt.Println(total)
	// Output: 42
}

// A trace goes from the publisher's context to the handler's, and on to its follow-up.
func ExampleMiddleware() {
	type traceKey struct{}
	config := clusterConfig()
	config.Propagate = func(ctx context.Context) map[string]string {
		if parent, ok := ctx.Value(traceKey{}).(string); ok {
			return map[string]string{"traceparent": parent}
		}
		return nil
	}
	trace := func(ctx context.Context, delivery *Delivery, next func(context.Context) error) error {
		return next(context.WithValue(ctx, traceKey{}, delivery.Attributes["traceparent"]))
	}
	client := must(NewClient(config))
	defer client.Close()

	ctx := context.Background()
	queue := must(NewQueue[string](ctx, client, "traced", nil))
	traced := context.WithValue(ctx, traceKey{}, "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	must(queue.Enqueue(traced, "first", nil))
	check(queue.Work(ctx, func(ctx context.Context, job *Job[string]) error {
		fmt.Println(job.Data, ctx.Value(traceKey{}))
		if job.Data == "first" {
			return job.Publish(ctx, queue.Name(), "second", nil)
		}
		return nil
	}, &WorkOptions{UntilEmpty: true, Middleware: []Middleware{trace}}))
	// Output:
	// first 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
	// second 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
}

// The test of a handler needs no cluster.
func ExampleJob() {
	handler := func(ctx context.Context, job *Job[int]) error {
		job.Progress(0.5)
		job.SetResult(2 * job.Data)
		return job.Publish(ctx, "invoices", job.Data, nil)
	}
	job := &Job[int]{Data: 21}
	fmt.Println(handler(context.Background(), job), job.Result(), job.Published()[0].Channel)
	// Output: <nil> 42 invoices
}
