// The Go program of the suite of faults. It runs the steps in its argument, and prints a line of JSON for each.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"aqueduct.invalid/aqueduct"
)

type line = map[string]any

type step struct {
	Do, Queue, ID, Kind, Hold string
	Concurrency               int
	UntilEmpty                bool `json:"until_empty"`
	Deadline                  float64
}

var (
	kinds = map[string]any{
		"object": line{"a": []any{1, 2.5}, "b": "é"}, "text": "grüß <dich>", "digits": "42", "empty": "",
		"number": 42, "long": int64(9007199254740993), "truth": true, "null": nil, "bytes": []byte{0, 255, 10},
	}
	queues = map[string]*aqueduct.Queue[any]{}
	input  = bufio.NewReader(os.Stdin)
	output = log.New(os.Stdout, "", 0) // Handlers may print at the same time.
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func say(fields line) { output.Printf("%s", must(json.Marshal(fields))) }

func describe(value any) string {
	if bytes, ok := value.([]byte); ok {
		return fmt.Sprintf("bytes:%x", bytes)
	}
	return "json:" + strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(string(must(json.Marshal(value))))
}

func (s step) handle(_ context.Context, job *aqueduct.Job[any]) error {
	say(line{"ran": job.ID, "value": describe(job.Data)})
	for _, err := os.Stat(s.Hold); err == nil; _, err = os.Stat(s.Hold) {
		time.Sleep(20 * time.Millisecond)
	}
	job.SetResult(job.Data)
	return nil
}

func (s step) run(client *aqueduct.Client) (line, error) {
	ctx := context.Background()
	cancel := func() {}
	switch {
	case s.Do == "await":
		_, err := input.ReadString('\n')
		return line{"awaited": true}, err
	case s.Do == "work":
		ctx, cancel = signal.NotifyContext(ctx, syscall.SIGTERM)
	case s.Deadline > 0:
		ctx, cancel = context.WithTimeout(ctx, time.Duration(s.Deadline*float64(time.Second)))
	case s.Do == "result":
		ctx, cancel = context.WithTimeout(ctx, 30*time.Second)
	}
	defer cancel()
	if queues[s.Queue] == nil {
		queue, err := aqueduct.NewQueue[any](ctx, client, s.Queue, &aqueduct.QueueOptions{KeepResults: time.Hour})
		if err != nil {
			return nil, err
		}
		queues[s.Queue] = queue
	}
	queue := queues[s.Queue]
	job := aqueduct.Accepted{ID: s.ID}
	switch s.Do {
	case "enqueue":
		job, err := queue.Enqueue(ctx, kinds[s.Kind], &aqueduct.PublishOptions{ID: s.ID})
		return line{"enqueued": job.ID}, err
	case "work":
		return line{"worked": true}, queue.Work(ctx, s.handle, &aqueduct.WorkOptions{Concurrency: s.Concurrency, UntilEmpty: s.UntilEmpty})
	case "result":
		var value any
		err := queue.Result(ctx, job, &value)
		return line{"value": describe(value)}, err
	case "status":
		status, err := queue.Status(ctx, job)
		return line{"phase": status.Phase}, err
	case "cancel":
		was, err := queue.Cancel(ctx, job)
		return line{"was": was}, err
	}
	return nil, fmt.Errorf("%q is no step", s.Do)
}

func main() {
	var steps []step
	if err := json.Unmarshal([]byte(os.Args[1]), &steps); err != nil {
		log.Fatal(err)
	}
	timeout := must(time.ParseDuration(os.Getenv("TIMEOUT") + "s"))
	client := must(aqueduct.NewClient(aqueduct.Config{URLs: []string{os.Getenv("URLS")}, Token: os.Getenv("TOKEN"), Timeout: timeout}))
	defer client.Close()
	for _, s := range steps {
		fields, err := s.run(client)
		if err != nil {
			fields = line{"error": err.Error()}
		}
		say(fields)
	}
}
