package diagnosis

import (
	"cmp"
	"strings"
	"time"

	"warren/management/role"
)

// The reasons of a ClientError.
const (
	LoginRefused       = "login_refused"
	AccessRefused      = "access_refused"
	LimitReached       = "limit_reached"
	NotFound           = "not_found"
	PreconditionFailed = "precondition_failed"
	ResourceLocked     = "resource_locked"
	InvalidRequest     = "invalid_request"
)

const (
	// ClientErrorGap is the longest pause within a ClientError. Supervisors restart a failing program at least this often.
	ClientErrorGap = 6 * time.Minute
	// An error persists once it has occurred this often, for this long. A reconnection or a person's typo does not.
	persistentCount = 5
	persistentFor   = 10 * time.Second
	// clientErrorHoldMin is how long a finding outlasts the latest error.
	clientErrorHoldMin = time.Minute
)

// ClientError is a series of errors that have one user, object and cause.
type ClientError struct {
	Reason, Action            string
	VHost, ObjectType, Object string
	// Client is the user, or the host if the user is unknown: such a name may be a mistyped password.
	Client      string
	Cause       string
	Count       uint64
	First, Last time.Time
	// Level is the worst that Judge has returned for the series.
	Level Level
}

// ClientErrors has the errors of clients. See timeline.Service.
type ClientErrors interface {
	RecentClientErrors(v role.View, vhost string) []ClientError
}

// Judge returns the level of the series, for the timeline and for its finding.
func (e *ClientError) Judge() Level {
	if e.losesMessages() || e.persists() && !e.isQuestion() {
		return Warning
	}
	return Notice
}

// losesMessages reports whether the action is the publish of a protocol in which clients need not wait for the result.
func (e *ClientError) losesMessages() bool {
	switch e.Action {
	case "basic.publish", "transfer", "PUBLISH", "SEND", "publish":
		return true
	}
	return false
}

func (e *ClientError) persists() bool {
	return e.Count >= persistentCount && e.Last.Sub(e.First) >= persistentFor
}

// isQuestion reports whether healthy applications provoke the error, because it answers a question.
func (e *ClientError) isQuestion() bool {
	switch {
	case e.Reason == ResourceLocked: // Am I the leader?
		return true
	case e.Reason == AccessRefused: // The same, with an exclusive consumer. A missing permission has an object.
		return e.Action == "basic.consume" && e.Object == ""
	case e.Reason == NotFound: // Does it exist?
		return strings.HasSuffix(e.Action, ".declare")
	}
	return e.Reason == PreconditionFailed && strings.HasSuffix(e.Action, ".delete") // Is it unused?
}

// continuesAt reports whether the next error of the series may still be due.
func (e *ClientError) continuesAt(now time.Time) bool {
	interval := e.Last.Sub(e.First) / time.Duration(max(e.Count, 2)-1)
	return now.Sub(e.Last) < min(max(clientErrorHoldMin, 2*interval), ClientErrorGap)
}

// clientErrorFindings reports the errors that go on. Those that are rare and harmless are only in the timeline.
func (s *State) clientErrorFindings() (findings []Finding) {
	for i := range s.ClientErrors {
		e := &s.ClientErrors[i]
		if e.continuesAt(s.Now) && (e.Level != Notice || e.persists()) {
			findings = append(findings, e.finding())
		}
	}
	return findings
}

func (e *ClientError) finding() Finding {
	f := Finding{Kind: FailingClient, Level: e.Level, VHost: e.VHost, ObjectType: e.ObjectType, Object: e.Object}
	if e.ObjectType == "" {
		f.ObjectType, f.Object = "user", e.Client
	}

	text := textClientFails
	if e.losesMessages() {
		text = textPublishesRefused
	}
	f.Phrase = newPhrase(text, Values{"n": e.Count, "user": e.Client, "action": e.Action, "cause": strings.TrimSuffix(e.Cause, ".")})

	advice := cmp.Or(map[string]string{
		LoginRefused:  adviceLoginRefused,
		AccessRefused: adviceAccessRefused,
		LimitReached:  adviceLimitReached,
		NotFound:      adviceNotFound,
	}[e.Reason], adviceClientFails)
	return f.withAdvice(advice, ctlCommand("timeline", "--kind", "client_error", "--since", "1h"))
}
