package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckSaysWhatAFileComesTo(t *testing.T) {
	path := filepath.Join(t.TempDir(), "c.conf")
	if err := os.WriteFile(path, []byte("heartbeat = 7\ndelegate_count = false\ndefault_pass = s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	c := Command()
	c.SetOut(&out)
	c.SetArgs([]string{"--check", "--config", path})
	err := c.ExecuteContext(t.Context())
	if got := out.String(); err != nil || !strings.Contains(got, "\nheartbeat = 7\n") || !strings.Contains(got, "\n# delegate_count has no meaning here\n") || strings.Contains(got, "s3cret") {
		t.Errorf("got %s, %v", got, err)
	}
}
