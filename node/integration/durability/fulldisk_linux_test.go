package durability

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/storage/vfs"
)

// smallDiskEnv holds, in a test's child process, the directory at which it mounts a private disk.
const smallDiskEnv = "NODE_OWN_DISK"

// smallDiskBytes is enough for two WAL files. On a smaller tmpfs, allocating a WAL file briefly takes all
// free space before it fails, which can make the node's first start fail to create another file.
const smallDiskBytes = 192 << 20

// mountSmallDisk mounts a small disk in the test's child process and returns its path. In the parent process
// it runs the child and returns "".
func mountSmallDisk(t *testing.T) (disk string) {
	t.Helper()
	disk = os.Getenv(smallDiskEnv)
	if disk == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m", "-test.v")
		cmd.Env = append(os.Environ(), smallDiskEnv+"="+t.TempDir())
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
		if os.Geteuid() != 0 { // the root user of a new user namespace may mount
			cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
			cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
			cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
		}
		out, err := cmd.CombinedOutput()
		switch {
		case cmd.Process == nil:
			t.Skipf("create a mount namespace: %v", err)
		case err != nil:
			t.Errorf("%v\n%s", err, out)
		case bytes.Contains(out, []byte("--- SKIP")):
			t.Skip("this user may not mount a small disk")
		}
		return ""
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", smallDiskBytes)); err != nil {
		t.Skipf("mount a small disk: %v", err)
	}
	return disk
}

// fillDisk writes a file that takes all free space of the disk, and returns its path.
func fillDisk(t *testing.T, disk string) string {
	t.Helper()
	fillerPath := filepath.Join(disk, "other")
	if err := os.WriteFile(fillerPath, make([]byte, smallDiskBytes), 0o600); !vfs.IsFull(err) {
		t.Fatalf("filling the disk: %v", err)
	}
	return fillerPath
}

func TestStartOnFullDisk(t *testing.T) {
	disk := mountSmallDisk(t)
	if disk == "" {
		return
	}
	for _, store := range []string{"wal", "boltdb"} {
		cfg := nodetest.SingleNodeConfig(t, "a")
		cfg.DataDir, cfg.LogStore, cfg.BallastBytes = filepath.Join(disk, store), store, 1
		nodetest.Start(t, cfg).AwaitReady().Stop()
		fillerPath := fillDisk(t, disk)
		n := nodetest.Start(t, cfg).AwaitReady()
		if err := os.Remove(fillerPath); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the control file to be written", func() bool {
			_, err := os.Stat(filepath.Join(cfg.DataDir, api.ControlFileName))
			return err == nil
		})
		n.Stop()
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
}

// Consumers are needed to free a full disk, and they need a metadata leader.
func TestConsumerConnectsAfterDeclarationFailsOnFullDisk(t *testing.T) {
	disk := mountSmallDisk(t)
	if disk == "" {
		return
	}
	cfg := nodetest.SingleNodeConfig(t, "a")
	cfg.DataDir, cfg.BallastBytes, cfg.Groups = filepath.Join(disk, "data"), 1, 1
	n := nodetest.Start(t, cfg).AwaitReady()
	ch := n.Channel()
	nodetest.Declare(t, ch, "q")
	nodetest.Publish(t, ch, "q", "kept")
	fillerPath := fillDisk(t, disk)
	var stopDeclaring atomic.Bool
	declareErr := make(chan error, 1)
	go func() {
		var err error
		for i := 0; err == nil && !stopDeclaring.Load(); i++ {
			err = ch.ExchangeDeclare(fmt.Sprint("x", i), "fanout", true, false, false, false, amqp091.Table{"filler": strings.Repeat("x", 500)})
		}
		declareErr <- err
	}()
	metadata := n.Groups.Get(groups.Metadata)
	term := metadata.Term()
	nodetest.Await(t, "a refused declaration", func() bool { return metadata.Stats().ProposalErrors > 0 })
	nodetest.GetBody(t, n.Channel(), "q")
	if currentTerm, _ := metadata.LeadingTerm(); currentTerm != term {
		t.Errorf("metadata term = %d, want %d", currentTerm, term)
	}
	stopDeclaring.Store(true)
	if err := errors.Join(os.Remove(fillerPath), <-declareErr); err != nil {
		t.Errorf("after freeing space: %v", err)
	}
}
