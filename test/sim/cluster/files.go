package cluster

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"warren/storage/vfs"
)

// copyDir recursively copies a real directory. A process that has just started may not have created it yet.
func copyDir(from, to string) error {
	if err := os.MkdirAll(from, 0o700); err != nil {
		return err
	}
	buf := make([]byte, copyBytes)
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := to + path[len(from):]
		if d.IsDir() {
			return os.Mkdir(target, 0o700)
		}
		out, err := os.Create(target)
		if err != nil {
			return err
		}
		size, err := copyData(vfs.OS{}, path, out, buf)
		return errors.Join(err, out.Truncate(size), out.Close())
	})
}

const copyBytes = 32 << 10

// copyData copies a file and returns its size. It skips holes, which are most of a bolt file.
func copyData(from vfs.FS, path string, to io.WriterAt, buf []byte) (size int64, err error) {
	in, err := from.Open(path)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	if size, err = in.Size(); err != nil {
		return 0, err
	}
	for offset := int64(0); ; {
		if offset, err = in.Data(offset); err != nil || offset >= size {
			return size, err
		}
		n, err := in.ReadAt(buf, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if _, err := to.WriteAt(buf[:n], offset); err != nil {
			return 0, err
		}
		offset += int64(n)
	}
}

// copyTree recursively copies path to another file system, and returns the copied paths, parents first. If
// keep is not nil, it copies only the paths that keep accepts.
func copyTree(from, to vfs.FS, path string, keep func(string) bool, buf []byte) (copied []string, err error) {
	if keep != nil && !keep(path) {
		return nil, nil
	}
	names, err := from.List(path)
	if err != nil { // not a directory
		out, err := to.Create(path)
		if err != nil {
			return nil, err
		}
		_, err = copyData(from, path, out, buf)
		return []string{path}, errors.Join(err, out.Close())
	}
	if err := to.MkdirAll(path); err != nil {
		return nil, err
	}
	copied = []string{path}
	for _, name := range names {
		children, err := copyTree(from, to, filepath.Join(path, name), keep, buf)
		if err != nil {
			return nil, err
		}
		copied = append(copied, children...)
	}
	return copied, nil
}

// exportDisk copies the simulated files of a stopped machine into its real directory, for tools that only use
// the real file system. The returned function moves them, with the tool's changes, into a new simulated file
// system.
func exportDisk(d *vfs.Mem, dir string) (reimport func() (*vfs.Mem, error), err error) {
	buf := make([]byte, copyBytes)
	exported, err := copyTree(d, vfs.OS{}, dir, nil, buf)
	return func() (*vfs.Mem, error) {
		m := newFileSystem(dir)
		isSimulated := func(path string) bool {
			return slices.Contains(exported, path) || filepath.Dir(path) == filepath.Join(dir, walDir)
		}
		imported, err := copyTree(vfs.OS{}, m, dir, isSimulated, buf)
		for _, path := range slices.Backward(imported) {
			os.Remove(path) // fails for directories that also have real files
		}
		return m.Crash(vfs.LoseNothing), err
	}, err
}
