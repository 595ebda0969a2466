package aqueduct

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// mock serves a node until the test ends, and returns its URL.
func mock(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestBadInputIsRefused(t *testing.T) {
	for text, config := range map[string]Config{
		"URLs is empty":     {},
		"must be like http": {URLs: []string{"tcp://127.0.0.1:7403"}},
		"CAFile":            {CAFile: "go.mod"},
		"Token":             {Token: "a\nb"},
	} {
		_, err := NewClient(config)
		says(t, err, text)
	}
	var job Job[int]
	says(t, job.Publish(background, "c", "\xff", nil), "not UTF-8")
	says(t, job.Publish(background, "c", json.RawMessage(`1,"id":2`), nil), "not valid JSON")
	says(t, job.Publish(background, "c", func() {}, nil), "cannot be encoded")
	for text, options := range map[string]*PublishOptions{
		"either At or Delay": {At: time.Now(), Delay: 1},
		"expires before":     {Delay: time.Hour, ExpiresIn: time.Minute},
		"cannot be in":       {Attributes: object{"id": "1"}},
		"not UTF-8":          {ID: "\xff"},
	} {
		says(t, job.Publish(background, "c", 1, options), text)
	}
	equal(t, len(job.Published()), 0)
}

func TestATokenCrossesANetworkInClearOnlyAfterHTTP(t *testing.T) {
	for address, want := range map[string]string{
		"node1:7403": "https://node1:7403", "http://node1:7403": "http://node1:7403",
		"127.0.0.1:7403": "http://127.0.0.1:7403", "[::1]:7403": "http://[::1]:7403", "localhost:7403": "http://localhost:7403",
	} {
		equal(t, must(NewClient(Config{URLs: []string{address}, Token: "secret"})).nodes[0].url, want)
	}
	equal(t, must(NewClient(Config{URLs: []string{"node1:7403"}})).nodes[0].url, "http://node1:7403")
}

func TestAnUnreachableAddressWithoutAPortIsToldTheDefault(t *testing.T) {
	for address, hint := range map[string]string{"http://node1": noPort, "http://node1:7000": ""} {
		client := must(NewClient(Config{URLs: []string{address}}))
		client.nodes[0].transport.Proxy = nil
		client.nodes[0].transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("refused")
		}
		_, err := client.openWith(background, client.nodes[0], request{method: "GET"}, "")
		equal(t, err.Hint, hint)
	}
}

func TestAStreamThatNeverBeganSaysWhy(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	r := rigOf(t, Config{URLs: []string{mock(t, func(w http.ResponseWriter, _ *http.Request) {
		cancel()
	})}})
	err := r.Stream(ctx, "c", nil, nil)
	is(t, err, context.Canceled)
	says(t, err, r.nodes[0].url)
}

func TestALostAnswerIsRepeatedUnderItsIDAndThenUnknown(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 100)
	r := rigOf(t, Config{Timeout: 3 * time.Second, URLs: []string{mock(t, func(w http.ResponseWriter, r *http.Request) {
		bodies <- string(must(io.ReadAll(r.Body)))
		panic(http.ErrAbortHandler)
	})}})
	_, err := r.Publish(r.ctx, "c", 1, nil)
	is(t, err, ErrOutcomeUnknown)
	first := receive(t, bodies)
	equal(t, receive(t, bodies), first)
	equal(t, strings.Contains(first, err.(*Error).IDs[0]), true)
}

func TestAnAcceptedPartOfABatchIsReportedAfterALostAnswer(t *testing.T) {
	t.Parallel()
	var hasAnswered atomic.Bool
	r := rigOf(t, Config{Timeout: 20 * time.Second, URLs: []string{mock(t, func(w http.ResponseWriter, r *http.Request) {
		if hasAnswered.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(504)
		fmt.Fprint(w, `{"error":{"code":"partly_accepted","message":"m"},"results":[{"seq":1},{"error":{"code":"channel_full"}}]}`)
	})}})
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	go func() {
		becomes(func() bool { return strings.Contains(r.logged.String(), "EOF") })
		cancel()
	}()
	accepted, err := r.PublishBatch(ctx, "c", []Message[any]{{Data: 1}, {Data: 2}})
	equal(t, []any{accepted[0].Seq, err.(*Error).Batch[0]}, []any{uint64(1), nil})
	is(t, err.(*Error).Batch[1], ErrOutcomeUnknown)
}

func TestAPullIsRepeatedUnderItsIDAndASuspectRunsAlone(t *testing.T) {
	t.Parallel()
	ids := make(chan string, 3)
	var mu sync.Mutex
	var pulls int
	var story []string
	note := func(what string) {
		mu.Lock()
		defer mu.Unlock()
		story = append(story, what)
	}
	hasSuspect := make(chan bool)
	r := rigOf(t, Config{URLs: []string{mock(t, func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			ID     string
			Ack    []string
			Settle struct{ Ack []string }
		}
		_ = json.NewDecoder(r.Body).Decode(&body)
		var results []object
		for _, token := range append(body.Ack, body.Settle.Ack...) {
			note("ack " + token)
			results = append(results, object{})
		}
		answer := object{"answered_by": 1, "ack_wait_ms": 600_000, "deliveries": []object{}, "results": results}
		mu.Lock()
		defer mu.Unlock()
		if body.ID != "" && pulls < 3 {
			ids <- body.ID
			if pulls++; pulls == 1 {
				panic(http.ErrAbortHandler)
			}
			answer["deliveries"] = []object{{"token": fmt.Sprint(pulls), "seq": pulls, "suspect": pulls == 3, "event": object{}}}
			if pulls == 3 {
				close(hasSuspect)
			}
		}
		must(w.Write(jsonOf(answer)))
	})}})
	ctx, stop := context.WithCancel(r.ctx)
	defer stop()
	check(Work(ctx, r.Client, "c", "p", func(_ context.Context, job *Job[any]) error {
		<-hasSuspect
		note(fmt.Sprint("run ", job.Seq))
		if job.Seq == 3 {
			stop()
		}
		return nil
	}, &WorkOptions{Concurrency: 4, NoInterrupt: true}))
	equal(t, <-ids, <-ids)
	equal(t, story, []string{"run 2", "ack 2", "run 3", "ack 3"})
}

func TestADeadlineOnAPublishLeavesANodeThatHangs(t *testing.T) {
	t.Parallel()
	arrived := make(chan bool)
	abandoned := make(chan bool, 1)
	hung := mock(t, func(_ http.ResponseWriter, r *http.Request) {
		must(io.ReadAll(r.Body))
		close(arrived)
		<-r.Context().Done()
		abandoned <- true
	})
	healthy := mock(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"accepted":[{"seq":7}]}`) })
	r := rigOf(t, Config{URLs: []string{hung, healthy}})
	ctx, cancel := context.WithCancel(r.ctx)
	go func() {
		<-arrived
		cancel()
	}()
	_, err := r.Publish(ctx, "c", 1, nil)
	is(t, err, ErrOutcomeUnknown)
	equal(t, r.current.Load().url, healthy)
	equal(t, must(r.Publish(r.ctx, "c", 2, nil)).Seq, uint64(7))
	receive(t, abandoned)
}

type address string

func decoded[T any](text string) (value T, err error) {
	err = (&Event{Body: []byte(text), format: "text"}).Decode(&value)
	return value, err
}

func TestTextFitsEveryTypeThatTakesAJSONString(t *testing.T) {
	for _, text := range []string{"ada@example.com", "", "42", "null", `"<é>"`} {
		equal(t, must(decoded[address](text)), address(text))
		equal(t, *must(decoded[*string](text)), text)
	}
	equal(t, must(decoded[time.Time]("2027-01-31T12:00:00Z")), time.Date(2027, 1, 31, 12, 0, 0, 0, time.UTC))
	equal(t, must(decoded[netip.Addr]("127.0.0.1")), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	equal(t, must(decoded[int]("42")), 42)
	equal(t, must(decoded[map[string]int](`{"a": 1}`)), map[string]int{"a": 1})
	_, err := decoded[time.Time]("soon")
	says(t, err, "parsing time")
}

func TestRefusalsMatchTheirErrors(t *testing.T) {
	t.Parallel()
	r := connect(t)
	_, err := r.Publish(r.ctx, r.name, 1, nil)
	is(t, err, ErrNotFound)
	equal(t, errors.Is(err, ErrOutcomeUnknown), false)
	_, err = connect(t, func(c *Config) { c.Token = "wrong" }).Backlog(r.ctx, "c", "p")
	is(t, err, ErrNotAllowed)
	_, err = connect(t, func(c *Config) { c.CAFile = "" }).Backlog(r.ctx, "c", "p")
	says(t, err, "CAFile")
	check(r.EnsureChannel(r.ctx, r.name, nil))
	check(r.EnsureProxy(r.ctx, r.name, "p", &ProxyOptions{QoS: QoS{"exclusive_consumer": true}}))
	is(t, Work(r.ctx, r.Client, r.name, "p", ByType(), nil), errors.ErrUnsupported)
	is(t, Work(r.ctx, r.Client, r.name, "missing", ByType(), nil), ErrNotFound)
	r.Close()
	_, err = r.Publish(r.ctx, r.name, 1, nil)
	is(t, err, ErrClosed)
}

func TestEnsureChangesSettingsOnlyWithUpdate(t *testing.T) {
	t.Parallel()
	r := connect(t)
	check(r.EnsureChannel(r.ctx, r.name, nil))
	check(r.EnsureProxy(r.ctx, r.name, "p", &ProxyOptions{Types: []string{"a"}}))
	other := &ProxyOptions{Types: []string{"b"}, Filter: "data.n > 1", QoS: QoS{"ack_wait": time.Minute}}
	says(t, r.EnsureProxy(r.ctx, r.name, "p", other), "exists")
	other.Update = true
	check(r.EnsureProxy(r.ctx, r.name, "p", other))
	other.Update = false
	check(r.EnsureProxy(r.ctx, r.name, "p", other))
	check(r.EnsureProxy(r.ctx, r.name, "p", &ProxyOptions{Types: []string{}, Update: true}))
	proxy, _ := caller(r.call).report(r.ctx, proxyPath(r.name, "p"))
	equal(t, []any{proxy.Types, proxy.AckWaitMs}, []any{[]string{}, int64(60_000)})
}

func TestBytesStayAsTheyAre(t *testing.T) {
	t.Parallel()
	r := connect(t)
	q := queueOf[any](r, nil)
	raw := `{"b":  1.0e3, "a": "<&>", "n": 12345678901234567890123}`
	must(q.EnqueueBatch(r.ctx, []Message[any]{
		{Data: json.RawMessage(raw)}, {Data: []byte{0, 255}}, {Data: "<crème>\n"}, {Data: object{"a": "<"}}, {Data: []byte{}},
	}))
	want := []string{raw, "\x00\xff", "<crème>\n", `{"a":"<"}`, ""}
	var pulled, streamed []string
	var data []any
	check(q.Work(r.ctx, func(_ context.Context, job *Job[any]) error {
		pulled = append(pulled, string(job.Body))
		data = append(data, job.Data)
		return nil
	}, &WorkOptions{UntilEmpty: true}))
	for _, e := range r.history(r.name) {
		streamed = append(streamed, string(e.Body))
	}
	equal(t, pulled, want)
	equal(t, streamed, want)
	equal(t, []any{data[0].(object)["n"], data[1], data[2]}, []any{json.Number("12345678901234567890123"), []byte{0, 255}, want[2]})
}

func TestConcurrentPublishesHaveTheirOwnOutcomes(t *testing.T) {
	t.Parallel()
	r := connect(t)
	check(r.EnsureChannel(r.ctx, r.name, nil))
	var calls sync.WaitGroup
	accepted := make([]Accepted, 64)
	for i := range accepted {
		i := i
		spawn(&calls, func() {
			var err error
			accepted[i], err = r.Publish(r.ctx, r.name, i, &PublishOptions{Priority: 1_000_000 * (i % 16 / 15)})
			if (err != nil) != (i%16 == 15) {
				t.Errorf("event %d: %v", i, err)
			}
		})
	}
	calls.Wait()
	events := r.history(r.name)
	equal(t, len(events), 60)
	for _, e := range events {
		var i int
		check(e.Decode(&i))
		equal(t, accepted[i], Accepted{Channel: r.name, ID: e.ID, Seq: e.Seq})
	}
}

func TestAFullChannelTakesAPartOfABatch(t *testing.T) {
	t.Parallel()
	r := connect(t)
	check(r.EnsureChannel(r.ctx, r.name, &ChannelOptions{QoS: QoS{"max_queue_length": 1, "reject_new_events": true}}))
	check(r.EnsureProxy(r.ctx, r.name, "p", nil))
	hasty := connect(t, func(c *Config) { c.Timeout = 4 * time.Second })
	accepted, err := hasty.PublishBatch(r.ctx, r.name, []Message[any]{{Data: 1}, {Data: 2}})
	equal(t, []any{accepted[0].Seq, err.(*Error).Batch[0], err.(*Error).Batch[1] != nil}, []any{uint64(1), nil, true})
	_, err = hasty.Publish(r.ctx, r.name, 3, nil)
	is(t, err, ErrFull)
}

func TestAStreamReportsGaps(t *testing.T) {
	t.Parallel()
	r := connect(t)
	check(r.EnsureChannel(r.ctx, r.name, &ChannelOptions{QoS: QoS{"history_events": 1}}))
	must(r.PublishBatch(r.ctx, r.name, []Message[any]{{Data: 1}, {Data: 2}, {Data: 3}}))
	options := &StreamOptions{Start: "seq:1", Until: "now"}
	until(t, "the history is cut", func() bool { return len(r.history(r.name)) == 1 })
	equal(t, r.Stream(r.ctx, r.name, func(*Event) error { return nil }, options), &Gap{First: 1, Last: 2})
	var story []any
	options.Until = ""
	options.OnGap = func(gap *Gap) error {
		story = append(story, *gap)
		return nil
	}
	is(t, r.Stream(r.ctx, r.name, func(e *Event) error {
		if story = append(story, string(e.Body)); e.Seq == 1 {
			return io.EOF
		}
		r.remove(channelPath(r.name))
		check(r.EnsureChannel(r.ctx, r.name, nil))
		_, err := r.Publish(r.ctx, r.name, "new", nil)
		return err
	}, options), io.EOF)
	equal(t, story, []any{Gap{First: 1, Last: 2}, "3", Gap{ChannelRemade: true}, "new"})
}
