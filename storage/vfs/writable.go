package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// CheckWritableDir returns an error if this process cannot write to dir or, if dir is missing, cannot create
// it and its parents. It does not modify the file system.
func CheckWritableDir(dir string) error {
	_, err := os.Lstat(dir)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return CheckWritableDir(parent)
	}
	return checkDir(dir)
}

// CheckWritableFile returns an error if this process cannot append to the file at path or, if the file is
// missing, cannot create it in its existing directory. It does not modify the file system.
func CheckWritableFile(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return checkDir(filepath.Dir(path))
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%s is a directory", path)
	}
	return checkWriteAccess(path)
}

func checkDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", dir)
	}
	return checkWriteAccess(dir)
}
