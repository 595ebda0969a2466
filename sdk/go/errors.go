package aqueduct

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Errors of calls, for [errors.Is].
var (
	// ErrOutcomeUnknown means that a request may have taken effect. Publish again under [Error.IDs].
	ErrOutcomeUnknown = errors.New("aqueduct: the outcome is unknown")
	// ErrNotFound means that a channel, a proxy, a job or its result does not exist.
	ErrNotFound = errors.New("aqueduct: not found")
	// ErrNotAllowed means that the token is wrong or missing, or lacks a right.
	ErrNotAllowed = errors.New("aqueduct: not allowed")
	// ErrFull means that there was no room until the time was up.
	ErrFull = errors.New("aqueduct: no room")
	// ErrVersionConflict means that a key has another version than was expected. [Error.Version] has it.
	ErrVersionConflict = errors.New("aqueduct: the key has another version")
	// ErrEventsMissing means that the list of a key's events may lack some. [Error.Missing] has the gaps.
	ErrEventsMissing = errors.New("aqueduct: events are missing")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("aqueduct: the client is closed")
)

// The interruptions of a job. One of them is the [context.Cause] of a handler that must end.
var (
	// ErrJobCancelled means that the job was cancelled, or given up by an operator.
	ErrJobCancelled = errors.New("aqueduct: the job is cancelled")
	// ErrLeaseLost means that another worker may have the job.
	ErrLeaseLost = errors.New("aqueduct: the job has lost its lease")
	// ErrJobTimeout means that the job has reached its JobTimeout.
	ErrJobTimeout = errors.New("aqueduct: the job has reached its timeout")
	// ErrStopped means that the worker stops, and has waited for its StopTimeout.
	ErrStopped = errors.New("aqueduct: the worker stops")
)

// Error is a request that was refused, or could not be completed.
// It matches [errors.ErrUnsupported] if the proxy is exclusive, or a node answers "version_mismatch".
type Error struct {
	// Code is a stable name of the cause, such as "unknown_channel".
	Code string
	// Message says what has happened.
	Message string
	// Hint says what to do. It may be empty.
	Hint string
	// Status is the HTTP status, or 0 without an answer.
	Status int
	// IDs are the ids of the events of a publish.
	IDs []string
	// Batch has an entry for each event of a batch that was taken in part: nil if it was accepted.
	Batch []error
	// Version is that of the key, with [ErrVersionConflict].
	Version uint64
	// Missing has the first and the last sequence of each gap in the channel, with [ErrEventsMissing].
	Missing [][2]uint64
	// Quota is the name of the quota that has refused the request, if one has.
	Quota string

	isFinal     bool // A repeat would be refused as well.
	isUnknown   bool
	awaitsToken bool // The token is refused, but its source has worked before, and so may renew it.
	results     []itemResult
	at          *refusedItem
	cause       error
}

type refusedItem struct{ Publish *int }

// Error returns the message and the hint.
func (e *Error) Error() string {
	text := e.Message
	if e.isUnknown {
		text = "the outcome is unknown: " + text
	}
	if e.Hint != "" {
		text += " (" + e.Hint + ")"
	}
	return "aqueduct: " + text
}

// Unwrap returns the error of the context or of the network, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// Is matches the package's errors of calls.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrOutcomeUnknown:
		return e.isUnknown
	case ErrNotFound:
		return e.Code == "not_found" || e.has(404)
	case ErrNotAllowed:
		return e.has(401, 403) || e.Code == "no_token"
	case ErrFull:
		return e.has(429)
	case ErrVersionConflict:
		return e.Code == "version_conflict"
	case ErrEventsMissing:
		return e.Code == "events_missing"
	case errors.ErrUnsupported:
		return e.Code == "version_mismatch" || e.Code == "unsupported"
	}
	return false
}

// has says whether a node has answered with one of these statuses.
func (e *Error) has(statuses ...int) bool {
	return e != nil && e.Code != "bad_answer" && slices.Contains(statuses, e.Status)
}

// lacksRoom says whether a node has had no room for the request, or for a part of its events.
func (e *Error) lacksRoom() bool {
	return e.has(429) || e != nil && e.Code == "partly_accepted"
}

// orNil keeps a nil pointer from becoming an error that is not nil.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// problem is an error or a warning as a node writes it.
type problem struct {
	Code, Message, Hint string
	Retryable           bool
	Version             uint64
	Cause               *errorCause
}

// ofItem returns the error of one event or token of a request.
func (p *problem) ofItem() *Error {
	return &Error{Code: p.Code, Message: p.Message, Hint: p.Hint, Quota: p.quota(), isFinal: !p.Retryable, isUnknown: p.Code == "unknown"}
}

// JobFailedError is the error of [Queue.Result] for a job that has failed for good, or is cancelled.
type JobFailedError struct {
	_ struct{}
	// ID is the job's id.
	ID string
	// Reason is that of the last attempt, or of the cluster.
	Reason string
}

// Error names the job and the reason.
func (e *JobFailedError) Error() string {
	return fmt.Sprintf("aqueduct: the job %q has failed: %s", e.ID, e.Reason)
}

// endingError is how a handler asks for a verdict.
type endingError struct {
	ending string
	delay  time.Duration
	cause  error
}

func (e *endingError) Error() string { return e.cause.Error() }
func (e *endingError) Unwrap() error { return e.cause }

// Retry returns an error for a handler: the attempt has failed, and the next follows after the delay.
// A delay of more than seven days gives the job up.
func Retry(after time.Duration) error {
	return pauseError("retry", after)
}

// Snooze returns an error for a handler: the job comes again after the delay, and no attempt has failed.
// A delay of more than seven days gives the job up.
func Snooze(after time.Duration) error {
	return pauseError("snooze", after)
}

func pauseError(ending string, after time.Duration) error {
	if after > delayMax { // Any other verdict would run the job too early.
		return GiveUp(errors.New("a pause can last at most seven days; publish a job with a delay instead"))
	}
	return &endingError{ending, after, errors.New("the handler asked for a " + ending)}
}

// GiveUp returns an error for a handler: the job becomes a dead letter, with the text of reason.
func GiveUp(reason error) error {
	if reason == nil {
		reason = errors.New("the handler gave up")
	}
	return &endingError{ending: "give_up", cause: reason}
}

// asReason cuts an error's text to the limit of the API. Sprint survives an Error method that panics.
func asReason(err error) string {
	return shorten(fmt.Sprint(err), 1024)
}

// shorten cuts a text of more than bytesMax bytes between characters, and ends it with "…". It drops what is not UTF-8.
func shorten(text string, bytesMax int) string {
	if len(text) > bytesMax {
		return strings.ToValidUTF8(text[:bytesMax-len("…")], "") + "…"
	}
	return strings.ToValidUTF8(text, "")
}
