package management

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/management/definitions"
	"warren/management/managementtest"
	"warren/mq"
)

// runCtl runs a CLI command against a local server for n, and returns its standard output.
func runCtl(t *testing.T, n *managementtest.Node, stdin, name string, options map[string]string, args ...string) (stdout string, err error) {
	t.Helper()
	stdout, _, err = runCtlWithWarnings(t, n, stdin, name, options, args...)
	return stdout, err
}

// runCtlWithWarnings is like runCtl, but also returns the standard error.
func runCtlWithWarnings(t *testing.T, n *managementtest.Node, stdin, name string, options map[string]string, args ...string) (stdout, warnings string, err error) {
	t.Helper()
	srv := httptest.NewServer(NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler)
	defer srv.Close()
	var out bytes.Buffer
	l := command.Line{
		Command: command.Find(name), Args: args, Options: map[string]string{"vhost": "/", "quiet": "false", "silent": "false", "dry-run": "false"},
		Explicit: map[string]bool{}, Nodes: client.Nodes{Wanted: srv.URL, User: "ann", Password: "ann"}, In: strings.NewReader(stdin), Out: &out,
		Program: "warren ctl", Warn: func(text string) { warnings += text + "\n" },
	}
	maps.Copy(l.Options, options)
	for o := range options {
		l.Explicit[o] = true
	}
	err = l.Run(t.Context())
	return out.String(), warnings, err
}

// nodeWithMessages returns a node with two messages in each of its queues a and b.
func nodeWithMessages() *managementtest.Node {
	n := &managementtest.Node{Tags: map[string][]string{"ann": {"administrator"}}}
	for _, name := range []string{"a", "b"} {
		n.DeclareIn(name, 1)
		for seq := range mq.Seq(2) {
			m := mq.Stored{Seq: seq + 1, Priority: 2, Content: append(mq.NewContent("", name, []byte{0, 0}, 1), name...)}
			n.StoredMessages = append(n.StoredMessages, managementtest.StoredMessage{Queue: n.View().Queue("/", name).ID, Message: m})
		}
	}
	return n
}

// byQueue returns the messages of each queue in their order. Queues are restored concurrently.
func byQueue(n *managementtest.Node) map[mq.QueueID][]mq.Stored {
	queues := map[mq.QueueID][]mq.Stored{}
	for _, m := range n.StoredMessages {
		queues[m.Queue] = append(queues[m.Queue], m.Message)
	}
	return queues
}

func TestBackupRestoreRoundTrip(t *testing.T) {
	n, dir := nodeWithMessages(), t.TempDir()
	file := filepath.Join(dir, "x")
	if out, err := runCtl(t, n, "", "backup", nil, file); err != nil || !strings.HasPrefix(out, "Backed up all definitions, and 4 messages from 2 non-empty queues, to "+file) {
		t.Fatalf("backup = %q, %v; want a summary of 4 messages", out, err)
	}
	target := nodeWithMessages()
	target.StoredMessages = nil
	if out, err := runCtl(t, target, "", "restore", nil, file); err != nil || out != "4 messages restored; 0 skipped as already restored.\n" || !reflect.DeepEqual(byQueue(target), byQueue(n)) {
		t.Errorf("%q, %v: got %v, want %v", out, err, target.StoredMessages, n.StoredMessages)
	}
	target.StoredMessages = nil
	if _, err := runCtl(t, target, "", "restore", nil, file, "b"); err != nil || !reflect.DeepEqual(target.StoredMessages, n.StoredMessages[2:]) {
		t.Errorf("%v: got %v, want those of b", err, target.StoredMessages)
	}
	target.StoredMessages = nil
	if out, err := runCtl(t, target, "", "restore", map[string]string{"dry-run": "true"}, file); err != nil || out != "Nothing was changed.\n4 messages would be restored, except any that were already restored from this backup.\n" || target.StoredMessages != nil {
		t.Errorf("dry run = %q, %v, stored %v; want a summary and no messages stored", out, err, target.StoredMessages)
	}
	backupData, err := runCtl(t, n, "", "backup", nil, "-")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := runCtl(t, target, backupData, "restore", map[string]string{"vhost": "/"}, "-"); err != nil || len(target.StoredMessages) != 4 {
		t.Errorf("restore from stdin: %v, %v", err, target.StoredMessages)
	}
	for wantErr, args := range map[string][]string{"no queue 'c' in vhost '/'": {file, "c"}, "no such file": {file + "x"}} {
		if _, err := runCtl(t, target, "", "restore", nil, args...); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("restore %q: unexpected error %v", args, err)
		}
	}
	empty := &managementtest.Node{Tags: n.Tags} // the fake Declare creates no queue
	if _, err := runCtl(t, empty, "", "restore", nil, file); err == nil || !strings.Contains(err.Error(), "queue 'b' in vhost '/'") {
		t.Errorf("without the queues: %v", err)
	}
}

func TestImportLargeDefinitions(t *testing.T) {
	n := &managementtest.Node{Tags: map[string][]string{"ann": {"administrator"}}}
	file := `{"queues":[{"name":"q"}` + strings.Repeat(" ", 16<<20) + `]}`
	if _, err := runCtl(t, n, file, "import_definitions", nil, "-"); err != nil || len(n.DeclaredOps) != 1 {
		t.Errorf("err = %v, declared %v, want one declaration", err, n.DeclaredOps)
	}
}

func TestFailedBackupKeepsPreviousFile(t *testing.T) {
	n, dir := nodeWithMessages(), t.TempDir()
	file := filepath.Join(dir, "x")
	if err := os.WriteFile(file, []byte("the last one"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.CaptureErr = errors.New("node2 was restarted")
	if _, err := runCtl(t, n, "", "backup", nil, file); err == nil || !strings.Contains(err.Error(), "node2 was restarted") {
		t.Errorf("backup error = %v, want the capture error", err)
	}
	b, _ := os.ReadFile(file)
	if entries, _ := os.ReadDir(dir); len(entries) != 1 || string(b) != "the last one" {
		t.Errorf("files = %v, content = %q, want only the previous backup", entries, b)
	}
}

func TestBackupReplacesOnlyRegularFiles(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "x"), filepath.Join(dir, "link")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Symlink("x", link)); err != nil {
		t.Skip(err) // symlinks need privileges on Windows
	}
	if _, err := runCtl(t, nodeWithMessages(), "", "backup", nil, link); err != nil {
		t.Fatal(err)
	}
	if linkTarget, err := os.Readlink(link); err != nil || linkTarget != "x" {
		t.Errorf("link target = %q, %v, want x", linkTarget, err)
	}
	if info, err := os.Stat(file); err != nil || info.Size() == 0 {
		t.Errorf("backup was not written to the link target: %v", err)
	}
	socket := filepath.Join(dir, "s") // a special file, like /dev/null
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := runCtl(t, nodeWithMessages(), "", "backup", nil, socket); err == nil || !strings.Contains(err.Error(), "neither a regular file nor a directory") {
		t.Errorf("backup to a socket: error = %v, want a file type error", err)
	}
	if info, err := os.Stat(socket); err != nil || info.Mode().IsRegular() {
		t.Errorf("socket was replaced: %v, %v", err, info)
	}
}

func TestRestoreKeepsCallersCredentials(t *testing.T) {
	source, file := nodeWithMessages(), filepath.Join(t.TempDir(), "x")
	for _, user := range []string{"ann", "bob"} {
		source.Apply(meta.UserPut{Name: user, PasswordHash: meta.HashPassword([4]byte{1}, "the backup's")})
	}
	if _, err := runCtl(t, source, "", "backup", nil, file); err != nil {
		t.Fatal(err)
	}
	target := nodeWithMessages()
	for _, user := range []string{"ann", "bob"} {
		target.Apply(meta.UserPut{Name: user, PasswordHash: meta.HashPassword([4]byte{2}, "its own"), Tags: []string{"administrator"}})
	}
	if _, err := runCtl(t, target, "", "restore", nil, file); err != nil {
		t.Fatal(err)
	}
	if ann := target.View().User("ann"); !ann.CheckPassword("its own") || len(ann.Tags) != 1 {
		t.Errorf("restoring user was changed to %+v", ann)
	}
	if !target.View().User("bob").CheckPassword("the backup's") {
		t.Error("bob does not have the password of the backup")
	}
}

func TestRestoreCorruptBackupChangesNothing(t *testing.T) {
	valid, err := runCtl(t, nodeWithMessages(), "", "backup", nil, "-")
	if err != nil {
		t.Fatal(err)
	}
	target := nodeWithMessages()
	target.StoredMessages = nil
	for _, b := range []string{valid[:len(valid)-1], valid[:len(valid)/2] + "x" + valid[len(valid)/2+1:], "", "{}"} {
		var e *client.Error
		if _, err := runCtl(t, target, b, "restore", nil, "-"); !errors.As(err, &e) || e.Exit != api.ExitData || !strings.HasSuffix(e.Text, "Nothing was changed.") || target.StoredMessages != nil || target.DeclaredOps != nil {
			t.Errorf("restore error = %v, stored %v; want a data error and no changes", err, target.StoredMessages)
		}
	}
}

func TestBackupRetention(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"warren-20250101T000000Z.backup", "warren-20250102T000000Z.backup", "mine"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stalePart, activePart := filepath.Join(dir, ".warren-20250101T000000Z.backup.1.part"), filepath.Join(dir, ".warren-20250102T000000Z.backup.2.part")
	if err := errors.Join(os.WriteFile(stalePart, nil, 0o600), os.WriteFile(activePart, nil, 0o600), os.Chtimes(stalePart, time.Time{}, time.Now().Add(-2*time.Hour))); err != nil {
		t.Fatal(err)
	}
	if _, err := runCtl(t, nodeWithMessages(), "", "backup", map[string]string{"keep": "2"}, dir); err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 4 || entries[0].Name() != filepath.Base(activePart) || entries[1].Name() != "mine" || entries[2].Name() != "warren-20250102T000000Z.backup" {
		t.Errorf("remaining files = %v, %v", entries, err)
	}
	if _, err := runCtl(t, nodeWithMessages(), "", "backup", map[string]string{"keep": "2"}, filepath.Join(dir, "mine")); err == nil {
		t.Error("--keep was accepted with a file, want an error")
	}
}

func TestBackupRequiresAdministrator(t *testing.T) {
	n := nodeWithMessages()
	n.Tags["ann"] = []string{"administrator:/", "monitoring", "policymaker"}
	n.Apply(meta.UserPut{Name: "ann"})
	n.Apply(meta.PermissionSet{User: "ann", VHost: "/"})
	for _, name := range []string{"backup", "backup/stored", "restore", "restore/compare"} {
		r := httptest.NewRequestWithContext(t.Context(), "POST", "/api/warren/"+name, nil)
		r.RemoteAddr = localAddr
		r.SetBasicAuth("ann", "ann")
		w := httptest.NewRecorder()
		NewServer(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
		if w.Code != 401 {
			t.Errorf("%s: response = %d %s, want 401", name, w.Code, w.Body)
		}
	}
}

// restoredBindings restores a file, and returns the bindings that the restore declares.
func restoredBindings(t *testing.T, target *managementtest.Node, args ...string) []string {
	t.Helper()
	target.DeclaredOps = nil
	if _, err := runCtl(t, target, "", "restore", nil, args...); err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(target.DeclaredOps, func(op string) bool { return !strings.HasPrefix(op, "QueueBind") })
}

func TestRestoreRetryCreatesMissingBindings(t *testing.T) {
	source, file := nodeWithMessages(), filepath.Join(t.TempDir(), "x")
	source.Bind("amq.direct", "a", "key", "argument", "value")
	if _, err := runCtl(t, source, "", "backup", nil, file); err != nil {
		t.Fatal(err)
	}
	target := &managementtest.Node{Tags: source.Tags, DeclareErr: errors.New("the response is lost")}
	if _, err := runCtl(t, target, "", "restore", nil, file, "a"); err == nil {
		t.Fatal("restore succeeded, want an error")
	}
	target.DeclareErr = nil
	target.DeclareIn("a", 1)
	if got := restoredBindings(t, target, file, "a"); len(got) != 1 {
		t.Errorf("retry declared bindings %q, want one", got)
	}
	if got := restoredBindings(t, target, file, "a"); len(got) != 0 {
		t.Errorf("restore into a complete queue declared bindings %q, want none", got)
	}
}

func TestRestoreBindingsAcrossRequests(t *testing.T) {
	source := nodeWithMessages()
	for _, key := range []string{"1", "2", "3"} {
		source.Bind("amq.direct", "a", key, "argument", "value")
	}
	file, err := json.Marshal(definitions.ExportForBackup(source.View()))
	if err != nil {
		t.Fatal(err)
	}
	pieces, err := definitions.Split(file, 1, new("/"), []string{"a"})
	if err != nil || len(pieces) != 3 {
		t.Fatalf("%d pieces, want one for each binding: %v", len(pieces), err)
	}
	target := &managementtest.Node{}
	for _, want := range []int{3, 0} { // the second restore finds the queue complete
		target.DeclaredOps = nil
		for _, p := range pieces {
			target.Do(t, "restore", append([]string{string(p.File), "/"}, p.Queues...)...)
			target.DeclareIn("a", 1)
		}
		if got := slices.DeleteFunc(target.DeclaredOps, func(op string) bool { return !strings.HasPrefix(op, "QueueBind") }); len(got) != want {
			t.Errorf("restore declared bindings %q, want %d", got, want)
		}
	}
}

func TestPartialBackupNamesWhatItOmits(t *testing.T) {
	n, dir := nodeWithMessages(), t.TempDir()
	complete := filepath.Join(dir, "warren-20000101T000000Z.backup")
	if _, err := runCtl(t, n, "", "backup", map[string]string{"partial": "true"}, complete); err != nil {
		t.Fatal(err)
	}
	n.DeclareIn("lost\x1b", 1) // the fake omits it
	const name, summary = `queue 'lost\x1b' in vhost '/'`, "The backup is partial"
	if _, err := runCtl(t, n, "", "backup", nil, dir); err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "--partial") {
		t.Errorf("without --partial: err = %v, want one that names the queue and the option", err)
	}
	out, warnings, err := runCtlWithWarnings(t, n, "", "backup", map[string]string{"partial": "true", "keep": "1"}, dir)
	if err != nil || !strings.Contains(out, summary) || !strings.Contains(warnings, name) {
		t.Fatalf("with --partial: %q, %q, %v; want the summary and the queue's name", out, warnings, err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(files) != 2 || files[0] != complete || !strings.HasSuffix(files[1], ".partial-backup") {
		t.Fatalf("files = %v, want the complete backup and a partial one", files)
	}
	if out, _, err := runCtlWithWarnings(t, n, "", "backup", map[string]string{"partial": "true"}, complete); err != nil || !strings.Contains(out, "000000Z.partial-backup") {
		t.Errorf("over a complete backup: %q, %v; want a file beside it", out, err)
	}
	for _, c := range []struct {
		dryRun      string
		args        []string
		wantWarning bool
	}{{"true", files[1:], true}, {"false", files[1:], true}, {"true", []string{files[1], "a"}, false}, {"true", files[:1], false}} {
		out, warnings, err := runCtlWithWarnings(t, nodeWithMessages(), "", "restore", map[string]string{"dry-run": c.dryRun}, c.args...)
		if err != nil || strings.Contains(out, summary) != c.wantWarning || strings.Contains(warnings, name) != c.wantWarning {
			t.Errorf("restore %+v: %q, %q, %v", c, out, warnings, err)
		}
	}
}
