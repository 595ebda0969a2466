package aqueduct

import "regexp"

var quotaOfProtocol18 = regexp.MustCompile(`(?:^|: )quota '([^']+)' has reached its max_`)

// errorCause is the reason for an error whose code has several.
type errorCause struct{ Kind, Name string }

// quota returns the name of the quota that has refused a request, or "".
// Nothing else reads the text of a node's message.
func (p *problem) quota() string {
	if p.Cause == nil { // A node of 0.6.0 sends no cause.
		if found := quotaOfProtocol18.FindStringSubmatch(p.Message); found != nil {
			return found[1]
		}
	} else if p.Cause.Kind == "quota" {
		return p.Cause.Name
	}
	return ""
}
