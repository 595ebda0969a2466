package aqueduct

// Events to and from the JSON format of CloudEvents.

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"time"
	"unicode/utf8"
)

// PublishOptions are the attributes and times of a new event.
type PublishOptions struct {
	_ struct{}
	// ID and Source identify a duplicate. The defaults are a random id and "aqueduct-client".
	ID, Source string
	// Type is "event" by default.
	Type string
	// Subject says what the event is about.
	Subject string
	// Key groups events for order, fairness and lookups.
	Key string
	// Priority is the event's priority. With 0, it has the channel's default.
	Priority int
	// Delay says how much later the event is due.
	Delay time.Duration
	// At says when the event is due, in place of Delay.
	At time.Time
	// ExpiresIn says how much later the event expires.
	ExpiresIn time.Duration
	// ContentType follows from the data by default.
	ContentType string
	// Attributes have names of lower-case letters and digits. Values are text, booleans or 32-bit integers.
	Attributes map[string]any
}

// Event is an event that was received.
type Event struct {
	// Seq is its position in the channel.
	Seq uint64
	// These are its attributes of the same names.
	ID, Source, Type, Subject, Key, ContentType string
	// AcceptedAt is when the cluster accepted it.
	AcceptedAt time.Time
	// Attributes has all attributes. A number is a json.Number.
	Attributes map[string]any
	// Body is its data.
	Body []byte

	format string // "json", "text", "binary" or "none"
}

// Decode stores the data in what into points to. A []byte or a json.RawMessage gets the body as it is,
// and so does a string unless the event is JSON. An any gets text as a string, bytes as a []byte,
// and a number as a json.Number. Other types get text as a JSON string if they take that, as time.Time does.
// In all other cases, the body is read as JSON.
func (e *Event) Decode(into any) error {
	switch into := into.(type) {
	case *[]byte:
		*into = e.Body
		return nil
	case *json.RawMessage:
		*into = e.Body
		return nil
	case *string:
		if e.format != "json" {
			*into = string(e.Body)
			return nil
		}
	case *any:
		switch e.format {
		case "text":
			*into = string(e.Body)
			return nil
		case "binary":
			*into = e.Body
			return nil
		}
	}
	if e.format == "none" {
		return nil
	}
	var err error
	if e.format == "text" {
		err = unmarshal(jsonOf(string(e.Body)), into)
	}
	if e.format != "text" || err != nil && json.Valid(e.Body) {
		err = unmarshal(e.Body, into)
	}
	if err != nil {
		return fmt.Errorf("aqueduct: the %s data of event %d does not fit %T: %w", or(e.format, "json"), e.Seq, into, err)
	}
	return nil
}

// unmarshal is json.Unmarshal without the rounding of numbers.
func unmarshal(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err := decoder.Decode(into)
	if err == nil && len(bytes.TrimSpace(text[decoder.InputOffset():])) > 0 {
		return errors.New("more follows the JSON value")
	}
	return err
}

// listed is an event in a node's answer.
type listed struct {
	warned
	Seq        uint64
	AcceptedUs int64 `json:"accepted_us"`
	Event      map[string]json.RawMessage
	Body       []byte `json:"body_base64"`
	Format     string `json:"data_format"`
}

func (l *listed) isOfNode() bool { return l.Event != nil }

var jsonType = regexp.MustCompile(`(?i)^[^;]*[/+]json\s*(;|$)`)

// event reads values that were parsed as JSON before, so it meets no errors.
func (l *listed) event() Event {
	e := Event{Seq: l.Seq, AcceptedAt: time.UnixMicro(l.AcceptedUs), Body: l.Body, format: l.Format}
	e.Attributes = make(map[string]any, len(l.Event))
	for name, raw := range l.Event {
		switch {
		case name == "data" || name == "data_base64":
		case raw[0] == '"' && bytes.IndexByte(raw, '\\') < 0:
			e.Attributes[name] = string(raw[1 : len(raw)-1])
		default:
			var value any
			_ = unmarshal(raw, &value)
			e.Attributes[name] = value
		}
	}
	e.ID = e.attribute("id")
	e.Source = e.attribute("source")
	e.Type = e.attribute("type")
	e.Subject = e.attribute("subject")
	e.Key = e.attribute("partitionkey")
	e.ContentType = e.attribute("datacontenttype")
	data := l.Event["data"]
	switch {
	case e.format != "":
	case l.Event["data_base64"] != nil:
		e.format = "binary"
		_ = json.Unmarshal(l.Event["data_base64"], &e.Body)
	case data == nil:
		e.format = "none"
	case data[0] == '"' && e.ContentType != "" && !jsonType.MatchString(e.ContentType):
		var text string
		_ = json.Unmarshal(data, &text)
		e.format = "text"
		e.Body = []byte(text)
	default:
		e.format = "json"
		e.Body = data
	}
	return e
}

func (l *listed) eventOrNil() *Event {
	if l == nil {
		return nil
	}
	event := l.event()
	return &event
}

// key is the event's key as the cluster compares it. Another program may have given a number or a flag.
func (l *listed) key() (key string) {
	if raw := l.Event["partitionkey"]; raw != nil && json.Unmarshal(raw, &key) != nil {
		return string(raw)
	}
	return key
}

func (e *Event) attribute(name string) string {
	text, _ := e.Attributes[name].(string)
	return text
}

type object = map[string]any

// marshal is json.Marshal without the escapes for HTML.
func marshal(value any) ([]byte, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n")), err
}

// jsonOf writes a value that consists of the package's own texts and numbers, which cannot fail.
func jsonOf(value any) []byte {
	text, _ := marshal(value)
	return text
}

func newID() string {
	var b [16]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(err)
	}
	return fmt.Sprintf("%x-%x-4%03x-%x-%x", b[:4], b[4:6], int(b[6]&15)<<8|int(b[7]), []byte{b[8]&63 | 128, b[9]}, b[10:])
}

// encode writes an event. It refuses what would lose or change it. The client may be nil.
func (c *Client) encode(ctx context.Context, data any, options *PublishOptions) (id string, event []byte, err error) {
	o := or(options, &PublishOptions{})
	if id = o.ID; id == "" {
		id = newID()
	}
	members := object{"specversion": "1.0", "id": id, "source": or(o.Source, "aqueduct-client"), "type": or(o.Type, "event")}
	member, body, contentType, err := encodeData(data, o.ContentType)
	if err != nil {
		return "", nil, fmt.Errorf("aqueduct: the data cannot be encoded: %w", err)
	}
	maps.Copy(members, object{"subject": o.Subject, "partitionkey": o.Key, "datacontenttype": contentType, "aqpriority": o.Priority})
	maps.DeleteFunc(members, func(_ string, value any) bool { return value == "" || value == 0 })
	now := time.Now()
	start := now.Add(o.Delay)
	if !o.At.IsZero() {
		if o.Delay != 0 {
			return "", nil, errors.New("aqueduct: give either At or Delay")
		}
		start = o.At
	}
	if start != now {
		members["aqstartms"] = strconv.FormatInt(max(start.UnixMilli(), 1), 10)
	}
	if o.ExpiresIn != 0 {
		if o.ExpiresIn <= max(start.Sub(now), 0) {
			return "", nil, errors.New("aqueduct: ExpiresIn is so short that the event expires before it is due")
		}
		members["aqtimeoutms"] = max(o.ExpiresIn.Milliseconds(), 1)
	}
	for name, value := range o.Attributes {
		if members[name] != nil || name == "data" || name == "data_base64" {
			return "", nil, fmt.Errorf("aqueduct: %q cannot be in Attributes, because the data or an option sets it", name)
		}
		members[name] = value
	}
	if c != nil && c.propagate != nil {
		for name, value := range c.propagate(ctx) {
			if members[name] == nil {
				members[name] = value
			}
		}
	}
	for name, value := range members {
		if text, _ := value.(string); !utf8.ValidString(text) {
			return "", nil, fmt.Errorf("aqueduct: the attribute %q is not UTF-8", name)
		}
	}
	head, err := marshal(members)
	if err != nil {
		return "", nil, fmt.Errorf("aqueduct: Attributes cannot be encoded: %w", err)
	}
	// The body is added by hand, because the encoder would compact it.
	return id, fmt.Appendf(head[:len(head)-1], `,"%s":%s}`, member, body), nil
}

func encodeData(data any, given string) (member string, body []byte, contentType string, err error) {
	switch data := data.(type) {
	case []byte:
		body, err = marshal(append([]byte{}, data...))
		return "data_base64", body, given, err
	case string:
		if jsonType.MatchString(given) {
			return encodeData(json.RawMessage(data), given)
		}
		if !utf8.ValidString(data) {
			return "", nil, "", errors.New("the string is not UTF-8; give it as a []byte")
		}
		return "data", jsonOf(data), or(given, "text/plain; charset=utf-8"), nil
	case json.RawMessage:
		if body = data; !json.Valid(data) || !utf8.Valid(data) {
			err = errors.New("it is not valid JSON")
		}
	default:
		body, err = marshal(data)
	}
	return "data", body, or(given, "application/json"), err
}

func jsonList(items [][]byte) []byte {
	return fmt.Appendf(nil, "[%s]", bytes.Join(items, []byte(",")))
}
