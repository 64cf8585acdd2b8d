package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
	"warren/management/client/clienttest"
)

// startUnreadyNode starts a fake node that fails the given number of readiness checks, and returns its URL.
func startUnreadyNode(t *testing.T, code api.ReadinessCode, failedChecks int32) (url string) {
	var probes atomic.Int32
	srv := httptest.NewServer(clienttest.WithIdentity(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			probes.Add(1)
		}
		if r.URL.Path != "/healthz" && failedChecks > 0 && probes.Load() <= failedChecks {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintf(w, `{"reason":"not ready","code":%q}`, code)
			return
		}
		fmt.Fprint(w, "{}")
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}

func writeControlFile(t *testing.T, dir, url string) {
	t.Helper()
	b, err := json.Marshal(api.ControlFile{Node: "a", URL: url, Secret: "s", Level: meta.LevelNewest})
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, api.ControlFileName), b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// hookWriter calls a function on its first write.
type hookWriter struct {
	text         strings.Builder
	onFirstWrite func()
}

func (w *hookWriter) Write(b []byte) (int, error) {
	if w.text.Len() == 0 && w.onFirstWrite != nil {
		w.onFirstWrite()
	}
	return w.text.Write(b)
}

// restoreEmptyBackup restores an empty backup through the node of a data directory.
func restoreEmptyBackup(ctx context.Context, dir string, out *hookWriter) error {
	return restoreDefinitions(ctx, "{}", Line{Nodes: client.Nodes{DataDir: dir}, Out: out})
}

// restoreDefinitions restores a backup without messages.
func restoreDefinitions(ctx context.Context, text string, l Line) error {
	var file bytes.Buffer
	w := backup.NewWriter(&file, 1)
	if err := w.Definitions([]byte(text)); err != nil {
		return err
	}
	if _, err := w.End(); err != nil {
		return err
	}
	l.Command, l.Args, l.In = Find("restore"), []string{stdioPath}, &file
	return l.Run(ctx)
}

func TestRestoreActivatesLinksOnlyOnRequest(t *testing.T) {
	const a, b = `{"vhost":"a","component":"shovel","name":"s"}`, `{"vhost":"b","component":"federation-upstream","name":"u"}`
	for _, tt := range []struct {
		options                 map[string]string
		wantImport, wantWarning string
	}{
		{nil, "", "shovel 's' in vhost 'a', federation-upstream 'u' in vhost 'b'"},
		{map[string]string{"links": "true"}, `{"parameters":[` + a + "," + b + "]}", ""},
		{map[string]string{"links": "true", "vhost": "b"}, `{"parameters":[` + b + "]}", ""},
		{map[string]string{"links": "true", "dry-run": "true"}, "", ""},
	} {
		imports := make(chan string, 1)
		srv := httptest.NewServer(clienttest.WithIdentity(func(w http.ResponseWriter, r *http.Request) {
			var req api.Request
			if json.NewDecoder(r.Body).Decode(&req) == nil && req.Verb == "import_definitions" {
				imports <- req.Args[0]
			}
			fmt.Fprint(w, "{}")
		}))
		dir, warning := t.TempDir(), ""
		writeControlFile(t, dir, srv.URL)
		err := restoreDefinitions(t.Context(), `{"parameters":[`+a+","+b+`,{"vhost":"b","component":"vhost-limits"}]}`, Line{
			Nodes: client.Nodes{DataDir: dir}, Out: &hookWriter{}, Warn: func(text string) { warning += text },
			Options: tt.options, Explicit: map[string]bool{"vhost": tt.options["vhost"] != ""},
		})
		srv.Close()
		close(imports)
		if imported := <-imports; err != nil || imported != tt.wantImport || !strings.Contains(warning, tt.wantWarning) || (warning == "") != (tt.wantWarning == "") {
			t.Errorf("%v: imported %q, warned %q, error %v", tt.options, imported, warning, err)
		}
	}
}

func TestRestoreWaitsForDataDirectory(t *testing.T) {
	dir, url := filepath.Join(t.TempDir(), "fresh"), startUnreadyNode(t, api.CodeOther, 2)
	out := &hookWriter{onFirstWrite: func() { writeControlFile(t, dir, url) }}
	if err := restoreEmptyBackup(t.Context(), dir, out); err != nil || !strings.HasPrefix(out.text.String(), "Waiting up to ") {
		t.Errorf("error = %v, output = %q; want success after a waiting notice", err, &out.text)
	}
}

func TestRestoreDoesNotWaitForStartedNode(t *testing.T) {
	for code, failedChecks := range map[api.ReadinessCode]int32{"ready": 0, api.CodeMaintenance: 100, api.CodeAppStopped: 100} {
		dir, out := t.TempDir(), &hookWriter{}
		writeControlFile(t, dir, startUnreadyNode(t, code, failedChecks))
		err := restoreEmptyBackup(t.Context(), dir, out)
		if (err == nil) != (failedChecks == 0) || strings.Contains(out.text.String(), "Waiting") {
			t.Errorf("%s: error = %v, output = %q; want a result without waiting", code, err, &out.text)
		}
	}
}

func TestRestoreErrorNamesDataDirectory(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	dir := filepath.Join(t.TempDir(), "typo")
	if err := restoreEmptyBackup(ctx, dir, &hookWriter{}); err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("error = %v, want the directory and --data-dir in it", err)
	}
}
