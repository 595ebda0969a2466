package aqueduct

// Requests: which node gets one, how long it may be silent, and when it is repeated.

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	silenceMax     = 5 * time.Second
	patienceMax    = time.Minute
	answerBytesMax = 256 << 20
	eventStream    = "text/event-stream"
	wrongPort      = "check that this is a node's http port, and whether it needs http:// or https://"
	noPort         = "the address has no port; a node's http port is 7403 by default"
)

var (
	errSilent = errors.New("no answer in time")
	// errUnwanted is the cause with which a worker ends requests of its own. It says nothing about their node.
	errUnwanted = errors.New("the worker no longer waits for an answer")
)

type node struct {
	url       string
	index     int
	transport *http.Transport
}

type request struct {
	method, path string
	body         []byte
	headers      map[string]string
	wait         time.Duration // For so long a healthy node may hold the request.
	silence      time.Duration // It leaves a silent node sooner than usual.
	into         answer
}

// answer is the body of a success. A gateway may answer in JSON too, so each must prove to be a node's.
type answer interface {
	isOfNode() bool
	warnings() []problem
}

type warned struct{ Warnings []problem }

func (w *warned) warnings() []problem { return w.Warnings }

// exchange is a response whose body fails when the node is silent. It must be closed.
type exchange struct {
	*http.Response
	limit  time.Duration
	timer  *time.Timer
	cancel func()
}

func (x *exchange) Read(p []byte) (int, error) {
	x.timer.Reset(x.limit)
	defer x.timer.Stop() // The time that the reader takes is no silence.
	return x.Body.Read(p)
}

// buffer reads the body now, so that it outlasts the request's context, and frees the connection.
func (x *exchange) buffer() {
	body, _ := readAll(x, x.ContentLength) // A part of an answer is taken for a gateway's.
	x.Body.Close()
	x.Body = io.NopCloser(bytes.NewReader(body))
}

func (x *exchange) close() {
	x.timer.Stop()
	if x.Response != nil {
		x.Body.Close()
	}
	x.cancel()
}

// upload is a long body, each part of which shows progress.
type upload struct {
	io.Reader
	progress func()
}

func (u upload) Read(p []byte) (int, error) {
	u.progress()
	return u.Reader.Read(p)
}

// leave moves on from a node that has failed, unless another request has done so.
func (c *Client) leave(n *node) {
	if c.current.CompareAndSwap(n, c.nodes[(n.index+1)%len(c.nodes)]) {
		n.transport.CloseIdleConnections() // Behind a load balancer, only a new connection reaches another node.
	}
}

// leaveAfter leaves the node of a request that has failed, if another may do better.
func (c *Client) leaveAfter(ctx context.Context, n *node, e *Error) {
	ending := "caller_deadline"
	switch {
	case e.lacksRoom():
		ending = "full"
	case e.isFinal || e.awaitsToken:
		ending = "refused"
	case ctx.Err() == nil:
		ending = "unavailable"
	case context.Cause(ctx) == errUnwanted:
		ending = "unwanted"
	}
	if leavesNode(ending) {
		c.leave(n)
	}
}

// open sends a request, and returns when the answer begins.
// It sends it once more if the token is refused, and the source has another.
func (c *Client) open(ctx context.Context, n *node, r request) (*exchange, *Error) {
	if c.tokens == nil || c.life.Err() != nil {
		return c.openWith(ctx, n, r, c.token)
	}
	token, e := c.tokens.current(ctx)
	if e != nil {
		return nil, e
	}
	x, e := c.openWith(ctx, n, r, token)
	if e == nil && x.StatusCode == 401 {
		x.buffer()
		if next := c.tokens.afterRefusal(ctx, token); next != token {
			x.close()
			x, e = c.openWith(ctx, n, r, next)
		}
	}
	if e == nil && x.StatusCode/100 == 2 {
		c.tokens.wasAccepted.Store(true)
	}
	return x, e
}

func (c *Client) openWith(ctx context.Context, n *node, r request, token string) (*exchange, *Error) {
	if c.life.Err() != nil {
		return nil, ended(c.life, nil)
	}
	usual := max(min(or(r.silence, silenceMax), c.timeout/4), 100*time.Millisecond)
	limit := max(usual, time.Duration(c.patience.Load()))
	ctx, cancel := context.WithCancelCause(ctx)
	forget := context.AfterFunc(c.life, func() { cancel(ErrClosed) })
	x := &exchange{limit: r.wait + limit, cancel: func() {
		forget()
		cancel(nil)
	}}
	x.timer = time.AfterFunc(x.limit, func() {
		if ctx.Err() == nil {
			// It may be the cluster or the link that is slow.
			c.patience.Store(int64(min(2*limit, patienceMax)))
			c.leave(n)
			cancel(errSilent)
		}
	})
	var wasSent atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { wasSent.Store(true) }})
	req, err := http.NewRequestWithContext(traced, r.method, n.url+r.path, bytes.NewReader(r.body))
	if err != nil {
		x.close()
		return nil, &Error{Code: "bad_request", Message: err.Error(), isFinal: true}
	}
	if len(r.body) > 64<<10 {
		req.Body = io.NopCloser(upload{req.Body, func() { x.timer.Reset(x.limit) }})
	}
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	for name, value := range r.headers {
		req.Header.Set(name, value)
	}
	began := time.Now()
	if x.Response, err = n.transport.RoundTrip(req); err == nil {
		c.patience.Store(int64(min(3*(time.Since(began)-r.wait), patienceMax)))
		return x, nil
	}
	e := &Error{Code: "unreachable", isUnknown: wasSent.Load() && r.method != "GET", cause: err}
	if ctx.Err() != nil {
		e.cause = context.Cause(ctx)
	} else if errors.As(err, new(*tls.CertificateVerificationError)) {
		e.Code = "untrusted"
		e.Hint = "give its authority's file as CAFile"
	} else if wasSent.Load() || errors.As(err, new(tls.RecordHeaderError)) {
		e.Hint = wrongPort
	} else if req.URL.Port() == "" {
		e.Hint = noPort
	}
	e.Message = fmt.Sprintf("%s: %v", n.url, e.cause)
	e.isFinal = e.cause == ErrClosed
	x.close()
	return nil, e
}

// send makes one request, and reads its answer.
func (c *Client) send(ctx context.Context, n *node, r request) *Error {
	x, e := c.open(ctx, n, r)
	if e != nil {
		return e
	}
	return c.read(n, r, x)
}

func (c *Client) read(n *node, r request, x *exchange) *Error {
	defer x.close()
	status := x.StatusCode
	changes := r.method != "GET"
	body, err := readAll(x, x.ContentLength)
	if err != nil {
		return &Error{Code: "unreachable", Message: fmt.Sprintf("%s: %v", n.url, err), isUnknown: changes}
	}
	if status/100 == 2 && r.into != nil && json.Unmarshal(body, r.into) == nil && r.into.isOfNode() {
		c.answered.Store(true)
		for _, w := range r.into.warnings() {
			c.warn(w.Message, "hint", w.Hint)
		}
		return nil
	}
	var refusal struct {
		Error   problem
		Results []itemResult
		At      *refusedItem
	}
	if status >= 400 && json.Unmarshal(body, &refusal) == nil && refusal.Error.Code != "" && refusal.Error.Message != "" {
		c.answered.Store(true)
		awaitsToken := status == 401 && c.tokens != nil && c.tokens.wasAccepted.Load()
		return &Error{
			Code: refusal.Error.Code, Message: refusal.Error.Message, Hint: refusal.Error.Hint, Status: status,
			Version: refusal.Error.Version, Quota: refusal.Error.quota(), results: refusal.Results, at: refusal.At,
			isFinal:     status < 500 && status != 408 && status != 421 && status != 429 && !awaitsToken,
			isUnknown:   changes && status >= 500 && status != 503,
			awaitsToken: awaitsToken,
		}
	}
	e := &Error{
		Code: "bad_answer", Message: fmt.Sprintf("%s answered %d, and not as a node does", n.url, status), Hint: wrongPort,
		Status: status, isFinal: status == 413, isUnknown: changes && (status/100 == 2 || status >= 500),
	}
	if e.isFinal {
		e.Hint = "a gateway limits the size of requests"
	}
	return e
}

// readAll reads an answer into one buffer if its length is known. One that grows would copy it several times.
func readAll(answer io.Reader, length int64) ([]byte, error) {
	body := bytes.NewBuffer(make([]byte, 0, min(max(length, 0), requestBytesMax)+bytes.MinRead))
	_, err := body.ReadFrom(io.LimitReader(answer, answerBytesMax))
	return body.Bytes(), err
}

// atNode makes an attempt at the current node.
func (c *Client) atNode(ctx context.Context, attempt func(*node) *Error) *Error {
	n := c.current.Load()
	e := attempt(n)
	if e != nil {
		c.leaveAfter(ctx, n, e)
	}
	return e
}

func (c *Client) attempt(ctx context.Context, r request) *Error {
	return c.atNode(ctx, func(n *node) *Error { return c.send(ctx, n, r) })
}

// call repeats a request for the client's timeout.
func (c *Client) call(ctx context.Context, r request) *Error {
	return c.repeat(ctx, c.timeout, func(ctx context.Context) *Error { return c.attempt(ctx, r) })
}

// insist repeats a request through any outage.
func (c *Client) insist(ctx context.Context, r request) *Error {
	return c.repeat(ctx, NoLimit, func(ctx context.Context) *Error { return c.attempt(ctx, r) })
}

// repeat makes attempts until one succeeds, a node refuses, or the time is up.
// Only a call without a timeout, as those of workers and streams are, waits for the renewal of a refused token.
func (c *Client) repeat(ctx context.Context, timeout time.Duration, attempt func(context.Context) *Error) *Error {
	began := time.Now()
	limited := ctx
	if timeout != NoLimit {
		var cancel func()
		limited, cancel = context.WithTimeoutCause(ctx, timeout, errSilent)
		defer cancel()
	}
	var last *Error
	var isUnknown, wasPartlyTaken bool
	untrusted := map[string]bool{} // The messages name the nodes.
	for attempts := 1; ctx.Err() == nil; attempts++ {
		within := limited
		if last.lacksRoom() {
			within = ctx // To cut it short would make its outcome unknown.
		}
		e := attempt(within)
		if e == nil {
			return nil
		}
		own := *e // Calls that have shared a request share its error.
		last = &own
		isUnknown = isUnknown || e.isUnknown
		wasPartlyTaken = wasPartlyTaken || e.Code == "partly_accepted"
		last.isUnknown = isUnknown || wasPartlyTaken && e.results == nil
		// A certificate that was right once may be in the middle of its renewal.
		if e.Code == "untrusted" && !c.answered.Load() {
			untrusted[e.Message] = true
		}
		isWrongAddress := e.Code == "bad_answer" && e.Status < 500 && !c.answered.Load() &&
			attempts >= len(c.nodes) && time.Since(began) > 3*time.Second
		last.isFinal = e.isFinal || e.awaitsToken && timeout != NoLimit
		if last.isFinal || isWrongAddress || len(untrusted) >= len(c.nodes) {
			return last
		}
		var pause time.Duration
		if attempts >= len(c.nodes) || e.has(429) {
			pause = min(time.Duration(attempts)*50*time.Millisecond, time.Second)
			pause += time.Duration(rand.Int63n(int64(pause)))
		}
		if attempts > len(c.nodes) && ctx.Err() == nil {
			c.warn(e.Message, "hint", "trying again")
		}
		if !sleep(limited, pause) && ctx.Err() == nil {
			return last
		}
	}
	return ended(ctx, last)
}

// canvass asks another node every second, until ask returns true or ctx ends.
// Earlier requests stay open, because the cluster may only be slow.
func (c *Client) canvass(ctx context.Context, ask func(context.Context) bool) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var requests sync.WaitGroup
	defer requests.Wait()
	for ctx.Err() == nil {
		n := c.current.Load()
		turn, next := context.WithTimeout(ctx, time.Second)
		spawn(&requests, func() {
			if ask(ctx) {
				end(errUnwanted)
			} else if sleep(turn, tick) {
				next()
			}
		})
		<-turn.Done()
		if turn.Err() == context.DeadlineExceeded {
			c.leave(n)
		}
		next()
	}
}

// ended returns the error of a call whose context has ended.
func ended(ctx context.Context, last *Error) *Error {
	cause := context.Cause(ctx)
	if last == nil {
		last = &Error{Code: "interrupted", Message: strings.TrimPrefix(cause.Error(), "aqueduct: "), isFinal: true}
	}
	last.cause = errors.Join(ctx.Err(), cause)
	return last
}
