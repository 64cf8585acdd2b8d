package diagnosis

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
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
	// findingsPerClientMax is how many errors of a client have a finding each. The others share one.
	findingsPerClientMax = 3
)

// ViewAction is the action of a read by the web UI, which repeats it for as long as somebody looks at the page.
const ViewAction = "view"

// ClientError is a series of errors that have one user, object and cause.
type ClientError struct {
	Reason, Action            string
	VHost, ObjectType, Object string
	// Client is the user, or the host if the user is unknown: such a name may be a mistyped password.
	Client      string
	IsStranger  bool // the user is unknown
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

// quotation matches a name in quotes. An apostrophe within a word begins none.
var quotation = regexp.MustCompile(`(?s)"(?:[^"\\]|\\.)*"|\B'.*?'\B`)

// WithoutQuotations returns a cause without the names that it quotes.
func WithoutQuotations(cause string) string { return quotation.ReplaceAllLiteralString(cause, "…") }

// Summary returns what the errors of a series have in common. Causes that differ only in their numbers, such as sizes or
// tags, are one.
func (e *ClientError) Summary() (object, cause string) {
	object, cause = e.Object, e.Cause

	// A limit stops whichever object comes next, and the broker names a queue anew for each attempt.
	if e.Reason == LimitReached || strings.HasPrefix(object, "amq.gen-") {
		object, cause = "", WithoutQuotations(cause)
	}

	return object, strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, cause)
}

// id returns the name by which this error, and no other of its client or object, is accepted.
func (e *ClientError) id() string {
	object, cause := e.Summary()
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", []string{e.VHost, e.Client, e.Action, e.Reason, object, cause}))
	return fmt.Sprintf("%.40s/%s/%x", e.Client, e.Action, sum[:6])
}

// subject returns the object of the finding.
func (e *ClientError) subject() (objectType, object string) {
	if e.ObjectType == "" {
		return "user", e.Client
	}
	return e.ObjectType, e.Object
}

// Judge returns the level of the series, for the timeline and for its finding.
func (e *ClientError) Judge() Level {
	if e.LosesMessages() || e.persists() && !e.isQuestion() {
		return Warning
	}
	return Notice
}

// LosesMessages reports whether the action is the publish of a protocol in which clients need not wait for the result.
func (e *ClientError) LosesMessages() bool {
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
	case e.Action == ViewAction: // May I see this?
		return true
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
	var clients []Name
	byClient := map[Name][]*ClientError{}
	for i := range s.ClientErrors {
		e := &s.ClientErrors[i]
		client := Name{e.VHost, e.Client}
		if e.IsStranger { // they can have any number of hosts
			client.Name = ""
		}

		switch {
		case !e.continuesAt(s.Now), e.Level == Notice && !e.persists():
		case s.Acceptances.CoversError(e):
			findings = append(findings, e.finding())
		default:
			if byClient[client] == nil {
				clients = append(clients, client)
			}
			byClient[client] = append(byClient[client], e)
		}
	}

	// Each client's first finding precedes any client's second, because a report shows only the first of a kind.
	var byRank [findingsPerClientMax + 1][]Finding
	for _, client := range clients {
		for rank, f := range findingsOfClient(byClient[client]) {
			byRank[rank] = append(byRank[rank], f)
		}
	}
	return append(findings, slices.Concat(byRank[:]...)...)
}

// findingsOfClient returns the findings of a client's worst errors, and one for the rest.
func findingsOfClient(all []*ClientError) (findings []Finding) {
	slices.SortStableFunc(all, func(a, b *ClientError) int { return cmp.Compare(b.Count, a.Count) })

	// A flood of one sort must not hide the client's other errors.
	similar, ranks := map[[2]string]int{}, map[*ClientError]int{}
	for _, e := range all {
		ranks[e] = similar[[2]string{e.Action, e.Reason}]
		similar[[2]string{e.Action, e.Reason}]++
	}
	slices.SortStableFunc(all, func(a, b *ClientError) int { return cmp.Or(b.Level.severity()-a.Level.severity(), ranks[a]-ranks[b]) })

	for _, e := range all[:min(len(all), findingsPerClientMax+1)] {
		findings = append(findings, e.finding())
	}
	if rest := len(all) - findingsPerClientMax; rest > 1 {
		findings[findingsPerClientMax] = all[findingsPerClientMax].findingWithOthers(rest)
	}
	return findings
}

// findingWithOthers returns the finding for n errors, of which e is the worst. No command accepts them together.
func (e *ClientError) findingWithOthers(n int) Finding {
	f := Finding{Kind: FailingClient, Level: e.Level, VHost: e.VHost, ObjectType: "user", Object: e.Client}
	f.Phrase = newPhrase(textMoreErrors, Values{"n": n, "user": e.Client, "cause": strings.TrimSuffix(e.Cause, ".")})
	return f.withAdvice(adviceClientFails, ctlCommand("timeline", "--kind", "client_error", "--since", "1h"))
}

func (e *ClientError) finding() Finding {
	f := Finding{Kind: FailingClient, Level: e.Level, VHost: e.VHost, ErrorID: e.id()}
	f.ObjectType, f.Object = e.subject()

	text := textClientFails
	if e.LosesMessages() {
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
