package aqueduct

// Most tests need the cluster of tests/cluster/client_packages.rs, which also explains the orders for faults.

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"reflect"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"
)

const soon = time.Minute

var background = context.Background()

func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv("NODE_URLS") == "" && flag.Lookup("test.run").Value.String() == "" {
		fmt.Println("skipped the examples and the tests that need a cluster; run cargo test --test cluster the_go_module")
		check(flag.Set("test.run", "^Test"))
	}
	before := runtime.NumGoroutine()
	code := m.Run()
	if code == 0 && !becomes(func() bool { return runtime.NumGoroutine() <= before }) {
		fmt.Println("goroutines are left:")
		check(pprof.Lookup("goroutine").WriteTo(os.Stdout, 1))
		code = 1
	}
	os.Exit(code)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func becomes(condition func() bool) bool {
	for end := time.Now().Add(soon); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	if !becomes(condition) {
		t.Fatalf("waited in vain until %s", what)
	}
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v, want %#v", got, want)
	}
}

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got the error %v, want %v", err, want)
	}
}

func says(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
}

func receive[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(soon):
		t.Fatal("nothing came")
	}
	return value
}

func order(fault string) string {
	conn := must(net.Dial("tcp", "127.0.0.1:"+os.Getenv("CONTROL_PORT")))
	defer conn.Close()
	must(fmt.Fprintln(conn, fault))
	return strings.TrimSpace(string(must(io.ReadAll(conn))))
}

type logged struct {
	sync.Mutex
	text bytes.Buffer
}

func (l *logged) Write(p []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.text.Write(p)
}

func (l *logged) String() string {
	l.Lock()
	defer l.Unlock()
	return l.text.String()
}

// rig is a test's client, with a name for its channel.
type rig struct {
	*Client
	t      *testing.T
	ctx    context.Context
	name   string
	logged *logged
}

func clusterConfig() Config {
	return Config{URLs: []string{order("urls")}, Token: os.Getenv("TOKEN"), CAFile: os.Getenv("CA_FILE")}
}

func connect(t *testing.T, changes ...func(*Config)) rig {
	if os.Getenv("NODE_URLS") == "" {
		t.Skip("it needs a cluster")
	}
	config := clusterConfig()
	for _, change := range changes {
		change(&config)
	}
	return rigOf(t, config)
}

func rigOf(t *testing.T, config Config) rig {
	log := &logged{}
	config.Logger = slog.New(slog.NewTextHandler(log, nil))
	client := must(NewClient(config))
	ctx, cancel := context.WithTimeout(background, 2*soon)
	t.Cleanup(func() {
		cancel()
		client.Close()
		if t.Failed() {
			t.Log(log)
		}
	})
	return rig{client, t, ctx, "go-" + newID()[:8], log}
}

func queueOf[T any](r rig, qos QoS) *Queue[T] {
	return must(NewQueue[T](r.ctx, r.Client, r.name, &QueueOptions{KeepResults: time.Hour, QoS: qos}))
}

// work starts a worker, and returns what stops it and waits for it.
func work[T any](r rig, q *Queue[T], options *WorkOptions, handler Handler[T]) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	done := make(chan error, 1)
	go func() { done <- q.Work(ctx, handler, options) }()
	stop = sync.OnceFunc(func() {
		cancel()
		is(r.t, receive(r.t, done), nil)
	})
	r.t.Cleanup(stop)
	return stop
}

func (r rig) history(channel string) (events []*Event) {
	check(r.Stream(r.ctx, channel, func(e *Event) error {
		events = append(events, e)
		return nil
	}, &StreamOptions{Start: "all", Until: "now"}))
	return events
}

func (r rig) remove(path string) {
	check(r.call(r.ctx, request{method: "DELETE", path: path, into: &report{}}).orNil())
}
