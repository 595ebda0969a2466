package aqueduct

import (
	"context"
	"runtime"
	"slices"
	"sync"
)

const (
	eventsMax       = 1000      // The limit of the API.
	requestBytesMax = 16 << 20  // The limit of the API.
	sharedBytesMax  = 512 << 10 // nginx takes 1 MiB by default.
)

// part is one caller's share of a request.
type part[In, Out any] struct {
	in           In
	count, bytes int
	out          Out
	err          *Error
	done         chan struct{}
	flight       *flight // It is nil while the part waits for a request.
}

// flight is a request under way. It ends with its last caller, so that a node that hangs keeps no sender busy.
type flight struct {
	callers int
	end     context.CancelCauseFunc
}

func (p *part[In, Out]) finish(out Out, err *Error) {
	p.out = out
	p.err = err
	close(p.done)
}

// batcher joins concurrent calls with the same key into few requests. Each waiting part has a caller that blocks.
type batcher[In, Out any] struct {
	senders int                                                           // The most requests of a key that are under way.
	send    func(ctx context.Context, key string, parts []*part[In, Out]) // It finishes each part.

	mu    sync.Mutex
	lanes map[string]*lane[In, Out]
}

type lane[In, Out any] struct {
	waiting []*part[In, Out]
	senders int
}

func (b *batcher[In, Out]) do(ctx context.Context, key string, in In, count, bytes int) (out Out, err *Error) {
	p := &part[In, Out]{in: in, count: count, bytes: bytes, done: make(chan struct{})}
	b.mu.Lock()
	if b.lanes == nil {
		b.lanes = map[string]*lane[In, Out]{}
	}
	l := b.lanes[key]
	if l == nil {
		l = &lane[In, Out]{}
		b.lanes[key] = l
	}
	l.waiting = append(l.waiting, p)
	if l.senders < b.senders {
		l.senders++
		go b.drain(key, l)
	}
	b.mu.Unlock()
	select {
	case <-p.done:
		return p.out, p.err
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.flight == nil {
		i := slices.Index(l.waiting, p)
		l.waiting = slices.Delete(l.waiting, i, i+1)
	} else if p.flight.callers--; p.flight.callers == 0 {
		p.flight.end(context.Cause(ctx))
	}
	return out, &Error{Code: "unreachable", Message: errSilent.Error(), isUnknown: p.flight != nil}
}

func (b *batcher[In, Out]) drain(key string, l *lane[In, Out]) {
	for {
		runtime.Gosched() // Callers that have just got their answers can join the next request.
		b.mu.Lock()
		var n, count, bytes int
		for _, p := range l.waiting {
			count += p.count
			bytes += p.bytes
			if n > 0 && (count > eventsMax || bytes > sharedBytesMax) {
				break
			}
			n++
		}
		parts := l.waiting[:n:n]
		l.waiting = l.waiting[n:]
		if n == 0 {
			if l.senders--; l.senders == 0 {
				delete(b.lanes, key)
			}
			b.mu.Unlock()
			return
		}
		ctx, end := context.WithCancelCause(context.Background())
		f := &flight{callers: n, end: end}
		for _, p := range parts {
			p.flight = f
		}
		b.mu.Unlock()
		b.send(ctx, key, parts)
		end(nil)
	}
}
