package management

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client"
	"warren/management/managementtest"
)

func createBackup(t *testing.T, n *managementtest.Node) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "all.backup")
	if _, err := runCtl(t, n, "", "backup", nil, file); err != nil {
		t.Fatal(err)
	}
	return file
}

func wantFailure(t *testing.T, err error, exit int, want string) {
	t.Helper()
	if e := (*client.Error)(nil); !errors.As(err, &e) || e.Exit != exit || !strings.Contains(e.Text, want) {
		t.Errorf("got %#v, want exit code %d and %q", err, exit, want)
	}
}

func TestCommandTimeoutAdvice(t *testing.T) {
	n := nodeWithMessages()
	for cause, prefix := range map[error]string{context.DeadlineExceeded: "\n", fmt.Errorf("ask a1: %w", context.DeadlineExceeded): "a1: "} {
		n.Err = cause
		_, err := runCtl(t, n, "", "purge_queue", nil, "a")
		wantFailure(t, err, api.ExitUnavailable, prefix+"purge_queue timed out on the node\n")
		wantFailure(t, err, api.ExitUnavailable, "'warren ctl status'")
	}
	_, err := runCtl(t, n, "", "purge_queue", nil, "context deadline exceeded")
	if err == nil || strings.Contains(err.Error(), "timed out") {
		t.Errorf("err = %v, want an error that is not a timeout", err)
	}
}

func TestBackupPathErrorAdvice(t *testing.T) {
	n := nodeWithMessages()
	file := createBackup(t, n)
	dir := filepath.Dir(file)
	older := filepath.Join(dir, "older.backup")
	if err := errors.Join(os.WriteFile(older, nil, 0o600), os.Chtimes(older, time.Unix(1, 0), time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	_, err := runCtl(t, n, "", "backup", nil, filepath.Join(dir, "nodir", "x"))
	wantFailure(t, err, api.ExitUnavailable, "the directory "+filepath.Join(dir, "nodir")+" does not exist")
	_, err = runCtl(t, n, "", "restore", nil, dir)
	wantFailure(t, err, api.ExitData, "Name a backup file. The newest one in this directory is "+file)
	_, err = runCtl(t, n, "", "import_definitions", nil, file)
	wantFailure(t, err, api.ExitData, "'warren ctl restore'")
}

func TestRestoreWarnsAboutNonEmptyQueues(t *testing.T) {
	file, target := createBackup(t, nodeWithMessages()), nodeWithMessages()
	target.DeclareIn("other", 1)
	for _, op := range meta.InheritOrigin("unrelated", "") { // a related cluster compares the messages instead
		target.Apply(op)
	}
	for _, c := range []struct {
		target  *managementtest.Node
		options map[string]string
		args    []string
		want    string
	}{
		{target, map[string]string{"dry-run": "true"}, []string{file}, "in 2 target queues."},
		{target, nil, []string{file, "b"}, "in 1 target queue."},
		{&managementtest.Node{Tags: target.Tags}, map[string]string{"dry-run": "true"}, []string{file}, ""},
	} {
		_, warnings, err := runCtlWithWarnings(t, c.target, "", "restore", c.options, c.args...)
		if err != nil || !strings.Contains(warnings, c.want) || c.want == "" && warnings != "" {
			t.Errorf("%v %v: got %q, %v, want %q", c.options, c.args, warnings, err, c.want)
		}
	}
}

func TestFullRestoreWarnsAboutLeftoverGuest(t *testing.T) {
	n := nodeWithMessages()
	withGuest := createBackup(t, n)
	n.Apply(meta.UserDelete{Name: "guest"})
	withoutGuest := createBackup(t, n)
	for _, c := range []struct {
		target      *managementtest.Node
		args        []string
		wantWarning bool
	}{{nodeWithMessages(), []string{withoutGuest}, true}, {nodeWithMessages(), []string{withGuest}, false}, {nodeWithMessages(), []string{withoutGuest, "a"}, false}, {n, []string{withoutGuest}, false}} {
		_, warnings, err := runCtlWithWarnings(t, c.target, "", "restore", nil, c.args...)
		if err != nil || strings.Contains(warnings, "'warren ctl delete_user guest'") != c.wantWarning {
			t.Errorf("%v: got %q, %v", c.args, warnings, err)
		}
	}
}

func TestSetUserTagsWarnsAboutTypo(t *testing.T) {
	for tag, suggestion := range map[string]string{
		"adminstrator": "administrator", "admin": "administrator", "Monitoring": "monitoring", "adminstrator:shop": "administrator:shop",
		"administrator": "", "administrator:shop": "", "impersonator": "", "billing": "", "monitoring:shop": "",
	} {
		n := nodeWithMessages()
		_, warnings, err := runCtlWithWarnings(t, n, "", "set_user_tags", nil, "guest", tag)
		want := ""
		if suggestion != "" {
			want = fmt.Sprintf("Warning: the tag '%s' grants no access. Did you mean '%s'?\n", tag, suggestion)
		}
		if tags := n.View().User("guest").Tags; err != nil || warnings != want || len(tags) != 1 || tags[0] != tag {
			t.Errorf("%s: got %q, %v and the tags %q, want %q", tag, warnings, err, tags, want)
		}
	}
}
