package resource

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/management/api"
	"warren/mq"
)

// queuedMessage returns a message as a node reports it, with the first shownBytes bytes of its body.
func queuedMessage(position uint64, body string, shownBytes int) api.Message {
	m := api.Message{Position: position, State: "ready", PayloadBytes: len(body)}
	m.Show(append(mq.NewContent("x", "k", []byte{0, 0}, shownBytes), body[:shownBytes]...))
	return m
}

func TestBrowseByPosition(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	n.Messages = []api.Message{queuedMessage(3, "three", 5), queuedMessage(4, "für", 2), queuedMessage(9, "\xff\x00", 2)}
	h := handlerFor(n, "guest", "management")
	page := doRequest(t, h, "GET", "/api/warren/queues/%2F/q/messages?count=2", "", 200).(object)
	items := page["items"].([]any)
	if len(items) != 2 || page["next"] != 9.0 || page["scanned"] != 3.0 {
		t.Fatalf("page = %v, want 2 items, next 9 and 3 scanned", page)
	}
	if m := items[0].(object); m["position"] != 3.0 || m["payload"] != "three" || m["truncated"] != false || m["routing_key"] != "k" || m["payload_encoding"] != "string" {
		t.Errorf("first message = %v, want the complete message at position 3", m)
	}
	if m := items[1].(object); m["payload"] != "f" || m["truncated"] != true || m["payload_bytes"] != 4.0 || m["payload_encoding"] != "string" {
		t.Errorf("second message = %v, want the payload truncated at a character boundary", m)
	}
	lastPage := doRequest(t, h, "GET", "/api/warren/queues/%2F/q/messages?from=9&order=newest&search=a+b&truncate=7", "", 200).(object)
	if m := lastPage["items"].([]any)[0].(object); lastPage["next"] != nil || m["payload"] != "/wA=" || m["payload_encoding"] != "base64" {
		t.Errorf("last page = %v, want a base64 payload and no next position", lastPage)
	}
	if want := (api.Browse{From: 9, Newest: true, Count: browseCountDefault, BodyBytes: 7, Search: "a b"}); n.LastBrowse != want {
		t.Errorf("browse request = %+v", n.LastBrowse)
	}
}

func TestShowAndDownloadMessage(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	n.Messages = []api.Message{queuedMessage(3, "<b>three</b>", 12)}
	h := handlerFor(n, "guest", "management")
	if m := doRequest(t, h, "GET", "/api/warren/queues/%2F/q/messages/3", "", 200).(object); m["payload"] != "<b>three</b>" {
		t.Errorf("message = %v, want the payload unescaped", m)
	}
	doRequest(t, h, "GET", "/api/warren/queues/%2F/q/messages/2", "", 404)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/api/warren/queues/%2F/q/messages/3?download=1", nil))
	if w.Code != http.StatusOK || w.Body.String() != "<b>three</b>" || w.Header().Get("Content-Type") != "application/octet-stream" ||
		w.Header().Get("Content-Disposition") != "attachment; filename=q-3" || w.Header().Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("download = %d %v %s, want the payload as an attachment", w.Code, w.Header(), w.Body)
	}
}

func TestBrowseInvalidRequests(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	n.DeclareIn("secret", 1)
	h := handlerFor(n, "guest", "administrator")
	for _, suffix := range []string{
		"?count=0", "?count=501", "?count=x", "?order=up", "?from=-1", "?truncate=65537", "?search=" + strings.Repeat("x", searchBytesMax+1), "/0", "/x", "/3?download=maybe",
	} {
		if got := doRequest(t, h, "GET", "/api/warren/queues/%2F/q/messages"+suffix, "", 400).(object); got["reason"] == "" {
			t.Errorf("%s: response = %v, want a reason", suffix, got)
		}
	}
	doRequest(t, h, "GET", "/api/warren/queues/%2F/none/messages", "", 404)
	doRequest(t, h, "GET", "/api/warren/queues/%2F/secret/messages", "", 401)
	doRequest(t, h, "GET", "/api/warren/queues/%2F/secret/messages/1?download=1", "", 401)
}

func TestDownloadJSONPayloadFileName(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	n.Messages = []api.Message{queuedMessage(3, `{"a":1}`, 7)}
	w := httptest.NewRecorder()
	handlerFor(n, "guest", "management").ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/api/warren/queues/%2F/q/messages/3?download=1", nil))
	if got := w.Header().Get("Content-Disposition"); got != "attachment; filename=q-3.json" {
		t.Errorf("Content-Disposition = %q, want an attachment named q-3.json", got)
	}
}

func TestDeadLetterGroupsSortedBySize(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("a", 1)
	n.DeclareIn("b", 1)
	h := handlerFor(n, "guest", "management")
	groups := doRequest(t, h, "GET", "/api/warren/dead-letters", "", 200).(object)["groups"].([]any)
	if g := groups[0].(object); len(groups) != 2 || g["queue"] != "b" || g["origin_missing"] != true {
		t.Errorf("groups = %v, want two, the first for the missing queue b", groups)
	}
	groups = doRequest(t, h, "GET", "/api/warren/dead-letters/%2F?queue=a", "", 200).(object)["groups"].([]any)
	if len(groups) != 1 || groups[0].(object)["queue"] != "a" {
		t.Errorf("groups filtered by queue = %v, want only queue a", groups)
	}
	doRequest(t, h, "GET", "/api/warren/dead-letters/none", "", 404)
}
