package container

import (
	"cmp"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// imageUser is the user and group of the node in both images.
	imageUser = 999
	// takeOverFile exists only in the Debian image, which starts as root. deploy/image writes it.
	takeOverFile = "/usr/share/warren/take-over"
)

// mustTakeOver reports whether the server takes over its volume, and refuses to run as root.
func mustTakeOver() bool { return os.Geteuid() == 0 && exists(takeOverFile) }

// takeOver gives the data directory and its volume to the image's user, and switches to that user. Every start
// repeats it, so it may be interrupted at any point.
func (v *volumes) takeOver(dir string, log *slog.Logger) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	// Some network and desktop file systems refuse a new owner, and yet let the user write.
	if err := v.chownVolumes(dir); err != nil {
		log.Warn("cannot change the owner of the node's files", "user", imageUser, "err", err)
	}
	if err := becomeImageUser(); err != nil {
		return fmt.Errorf("cannot switch from root to user %d: %w: give the container the capabilities SETUID and SETGID, or start it as that user", imageUser, err)
	}
	return nil
}

// chownVolumes changes the owner of the node's data, and of the directories that it must enter or write to. It
// continues after an error, and returns the first.
func (v *volumes) chownVolumes(dir string) error {
	err := cmp.Or(os.MkdirAll(path.Dir(dir), 0o755), os.MkdirAll(dir, 0o750))
	pidPath := pidFile()
	for _, root := range v.roots() {
		isNeeded := strings.HasPrefix(dir, root+"/") || strings.HasPrefix(pidPath, root+"/")
		if isNeeded && exists(root) {
			err = cmp.Or(err, chownTree(root, onlyTop))
		}
	}
	err = cmp.Or(err, chownTree(path.Dir(detachedLog), onlyTop))
	if !v.hasData(dir) { // its files are not the node's
		return cmp.Or(err, chownTree(dir, onlyTop))
	}
	foreign := append(v.rabbitMQDataDirs(), path.Join(dir, "lost+found"))
	return cmp.Or(err, chownTree(dir, func(name string) bool { return !slices.Contains(foreign, path.Join(dir, name)) }))
}

func onlyTop(name string) bool { return name == "." }

// chownTree gives to the image's user those entries of dir that include accepts by their relative path. It
// follows no symbolic link, because that user may have made one to a file of root's.
func chownTree(dir string, include func(name string) bool) error {
	if target, err := filepath.EvalSymlinks(dir); err != nil || target != dir {
		return cmp.Or(err, fmt.Errorf("%s is behind a symbolic link", dir))
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var firstErr error
	err = fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !include(name) && e.IsDir():
			return fs.SkipDir
		case include(name) && !ownedBy(imageUser, path.Join(dir, name)):
			firstErr = cmp.Or(firstErr, root.Lchown(name, imageUser, -1))
		}
		return nil
	})
	if err := cmp.Or(firstErr, err); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	return nil
}
