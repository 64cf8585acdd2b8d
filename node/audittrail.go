package node

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"warren/internal/safetext"
	"warren/mq"
)

const (
	// loginLogInterval is how often an HTTP login is written for the same user and address. Most tools log in
	// with every request.
	loginLogInterval = time.Hour
	loginsMax        = 1000 // number of logins tracked for loginLogInterval
	// textBytesMax is the maximum length of each client-controlled string.
	textBytesMax = 1000
)

// auditTrail records the events that matter for security: logins, refusals and changes. It is safe for concurrent use.
type auditTrail struct {
	// Observe, if set before the first event, receives each event without its secrets, also those that are not written.
	Observe func(mq.Event)

	node string
	w    io.Writer

	mu     sync.Mutex
	logins map[loginKey]time.Time // when each HTTP login was last written
}

type loginKey struct{ user, host string }

// newAuditTrail returns the trail of a node. It writes each event to w with one Write call. w may be nil.
func newAuditTrail(node string, w io.Writer) *auditTrail {
	return &auditTrail{node: node, w: w, logins: map[loginKey]time.Time{}}
}

type eventJSON struct {
	Time    string         `json:"time"`
	Node    string         `json:"node"`
	What    string         `json:"what"`
	Who     string         `json:"who"`
	Address string         `json:"address"`
	Via     string         `json:"via"`
	VHost   string         `json:"vhost,omitempty"`
	Object  string         `json:"object,omitempty"`
	Detail  string         `json:"detail,omitempty"`
	Outcome mq.EventResult `json:"outcome"`
	Reason  string         `json:"reason,omitempty"`
}

// Record records an event with the current time.
func (t *auditTrail) Record(e mq.Event) {
	now := time.Now()
	for _, text := range []*string{&e.By.User, &e.VHost, &e.Object, &e.Detail, &e.Reason} {
		*text = truncate(safetext.Redact(*text))
	}
	if t.Observe != nil {
		t.Observe(e)
	}
	if t.w == nil || e.Result == mq.EventFailed || t.isRepeatedLogin(&e, now) {
		return
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b) // Encode appends a newline
	enc.SetEscapeHTML(false)
	_ = enc.Encode(eventJSON{ // encoding strings cannot fail
		Time: now.UTC().Format("2006-01-02T15:04:05.000Z"), Node: t.node, What: e.Action, Who: e.By.User, Address: e.By.Address, Via: e.By.Via,
		VHost: e.VHost, Object: e.Object, Detail: e.Detail, Outcome: e.Result, Reason: e.Reason,
	})
	_, _ = t.w.Write(b.Bytes()) // the error could only be logged, which is just as likely to fail
}

// isRepeatedLogin reports whether e is a successful HTTP login that was written recently.
func (t *auditTrail) isRepeatedLogin(e *mq.Event, now time.Time) bool {
	if e.Action != mq.ActionLogin || e.Result != mq.EventDone || e.By.Via != "http" {
		return false
	}
	host, _, _ := net.SplitHostPort(e.By.Address)
	t.mu.Lock()
	defer t.mu.Unlock()
	key := loginKey{e.By.User, host}
	if last, known := t.logins[key]; known && now.Sub(last) < loginLogInterval {
		return true
	}
	if len(t.logins) >= loginsMax {
		clear(t.logins)
	}
	t.logins[key] = now
	return false
}

// truncate shortens s to textBytesMax bytes and marks the cut with an ellipsis.
func truncate(s string) string {
	if len(s) <= textBytesMax {
		return s
	}
	return strings.ToValidUTF8(s[:textBytesMax], "") + "…"
}
