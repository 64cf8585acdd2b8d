// Package audit keeps what a security team asks about: log-ins, refusals and changes. It does
// not know where events come from, or which file they go to.
package audit

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"warren/internal/safetext"
	"warren/management/api"
	"warren/mq"
)

const (
	// loginLogInterval is how often a log-in over HTTP is written for one user and address: most
	// tools log in with each request.
	loginLogInterval = time.Hour
	loginsMax        = 1000 // that are remembered for it
	// textBytesMax is how much is kept of each text that a client can choose.
	textBytesMax = 1000
)

// Trail writes events down, and remembers refusals. Any number of goroutines may use it.
type Trail struct {
	node string
	w    io.Writer

	mu       sync.Mutex          // guards what follows
	logins   map[login]time.Time // over HTTP, when they were written last
	refusals []api.Refusal       // the oldest first
}

type login struct{ user, host string }

// New returns the trail of a node. Each event is one Write; to is nil for none.
func New(node string, w io.Writer) *Trail {
	return &Trail{node: node, w: w, logins: map[login]time.Time{}}
}

// line is an event as it is written.
type line struct {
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

// Note takes an event that happens now.
func (t *Trail) Note(e mq.Event) {
	now := time.Now()
	for _, text := range []*string{&e.By.User, &e.VHost, &e.Object, &e.Detail, &e.Reason} {
		*text = truncate(safetext.Redact(*text))
	}
	if e.Result == mq.EventRefused {
		t.recordRefusal(&e, now)
	}
	if t.w == nil || t.isRepeatedLogin(&e, now) {
		return
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b) // which ends the line
	enc.SetEscapeHTML(false)
	_ = enc.Encode(line{ // texts have a JSON form
		Time: now.UTC().Format("2006-01-02T15:04:05.000Z"), Node: t.node, What: e.Action, Who: e.By.User, Address: e.By.Address, Via: e.By.Via,
		VHost: e.VHost, Object: e.Object, Detail: e.Detail, Outcome: e.Result, Reason: e.Reason,
	})
	_, _ = t.w.Write(b.Bytes()) // nobody could be told but the log, which is as likely to fail
}

// isRepeatedLogin reports whether an event is a log-in that was written of late.
func (t *Trail) isRepeatedLogin(e *mq.Event, now time.Time) bool {
	if e.Action != mq.ActionLogin || e.Result != mq.EventDone || e.By.Via != "http" {
		return false
	}
	host, _, _ := net.SplitHostPort(e.By.Address)
	t.mu.Lock()
	defer t.mu.Unlock()
	key := login{e.By.User, host}
	if last, known := t.logins[key]; known && now.Sub(last) < loginLogInterval {
		return true
	}
	if len(t.logins) >= loginsMax {
		clear(t.logins)
	}
	t.logins[key] = now
	return false
}

// truncate shortens a text.
func truncate(s string) string {
	if len(s) <= textBytesMax {
		return s
	}
	return strings.ToValidUTF8(s[:textBytesMax], "") + "…"
}
