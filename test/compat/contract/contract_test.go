// Package contract sends the same requests to the HTTP APIs of RabbitMQ and Warren after the same setup.
// RabbitMQ's responses are recorded in testdata below each request, so the comparison needs no RabbitMQ.
// `make rabbitmq NAME=contract` records them again.
package contract

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/test/harness"
)

// rabbitEnv holds the HTTP API address of a RabbitMQ whose responses are to be recorded. It must be a fresh
// broker, because the requests modify vhosts, users and definitions.
const rabbitEnv = "CONTRACT_RABBITMQ"

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestHTTPAPIMatchesRabbitMQ(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d request files, %v", len(files), err)
	}
	rabbitURL := strings.TrimSuffix(os.Getenv(rabbitEnv), "/")
	var cl *client
	if rabbitURL != "" {
		cl = newClient(t, rabbitURL)
	} else {
		t.Setenv("WARREN_METRICS_LISTEN", "127.0.0.1:0")
		cl = newClient(t, harness.Start(t, 3).Node(2).HTTP())
	}
	cl.deleteLeftovers()
	cl.setUp()
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all, err := parseRequests(string(text))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			for i := range all {
				if rabbitURL != "" {
					all[i].want = cl.do(t, &all[i])
				} else if diffs := cl.compare(t, &all[i]); len(diffs) > 0 {
					t.Errorf("%s\n  %s", all[i].line, strings.Join(diffs, "\n  "))
				}
			}
		})
		if rabbitURL != "" {
			if err := os.WriteFile(file, []byte(formatFile(all)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	if rabbitURL != "" {
		cl.deleteLeftovers()
	}
}

// request is an HTTP request and its recorded response.
type request struct {
	preamble string // the comments and empty lines that precede the request
	line     string
	method   string
	path     string
	user     string // "" for no login
	header   [2]string
	body     string
	want     response
}

// response is the part of an HTTP response that the contract covers.
type response struct {
	status  int
	headers []string // as "Name: value"
	fields  fields
}

// parseRequests parses a file of requests. A request is a line
//
//	> GET /api/overview as watch If-None-Match=x {"the": "body"}
//
// in which only the method and path are required. It is followed by the response: the status and headers,
// then the fields of the body.
func parseRequests(text string) (requests []request, err error) {
	preamble := ""
	var q *request
	for line := range strings.Lines(text) {
		trimmed := strings.TrimRight(line, "\n")
		switch {
		case strings.HasPrefix(trimmed, "> "):
			requests = append(requests, request{preamble: preamble, line: strings.TrimPrefix(trimmed, "> "), user: "admin"})
			q, preamble = &requests[len(requests)-1], ""
			if err := q.parseLine(strings.TrimPrefix(trimmed, "> ")); err != nil {
				return nil, err
			}
		case trimmed == "" || strings.HasPrefix(trimmed, "#"):
			preamble += line
		case q == nil:
			return nil, fmt.Errorf("%q precedes the first request", trimmed)
		case strings.HasPrefix(trimmed, "  "):
			q.want.fields = append(q.want.fields, parseFields(trimmed)...)
		default:
			head, rest, _ := strings.Cut(trimmed, " ")
			if _, err := fmt.Sscan(head, &q.want.status); err != nil {
				return nil, fmt.Errorf("%q is not a status", trimmed)
			}
			if rest != "" {
				q.want.headers = strings.Split(rest, " | ")
			}
		}
	}
	return requests, nil
}

func (q *request) parseLine(line string) error {
	var rest string
	q.method, rest, _ = strings.Cut(line, " ")
	q.path, rest, _ = strings.Cut(rest, " ")
	if !strings.HasPrefix(q.path, "/") {
		return fmt.Errorf("%q has no path", line)
	}
	if user, ok := strings.CutPrefix(rest, "as "); ok {
		q.user, rest, _ = strings.Cut(user, " ")
		if q.user == "nobody" {
			q.user = ""
		}
	}
	if name, value, ok := strings.Cut(rest, "="); ok && http.CanonicalHeaderKey(name) == name && !strings.ContainsAny(name, " {[\"") {
		value, rest, _ = strings.Cut(value, " ")
		q.header = [2]string{name, value}
	}
	q.body = rest
	return nil
}

// formatFile is the inverse of parse.
func formatFile(all []request) string {
	var b bytes.Buffer
	for _, q := range all {
		fmt.Fprintf(&b, "%s%s\n%d", q.preamble, "> "+q.line, q.want.status)
		if len(q.want.headers) > 0 {
			fmt.Fprintf(&b, " %s", strings.Join(q.want.headers, " | "))
		}
		b.WriteString("\n" + q.want.fields.String())
	}
	return b.String()
}

// A GET is polled until it matches, because a group can briefly lack a leader, which fails health checks.
// pollsMax limits the polls of a whole run, so that many real differences fail as soon as one.
const pollInterval, pollsMax = 100 * time.Millisecond, 600

// compare sends a request and returns the differences from the recorded response.
func (cl *client) compare(t *testing.T, q *request) []string {
	t.Helper()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		diffs := compare(q, cl.do(t, q))
		if len(diffs) == 0 || q.method != http.MethodGet || cl.polls >= pollsMax {
			return diffs
		}
		cl.polls++
		<-ticker.C
	}
}

// compare returns the differences between got and the recorded response, except for known ones.
func compare(q *request, got response) (diffs []string) {
	want := q.want
	if want.status == http.StatusInternalServerError { // Warren must not reproduce RabbitMQ's internal errors
		if got.status >= want.status {
			diffs = append(diffs, fmt.Sprintf("status %d", got.status))
		}
		return diffs
	}
	if got.status != want.status && !isKnownDifference(q.line, "HTTP status") {
		return []string{fmt.Sprintf("status %d, want %d: %s", got.status, want.status, strings.TrimSpace(got.fields.String()))}
	}
	for _, h := range want.headers {
		if !slices.Contains(got.headers, h) && !isKnownDifference(q.line, h) {
			diffs = append(diffs, fmt.Sprintf("headers %q, want %q", got.headers, h))
		}
	}
	return append(diffs, want.fields.compare(got.fields, func(key string) bool { return isKnownDifference(q.line, key) })...)
}
