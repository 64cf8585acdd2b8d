//go:build unix

package recover

import (
	"os"
	"path/filepath"
	"testing"

	"warren/node/recovery"
)

func TestOwnerOfTheFilesMayRecover(t *testing.T) {
	for foreign, wantAllowed := range map[string]bool{".": true, recovery.IdentityFile: false} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, recovery.IdentityFile), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(filepath.Join(dir, foreign), os.Geteuid()+1, -1); err != nil {
			t.Skipf("needs root: %v", err)
		}
		err := checkOwner(dir)
		if (err == nil) != wantAllowed {
			t.Errorf("another user owns %q: got %v, want allowed = %v", foreign, err, wantAllowed)
		}
	}
}
