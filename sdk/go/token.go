package aqueduct

// A client's token: a fixed text, or the latest one of a file or a function.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	tokenPause        = time.Second            // The least time between two reads of a source.
	refusedTokenPause = 250 * time.Millisecond // The same after a node has refused its token.
	freshTokenWait    = 100 * time.Millisecond // Then the request that has begun a read takes the former token.
	tokenReadMax      = 10 * time.Second       // Then a read counts as failed.
	tokenFileBytesMax = 64 << 10               // A token of 16 KiB fits also in UTF-16.
	tokenIsLate       = "has not answered in time"
)

// cleanToken returns a token without what surrounds it, and whether a header can carry it.
func cleanToken(text string) (string, bool) {
	token := strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	return token, !strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' })
}

// reading is what a source has given. Its problem quotes none of that, because an error's text may have a token.
type reading struct {
	token   string
	problem string
	cause   error
}

// tokenSource reads in the background, so that a source that hangs holds up no renewal.
type tokenSource struct {
	client      *Client
	name        string
	read        func(context.Context) reading
	wasAccepted atomic.Bool // Whether a node has ever accepted one of its tokens.

	mu      sync.Mutex
	latest  reading       // It has the former token if it has a problem.
	began   time.Time     // When the latest read began.
	running chan struct{} // It is closed at the end of that read, and nil from then on.
}

// newTokenSource returns nil if the configuration names no source.
func newTokenSource(c *Client, config Config) (*tokenSource, error) {
	hasFile, hasFunc := config.TokenFile != "", config.TokenFunc != nil
	switch {
	case hasFile && hasFunc || (hasFile || hasFunc) && c.token != "":
		return nil, errors.New("aqueduct: give only one of Token, TokenFile and TokenFunc")
	case hasFunc:
		read := func(ctx context.Context) reading { return callTokenFunc(ctx, config.TokenFunc) }
		return &tokenSource{client: c, name: "TokenFunc", read: read}, nil
	case !hasFile:
		return nil, nil
	}
	path, err := filepath.Abs(config.TokenFile)
	if err != nil {
		return nil, fmt.Errorf("aqueduct: TokenFile: %w", err)
	}
	name := "the token file"
	// A token that is given in place of its file must not be shown.
	if !strings.HasPrefix(config.TokenFile, "aqu_") && !strings.HasPrefix(config.TokenFile, "eyJ") {
		name += " " + config.TokenFile
	}
	return &tokenSource{client: c, name: name, read: func(context.Context) reading { return readTokenFile(path) }}, nil
}

func callTokenFunc(ctx context.Context, f func(context.Context) (string, error)) (r reading) {
	defer func() {
		if recover() != nil {
			r = reading{problem: "has panicked"}
		}
	}()
	token, err := f(ctx)
	if err != nil {
		return reading{problem: "has returned an error", cause: err}
	}
	return reading{token: token}
}

func readTokenFile(path string) reading {
	var data []byte
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		data, err = io.ReadAll(io.LimitReader(file, tokenFileBytesMax+1))
	}
	if withPath := new(fs.PathError); errors.As(err, &withPath) {
		err = withPath.Err
	}
	switch {
	case err != nil:
		return reading{problem: "cannot be read: " + err.Error(), cause: err}
	case len(data) > tokenFileBytesMax:
		return reading{problem: "is too long"}
	case bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")):
		data = bytes.ReplaceAll(data[2:], []byte{0}, nil) // A token is ASCII, so this decodes UTF-16.
	}
	return reading{token: string(data)}
}

// current returns the token for a request.
func (s *tokenSource) current(ctx context.Context) (string, *Error) {
	running, hasBegun := s.begin(tokenPause)
	latest, _ := s.state()
	if running != nil && (hasBegun || latest.token == "") {
		if latest.token != "" {
			var cancel func()
			ctx, cancel = context.WithTimeout(ctx, freshTokenWait)
			defer cancel()
		}
		awaitRead(ctx, running)
	}
	if latest, _ = s.state(); latest.token != "" {
		return latest.token, nil
	}
	if s.client.life.Err() != nil {
		return "", ended(s.client.life, nil)
	}
	message := s.name + " " + or(latest.problem, tokenIsLate)
	return "", &Error{Code: "no_token", Message: message, isFinal: ctx.Err() == nil, cause: latest.cause}
}

// afterRefusal returns another token than the refused one, or that one if the source still gives it.
func (s *tokenSource) afterRefusal(ctx context.Context, refused string) string {
	since := time.Now()
	for {
		latest, began := s.state()
		if latest.token != refused || ctx.Err() != nil {
			return latest.token
		}
		if began.Before(since) {
			sleep(ctx, time.Until(began.Add(refusedTokenPause)))
			s.begin(refusedTokenPause)
		}
		s.mu.Lock()
		running, isFresh := s.running, !s.began.Before(since)
		s.mu.Unlock()
		if awaitRead(ctx, running); isFresh {
			latest, _ = s.state()
			return latest.token
		}
	}
}

func (s *tokenSource) state() (latest reading, began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest, s.began
}

func awaitRead(ctx context.Context, running <-chan struct{}) {
	if running != nil {
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
}

// begin starts a read if one is due. It returns the read that now runs, if any does.
func (s *tokenSource) begin(pause time.Duration) (running <-chan struct{}, hasBegun bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasBegun = s.running == nil && time.Since(s.began) >= pause; hasBegun {
		s.began, s.running = time.Now(), make(chan struct{})
		go s.run()
	}
	return s.running, hasBegun
}

func (s *tokenSource) run() {
	r := s.readInTime()
	s.mu.Lock()
	r.token = or(r.token, s.latest.token)
	s.latest = r
	running := s.running
	s.running = nil
	s.mu.Unlock()
	defer close(running)
	if r.problem != "" && r.token != "" && s.client.life.Err() == nil {
		s.client.warn(s.name+" "+r.problem, "hint", "using the former token")
	}
}

// readInTime returns a valid token or a problem, also if the source ignores its context.
func (s *tokenSource) readInTime() reading {
	ctx, cancel := context.WithTimeout(s.client.life, tokenReadMax)
	defer cancel()
	done := make(chan reading, 1)
	go func() { done <- s.read(ctx) }()
	select {
	case <-ctx.Done():
		return reading{problem: tokenIsLate}
	case r := <-done:
		token, isValid := cleanToken(r.token)
		if !isValid {
			return reading{problem: "has given no valid token: it has a line break, or a character that is not ASCII"}
		}
		if token == "" {
			return reading{problem: or(r.problem, "has given no token"), cause: r.cause}
		}
		return reading{token: token}
	}
}
