package envelope

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"warren/test/harness"
)

const smallDiskMiB, smallDiskInodes = 512, 2000

func mountTmpfs(dir string, mib int) error {
	return syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm,nr_inodes=%d,mode=700", mib, smallDiskInodes))
}

// mountImage mounts a new ext4 file system, which is kept in a file beside dir.
func mountImage(dir string, mib int) error {
	image := dir + ".img"
	for _, args := range [][]string{
		{"mkfs.ext4", "-q", "-m", "0", "-O", "^has_journal", image, fmt.Sprint(mib, "M")},
		{"mount", "-o", "loop", image, dir},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, out)
		}
	}
	return os.Chmod(dir, 0o700)
}

// mountSmallDisk gives a node a file system of its own. The log stays outside, and is linked before and after the mount.
func (r *run) mountSmallDisk(n *node, mib int) {
	linkLog := func() error { return os.Symlink(n.Dir()+".log", filepath.Join(n.Dir(), harness.LogFile)) }
	r.Cleanup(func() { _ = syscall.Unmount(n.Dir(), syscall.MNT_DETACH) }) // the mount may have failed

	mount := mountTmpfs
	if r.load.hasInMemoryQueues() { // their files on a tmpfs would count as memory
		mount = mountImage
	}
	err := errors.Join(os.Mkdir(n.Dir(), 0o700), linkLog(), mount(n.Dir(), mib), linkLog())
	if err != nil {
		r.Fatal(err)
	}
	n.Flags("--disk-ballast", fmt.Sprintf("%dMiB", max(1, mib/50))) // the default
}

// foreignDir holds another program's files on the first node's disk.
func (r *run) foreignDir() string { return filepath.Join(r.nodes[0].Dir(), "foreign") }

// writeForeignFiles writes files of one size until the disk takes no more.
func (r *run) writeForeignFiles(size int) {
	content := make([]byte, size)
	err := os.Mkdir(r.foreignDir(), 0o700)
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(r.foreignDir(), fmt.Sprint(i)), content, 0o600)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		r.Fatal(err)
	}
}

// raiseAlarmWithForeignFiles writes just enough for the first node's disk alarm.
func (r *run) raiseAlarmWithForeignFiles() {
	content := make([]byte, 1<<20)
	err := os.Mkdir(r.foreignDir(), 0o700)
	for i := 0; err == nil && r.nodeWithAlarm() == "" && r.pause(clockPeriod); i++ {
		err = os.WriteFile(filepath.Join(r.foreignDir(), fmt.Sprint(i)), content, 0o600)
	}
	if err != nil {
		r.fail("limit", "the node has no alarm, and another program gets: %v", err)
	}
}

func (r *run) deleteForeignFiles() {
	err := os.RemoveAll(r.foreignDir())
	if err != nil {
		r.Fatal(err)
	}
}
