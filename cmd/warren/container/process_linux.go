package container

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// reapOrphans makes the kernel reap the orphans that health checks leave to PID 1. This is safe because a
// node never waits for a child.
func reapOrphans() {
	if os.Getpid() == 1 {
		signal.Ignore(syscall.SIGCHLD)
	}
}

func newSessionAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// openLog opens a log file for appending. It does not follow a symbolic link, since root may be writing to
// another user's directory.
func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY|syscall.O_NOFOLLOW, 0o644)
}

// lock tries to lock a file, and reports whether another holder has the lock.
func lock(path string) (release func(), held bool) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return func() {}, false
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	return func() { _ = f.Close() }, errors.Is(err, unix.EWOULDBLOCK)
}

func checkWritable(dir string) error { return unix.Access(dir, unix.W_OK|unix.X_OK) }

func ownedBy(uid uint32, path string) bool {
	var s unix.Stat_t
	return unix.Stat(path, &s) == nil && s.Uid == uid
}

func isMountPoint(dir string) bool {
	var s unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, dir, 0, 0, &s) == nil && s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// dropPrivileges switches from root to the user who owns the data, or to the image's user if there is no data
// yet. It changes the owner of dir and, if chownParent is set, of its parent, but not of their contents.
// After an error the process is still root and can use the directory.
func dropPrivileges(dir string, chownParent bool) error {
	if os.Geteuid() != 0 {
		return nil
	}
	if err := cmp.Or(os.MkdirAll(filepath.Dir(dir), 0o755), os.MkdirAll(dir, 0o750)); err != nil {
		return err
	}
	uid, gid, err := ownerOfData(dir)
	if err != nil {
		return err
	}
	// Change the groups first, to test for the privilege that changing the user needs. If a later step fails,
	// the changed groups do no harm.
	if err := syscall.Setgroups(append(otherGroups(), gid)); err != nil {
		return fmt.Errorf("change groups: %w", err)
	}
	if chownParent {
		if err := os.Lchown(filepath.Dir(dir), uid, gid); err != nil {
			return err
		}
	}
	if err := os.Lchown(dir, uid, gid); err != nil {
		return err
	}
	return cmp.Or(syscall.Setgid(gid), syscall.Setuid(uid))
}

// becomeImageUser gives up root for good.
func becomeImageUser() error {
	return cmp.Or(syscall.Setgroups(append(otherGroups(), imageUser)), syscall.Setgid(imageUser), syscall.Setuid(imageUser))
}

// otherGroups returns the process's supplementary groups other than root's, such as a Kubernetes fsGroup.
func otherGroups() (groups []int) {
	all, _ := os.Getgroups() // on error, the node later reports any file that it cannot read
	for _, g := range all {
		if g != 0 {
			groups = append(groups, g)
		}
	}
	return groups
}

// ownerOfData returns the non-root user and the group that own the node's files in dir, or the image's user
// if there is no data. It fails if a file belongs to root or to another user.
func ownerOfData(dir string) (uid, gid int, err error) {
	info, err := os.Lstat(filepath.Join(dir, "node.json"))
	if errors.Is(err, os.ErrNotExist) {
		return imageUser, imageUser, nil
	} else if err != nil {
		return 0, 0, err
	}
	owner := info.Sys().(*syscall.Stat_t)
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		if e.IsDir() && e.Name() == "lost+found" {
			return fs.SkipDir
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if uid := info.Sys().(*syscall.Stat_t).Uid; uid == 0 || uid != owner.Uid {
			return fmt.Errorf("%s belongs to user %d: run `chown -R %d:%[3]d %s` while the node is stopped", path, uid, imageUser, dir)
		}
		return nil
	})
	return int(owner.Uid), cmp.Or(int(owner.Gid), imageUser), err
}
