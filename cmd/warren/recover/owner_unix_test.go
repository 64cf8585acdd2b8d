//go:build unix

package recover

import (
	"os"
	"path/filepath"
	"testing"

	"warren/cluster/identity"
)

func TestOwnerOfTheFilesMayRecover(t *testing.T) {
	for foreign, wantAllowed := range map[string]bool{".": true, identity.FileName: false} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, identity.FileName), nil, 0o600); err != nil {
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
