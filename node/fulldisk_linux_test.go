package node

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"warren/management/api"
	"warren/storage/vfs"
)

// ownDiskDir is set in a test's child process: where it mounts a disk that no other process sees.
const ownDiskDir = "NODE_OWN_DISK"

func TestANodeStartsOnADiskWithoutFreeSpace(t *testing.T) {
	disk := os.Getenv(ownDiskDir)
	if disk == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
		cmd.Env = append(os.Environ(), ownDiskDir+"="+t.TempDir())
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
		if out, err := cmd.CombinedOutput(); errors.Is(err, syscall.EPERM) {
			t.Skipf("a disk of its own: %v", err)
		} else if err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=80m"); err != nil {
		t.Skipf("mount a small disk: %v", err)
	}
	for _, store := range []string{"wal", "boltdb"} {
		cfg := alone(t, "a")
		cfg.DataDir, cfg.LogStore, cfg.BallastBytes = filepath.Join(disk, store), store, 1
		start(t, cfg).awaitReady().stop()
		other := filepath.Join(disk, "other")
		if err := os.WriteFile(other, make([]byte, 80<<20), 0o600); !vfs.IsFull(err) {
			t.Fatalf("filling the disk: %v", err)
		}
		n := start(t, cfg).awaitReady()
		if err := os.Remove(other); err != nil {
			t.Fatal(err)
		}
		await(t, "the file for local commands", func() bool {
			_, err := os.Stat(filepath.Join(cfg.DataDir, api.ControlFileName))
			return err == nil
		})
		n.stop()
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
}
