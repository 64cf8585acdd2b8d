package local

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestControlNeedsTheOwnersSecret(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, controlFileName)
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	s, err := startControlServer(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if info, err := os.Stat(path); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("control file: %v, %v; want mode 0600", info, err)
	}
	var file controlFile
	b, _ := os.ReadFile(path)
	if err := json.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	for _, file.Secret = range []string{"", "wrong"} {
		b, _ = json.Marshal(file)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := send(t.Context(), dir, request{Action: "kill", Nodes: []string{"node1"}})
		if err == nil || !strings.Contains(err.Error(), "only the user who started the cluster") {
			t.Errorf("with the secret %q: %v, want a refusal", file.Secret, err)
		}
	}
}

func TestControlWithoutCluster(t *testing.T) {
	if _, err := send(t.Context(), t.TempDir(), request{}); err == nil || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("send = %v, want advice to name the directory", err)
	}
}
