//go:build unix

package identity

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestCheckLinks(t *testing.T) {
	dir := t.TempDir()
	id, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer id.Close()
	for _, c := range []struct {
		err  error
		want bool
	}{{nil, false}, {syscall.EPERM, true}, {syscall.EOPNOTSUPP, true}, {syscall.ENOSYS, true}, {syscall.ENOSPC, false}} {
		err := CheckLinks(dir, func(old, name string) error {
			if c.err != nil {
				return &os.LinkError{Op: "link", Old: old, New: name, Err: c.err}
			}
			return os.Link(old, name)
		})
		if (err != nil) != c.want || err != nil && (!errors.Is(err, c.err) || !strings.Contains(err.Error(), "does not support hard links")) {
			t.Errorf("link error %v: CheckLinks = %v", c.err, err)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 2 {
		t.Errorf("directory = %v, want 2 entries", left)
	}
}
