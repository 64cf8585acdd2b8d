package management

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
	"warren/management/openapi/openapitest"
	"warren/management/page"
)

// patternList is a router that only records its patterns.
type patternList []string

func (l *patternList) Handle(pattern string, _ http.Handler) { *l = append(*l, pattern) }

func (l *patternList) HandleFunc(pattern string, _ func(http.ResponseWriter, *http.Request)) {
	*l = append(*l, pattern)
}

func TestOpenAPIMatchesRouter(t *testing.T) {
	d, s := openapitest.Load(t), NewServer(newSource(managementtest.SampleNode()), "0.1.0", slog.New(slog.DiscardHandler))
	var registered patternList
	s.register(&registered, "0.1.0")
	undocumented := []string{
		"GET /{$}", "GET " + page.Prefix, "GET " + signInCallbackPath, // the web UI
		"POST " + api.ControlPath, "POST " + api.BackupPath, "POST " + api.BackupStoredPath, "POST " + api.RestorePath, "POST " + api.ComparePath, "POST " + api.StandbyFeedPath, // private to the warren program
	}
	for _, pattern := range registered {
		if d.Operation(pattern) == nil && !slices.Contains(undocumented, pattern) {
			t.Errorf("%s is missing from management/openapi/openapi.json", pattern)
		}
	}
	parameter := regexp.MustCompile(`\{\w+\}`)
	for _, o := range d.Operations() {
		w := httptest.NewRecorder() // package resource lists the methods of its paths in response to OPTIONS
		s.handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodOptions, parameter.ReplaceAllString(o.Path, "1"), nil))
		if !slices.Contains(registered, o.Pattern()) && (w.Code != http.StatusOK || !strings.Contains(w.Header().Get("Allow"), o.Method)) {
			t.Errorf("%s is documented, but not served", o.Pattern())
		}
	}
}
