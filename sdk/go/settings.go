package aqueduct

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// QoS has properties by name, such as {"ack_wait": time.Minute, "max_deliveries": 5}.
// A time is a time.Duration, or a text such as "30s".
type QoS map[string]any

// ChannelOptions are the settings of a channel.
type ChannelOptions struct {
	_ struct{}
	// QoS has the channel's properties.
	QoS QoS
	// Update changes the given settings if they differ. The others stay.
	Update bool
	// AcceptLosses lets a change lose events. Otherwise such a change is refused.
	AcceptLosses bool
}

// ProxyOptions are the settings of a durable consumer.
type ProxyOptions struct {
	_ struct{}
	// QoS has the proxy's properties.
	QoS QoS
	// Start is where a new proxy starts: "new", "all", "seq:17", "-2h", "last:100" or a timestamp.
	// By default a channel's first proxy gets the events that have waited for it, and a further one new events.
	Start string
	// Types selects events by their type. An update with an empty slice that is not nil removes the selection.
	Types []string
	// Filter selects events by an expression.
	Filter string
	// Update changes the given settings if they differ. The others stay.
	Update bool
	// AcceptLosses lets a change lose events. Otherwise such a change is refused.
	AcceptLosses bool
}

// Backlog counts the events that a proxy has yet to settle.
type Backlog struct {
	_ struct{}
	// Ready events wait for a worker, or for an earlier event of their key.
	Ready int
	// Leased events are with a worker.
	Leased int
	// Delayed events wait for their start time, or for a retry.
	Delayed int
}

// report is what a node says of a channel or a proxy.
type report struct {
	warned
	AnsweredBy    *int `json:"answered_by"`
	ID            uint64
	Types         []string
	Exclusive     bool
	AckWaitMs     int64 `json:"ack_wait_ms"`
	MaxDeliveries int   `json:"max_deliveries"`
	Backlog       Backlog
	Properties    []struct {
		Property string
		Own      any
	}
}

func (r *report) isOfNode() bool { return r.AnsweredBy != nil }

// caller is Client.call or Client.insist.
type caller func(context.Context, request) *Error

func (call caller) report(ctx context.Context, path string) (*report, *Error) {
	answer := &report{}
	return answer, call(ctx, request{method: "GET", path: path, into: answer})
}

func (call caller) change(ctx context.Context, method, path string, settings any) *Error {
	body, err := marshal(settings)
	if err != nil {
		return &Error{Code: "bad_request", Message: "the settings cannot be encoded: " + err.Error()}
	}
	return call(ctx, request{method: method, path: path, body: body, into: &report{}})
}

// lacksUnit says whether a value is a bare number that, as milliseconds, loses events, ids or attempts.
func lacksUnit(property string, value any) bool {
	number, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	losing := []string{"timeout", "historyage", "retention", "keeplastage", "inactivityexpiry", "dedupwindow"}
	failing := []string{"ackwait", "redeliverydelay", "redeliverydelaymax"}
	name := plainName(property)
	return err == nil && number > 0 && (slices.Contains(losing, name) || slices.Contains(failing, name) && number < 1000)
}

// plainName is the same for order_policy and OrderPolicy.
func plainName(property string) string {
	return strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(property))
}

// ensure creates a channel or a proxy. A channel has no Start, Types or Filter.
func (call caller) ensure(ctx context.Context, path string, o ProxyOptions) *Error {
	qos := object{}
	for name, value := range o.QoS {
		if d, ok := value.(time.Duration); ok {
			if d%time.Millisecond != 0 {
				return &Error{Code: "bad_request", Message: fmt.Sprintf("%s must be whole milliseconds, and is %v", name, d)}
			}
			value = fmt.Sprintf("%dms", d.Milliseconds())
		}
		if lacksUnit(name, value) {
			message := fmt.Sprintf("%s=%v has no unit", name, value)
			return &Error{Code: "bad_request", Message: message, Hint: `give a time.Duration, or a text such as "60s"`}
		}
		qos[name] = value
	}
	query := "" // A node of release 0.6.0 would refuse the parameter.
	if o.AcceptLosses {
		query = "?accept_losses=true"
	}
	e := call.change(ctx, "PUT", path, struct {
		QoS    object   `json:"qos"`
		From   string   `json:"from,omitempty"`
		Types  []string `json:"types,omitempty"`
		Filter string   `json:"filter,omitempty"`
	}{qos, o.Start, o.Types, o.Filter})
	differs := e != nil && strings.HasSuffix(e.Code, "_exists")
	if !o.Update || e != nil && !differs {
		return e
	}
	if differs && len(qos) > 0 {
		if e := call.change(ctx, "PATCH", path+"/qos"+query, qos); e != nil {
			return e
		}
	}
	// A node does not compare an empty list.
	if o.Types != nil && (differs || len(o.Types) == 0) {
		current, e := call.report(ctx, path)
		if e == nil && len(o.Types)+len(current.Types) > 0 {
			e = call.change(ctx, "PATCH", path+"/types"+query, object{"add": o.Types, "remove": current.Types})
		}
		if e != nil {
			return e
		}
	}
	if differs && o.Filter != "" {
		return call.change(ctx, "PUT", path+"/filter"+query, object{"filter": o.Filter})
	}
	return nil
}

// EnsureChannel creates a channel unless it exists. One with other settings is an error, or with Update is changed.
func (c *Client) EnsureChannel(ctx context.Context, channel string, options *ChannelOptions) error {
	o := or(options, &ChannelOptions{})
	return caller(c.call).ensure(ctx, channelPath(channel), ProxyOptions{QoS: o.QoS, Update: o.Update, AcceptLosses: o.AcceptLosses}).orNil()
}

// EnsureProxy creates a proxy unless it exists. One with other settings is an error, or with Update is changed.
func (c *Client) EnsureProxy(ctx context.Context, channel, proxy string, options *ProxyOptions) error {
	return caller(c.call).ensure(ctx, proxyPath(channel, proxy), *or(options, &ProxyOptions{})).orNil()
}

// Backlog counts the events that a proxy has yet to settle.
func (c *Client) Backlog(ctx context.Context, channel, proxy string) (Backlog, error) {
	answer, e := caller(c.call).report(ctx, proxyPath(channel, proxy))
	return answer.Backlog, e.orNil()
}
