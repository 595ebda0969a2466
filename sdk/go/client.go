// Package aqueduct is a client of an Aqueduct cluster. It publishes, works on and streams events,
// through failures of the nodes.
//
// Begin with [NewClient] and [NewQueue]. A pointer to options may always be nil.
// The nodes must be of release 0.6.0 or later.
package aqueduct

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Config says how to reach a cluster.
type Config struct {
	_ struct{}
	// URLs are the http addresses of all nodes, or that of a load balancer.
	// An entry may list several, separated by commas. One without a scheme uses TLS with CAFile or TLS,
	// and beyond loopback also with a token.
	URLs []string
	// Token is a user's token.
	Token string
	// TokenFile is a file with the current token, in place of Token.
	// It is read at most once a second, and after a node has refused its token.
	TokenFile string
	// TokenFunc returns the current token, in place of Token. It is called as often as TokenFile is read,
	// and its context ends after ten seconds. The text of its error is not logged, since it may quote a token.
	TokenFunc func(ctx context.Context) (string, error)
	// CAFile is the PEM file of a private certificate authority. It is read for each new connection.
	// While it is missing or half written, its former contents count.
	CAFile string
	// TLS has further settings for https.
	TLS *tls.Config
	// Timeout is how long a call is repeated across the nodes: by default a minute.
	// Keep it below the channels' dedup_window.
	Timeout time.Duration
	// Logger gets warnings and the errors of handlers. The default is slog.Default().
	Logger *slog.Logger
	// Propagate returns attributes, such as traceparent, for an event that is published in ctx.
	// The event's own attributes take precedence.
	Propagate func(ctx context.Context) map[string]string
}

// Client is a client of one cluster. Goroutines may share it.
type Client struct {
	nodes     []*node
	current   atomic.Pointer[node]
	patience  atomic.Int64 // The least silence that is allowed. It rises while the cluster is slow.
	answered  atomic.Bool  // Whether a node has ever answered, which shows that the URLs are right.
	token     string
	tokens    *tokenSource // It is nil if the token is fixed.
	timeout   time.Duration
	log       *slog.Logger
	propagate func(context.Context) map[string]string
	publishes batcher[[]byte, Accepted]
	life      context.Context
	end       context.CancelCauseFunc

	mu     sync.Mutex
	warned map[string]time.Time
}

// NewClient checks the configuration. It makes no request.
func NewClient(config Config) (*Client, error) {
	token, isValid := cleanToken(config.Token)
	c := &Client{
		token:     token,
		timeout:   or(config.Timeout, time.Minute),
		log:       or(config.Logger, slog.Default()),
		propagate: config.Propagate,
		warned:    map[string]time.Time{},
	}
	if c.timeout < 0 {
		return nil, errors.New("aqueduct: Timeout must not be negative")
	}
	if !isValid {
		return nil, errors.New("aqueduct: Token has a character that no token has")
	}
	var err error
	if c.tokens, err = newTokenSource(c, config); err != nil {
		return nil, err
	}
	trusted, err := newAuthority(config)
	if err != nil {
		return nil, err
	}
	for i, text := range strings.Fields(strings.ReplaceAll(strings.Join(config.URLs, " "), ",", " ")) {
		if !strings.Contains(text, "://") {
			text = schemeOf(text, c.token != "" || c.tokens != nil, config.CAFile != "" || config.TLS != nil) + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
			return nil, fmt.Errorf("aqueduct: URL %d must be like http://HOST:7403, without credentials or a query", i+1)
		}
		c.nodes = append(c.nodes, &node{url: strings.TrimRight(text, "/"), index: i, transport: &http.Transport{
			DialTLSContext:      trusted.dial,
			MaxIdleConnsPerHost: 64,
			IdleConnTimeout:     20 * time.Second,
			DisableCompression:  true,
		}})
	}
	if len(c.nodes) == 0 {
		return nil, errors.New("aqueduct: URLs is empty; give the address of each node, such as http://127.0.0.1:7403")
	}
	c.current.Store(c.nodes[0])
	c.life, c.end = context.WithCancelCause(context.Background())
	c.publishes = batcher[[]byte, Accepted]{senders: 2, send: c.sendEvents}
	return c, nil
}

// schemeOf completes an address. A token crosses a network in clear only after http://.
func schemeOf(address string, hasToken, hasTLS bool) string {
	isLocal := false
	if u, err := url.Parse("//" + address); err == nil {
		isLocal = net.ParseIP(u.Hostname()).IsLoopback() || strings.EqualFold(u.Hostname(), "localhost")
	}
	if hasTLS || hasToken && !isLocal {
		return "https://"
	}
	return "http://"
}

// Close ends all calls with [ErrClosed], and closes the connections.
// Let workers return first, or their jobs cannot be settled.
func (c *Client) Close() {
	c.end(ErrClosed)
	for _, n := range c.nodes {
		n.transport.CloseIdleConnections()
	}
}

// warn logs a message at most once a minute.
func (c *Client) warn(message string, args ...any) {
	c.mu.Lock()
	isDue := time.Since(c.warned[message]) > time.Minute
	if isDue {
		if len(c.warned) >= 1024 {
			clear(c.warned)
		}
		c.warned[message] = time.Now()
	}
	c.mu.Unlock()
	if isDue {
		c.log.Warn(message, args...)
	}
}

func channelPath(channel string) string {
	return "/v1/channels/" + url.PathEscape(channel)
}

func proxyPath(channel, proxy string) string {
	return channelPath(channel) + "/proxies/" + url.PathEscape(proxy)
}

// or returns value unless it is zero.
func or[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// outlive returns a context that ends some time after parent.
func outlive(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	forget := context.AfterFunc(parent, func() {
		sleep(ctx, d)
		cancel(errUnwanted)
	})
	return ctx, func() {
		forget()
		cancel(errUnwanted)
	}
}
