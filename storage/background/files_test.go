package background

import (
	"testing"

	"warren/storage/vfs"
)

// yieldingFS opens only its one file.
type yieldingFS struct {
	vfs.FS
	file *yieldingFile
}

func (fs yieldingFS) Create(string) (vfs.File, error) { return fs.file, nil }
func (fs yieldingFS) Edit(string) (vfs.File, error)   { return fs.file, nil }

type yieldingFile struct {
	vfs.File
	mayYield func() bool
}

func (f *yieldingFile) YieldOnlyWhile(mayYield func() bool) { f.mayYield = mayYield }

func TestUrgentWritesDoNotYieldTheProcessor(t *testing.T) {
	for name, open := range map[string]func(vfs.FS, string) (vfs.File, error){"Create": vfs.FS.Create, "Edit": vfs.FS.Edit} {
		t.Run(name, func(t *testing.T) {
			file := &yieldingFile{mayYield: func() bool { return true }}
			s := New(yieldingFS{file: file})
			if _, err := open(s.Files(Bodies), "/a"); err != nil {
				t.Fatal(err)
			}

			for _, urgent := range []bool{false, true, false} {
				s.SetUrgent(urgent)
				if got := file.mayYield(); got == urgent {
					t.Errorf("with urgent %t, mayYield = %t", urgent, got)
				}
			}
		})
	}
}
