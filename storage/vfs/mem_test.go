package vfs

import (
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func mustWrite(t *testing.T, f File, s string) {
	t.Helper()
	if _, err := f.Write([]byte(s)); err != nil {
		t.Fatal(err)
	}
}

func fileContent(t *testing.T, fs FS, name string) string {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		return "(" + err.Error() + ")"
	}
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestCrashDiscardsUnsyncedData(t *testing.T) {
	for _, c := range []struct {
		name              string
		syncFile, syncDir bool
		loss              Loss
		want              string
	}{
		{"nothing synced", false, false, LoseAll, "(open /d/f: file does not exist)"},
		{"file synced", true, false, LoseAll, "(open /d/f: file does not exist)"},
		{"directory synced", false, true, LoseAll, ""},
		{"file and directory synced", true, true, LoseAll, "0123456789"},
		{"torn", false, true, LoseHalf, "01234"},
		{"nothing lost", false, false, LoseNothing, "0123456789"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := NewMem()
			if err := errors.Join(m.MkdirAll("/d"), m.SyncDir("/")); err != nil {
				t.Fatal(err)
			}
			f, err := m.Create("/d/f")
			if err != nil {
				t.Fatal(err)
			}
			mustWrite(t, f, "0123456789")
			if c.syncFile {
				err = errors.Join(err, f.Sync())
			}
			if c.syncDir {
				err = errors.Join(err, m.SyncDir("/d"))
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := fileContent(t, m.Crash(c.loss), "/d/f"); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if got := fileContent(t, m, "/d/f"); got != "0123456789" {
				t.Errorf("original content = %q", got)
			}
		})
	}
}

func TestRenameDurableAfterSyncDir(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/old")
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, f, "x")
	if err := errors.Join(f.Sync(), m.SyncDir("/"), m.Rename("/old", "/new")); err != nil {
		t.Fatal(err)
	}
	crashed := m.Crash(LoseAll)
	if fileContent(t, crashed, "/old") != "x" || fileContent(t, crashed, "/new") == "x" {
		t.Error("a rename survived without SyncDir")
	}
	if err := m.SyncDir("/"); err != nil {
		t.Fatal(err)
	}
	crashed = m.Crash(LoseAll)
	if fileContent(t, crashed, "/old") == "x" || fileContent(t, crashed, "/new") != "x" {
		t.Error("a synced rename was lost")
	}
}

func TestLinkDurableAfterSyncDir(t *testing.T) {
	m := NewMem()
	if err := errors.Join(m.MkdirAll("/a"), m.MkdirAll("/b"), m.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	f, err := m.Create("/a/f")
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, f, "x")
	if err := errors.Join(f.Sync(), m.Link("/a/f", "/b/l")); err != nil {
		t.Fatal(err)
	}
	if got := fileContent(t, m.Crash(LoseAll), "/b/l"); got == "x" {
		t.Error("a link survived without SyncDir")
	}
	if err := errors.Join(m.SyncDir("/b"), m.Remove("/a/f")); err != nil {
		t.Fatal(err)
	}
	if got := fileContent(t, m.Crash(LoseAll), "/b/l"); got != "x" {
		t.Errorf("the link has %q after a crash", got)
	}
}

func TestHardLinksShareDataAfterCrash(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, f, "x")
	if err := errors.Join(f.Sync(), m.Link("/f", "/l"), m.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	c := m.Crash(LoseAll)
	reopened, err := c.Edit("/f")
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, reopened, "y")
	if got := fileContent(t, c, "/l"); got != "xy" {
		t.Errorf("content of the link = %q, want xy", got)
	}
}

func TestInjectedErrorFailsOperation(t *testing.T) {
	m := NewMem()
	want := errors.New("no")
	m.Inject(func(op Op, name string) error {
		if op == OpSync {
			return want
		}
		return nil
	})
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, f, "x")
	if err := f.Sync(); !errors.Is(err, want) {
		t.Errorf("Sync = %v, want the injected error", err)
	}
	if err := m.SyncDir("/"); err != nil {
		t.Fatal(err)
	}
	if got := fileContent(t, m.Crash(LoseAll), "/f"); got != "" {
		t.Errorf("a failed sync kept %q", got)
	}
}

func TestPartialFailureWritesHalf(t *testing.T) {
	m := NewMem()
	failure := errors.New("no")
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	m.Inject(func(Op, string) error { return &PartialFailure{failure} })
	if n, err := f.Write([]byte("0123")); n != 2 || !errors.Is(err, failure) {
		t.Errorf("Write = %d, %v", n, err)
	}
	if n, err := f.WriteAt([]byte("ab"), 1); n != 1 || !errors.Is(err, failure) {
		t.Errorf("WriteAt = %d, %v", n, err)
	}
	if err := f.Allocate(6); !errors.Is(err, failure) {
		t.Errorf("allocate: %v", err)
	}
	m.Inject(nil)
	if got := fileContent(t, m, "/f"); got != "0a\x00\x00" {
		t.Errorf("content = %q, want half of each write", got)
	}
}

// Mem imitates the kernel, which marks pages clean even if it failed to write them.
func TestFailedSyncIsNotRetriedByLaterSync(t *testing.T) {
	for _, c := range []struct {
		failure error
		want    string
	}{{errors.New("no"), "??xy?f"}, {&PartialFailure{errors.New("no")}, "abxy?f"}} {
		m := NewMem()
		f, err := m.Create("/f")
		if err == nil {
			_, err = f.Write([]byte("??????"))
		}
		if err := errors.Join(err, f.Sync(), m.SyncDir("/")); err != nil {
			t.Fatal(err)
		}
		put := func(s string, at int64) {
			t.Helper()
			if _, err := f.WriteAt([]byte(s), at); err != nil {
				t.Fatal(err)
			}
		}
		put("ab", 0)
		put("cde", 2)
		m.Inject(func(op Op, _ string) error { return c.failure })
		if f.Sync() == nil {
			t.Error("Sync succeeded, want an error")
		}
		m.Inject(nil)
		put("xy", 2)
		put("f", 5)
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		if got := fileContent(t, m.Crash(LoseAll), "/f"); got != c.want {
			t.Errorf("after a power cut: %q, want %q", got, c.want)
		}
		for _, survivor := range []*Mem{m, m.Crash(LoseNothing)} {
			if got := fileContent(t, survivor, "/f"); got != "abxyef" {
				t.Errorf("without a power cut: %q", got)
			}
		}
	}
}

// Removing a directory takes one operation per entry, so that a crash can interrupt it.
func TestRemoveDeletesEntriesIndividually(t *testing.T) {
	m := NewMem()
	if err := m.MkdirAll("/d/e"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/d/a", "/d/e/b"} {
		if _, err := m.Create(name); err != nil {
			t.Fatal(err)
		}
	}
	removed := ""
	m.Inject(func(op Op, name string) error { removed += " " + name; return nil })
	if err := m.Remove("/d"); err != nil || removed != " /d/a /d/e/b /d/e /d" {
		t.Errorf("removed%s, %v", removed, err)
	}
	if names, err := m.List("/"); err != nil || len(names) > 0 {
		t.Errorf("List = %v, %v; want no entries", names, err)
	}
}

func TestMemMatchesOS(t *testing.T) {
	script := func(fs FS, root string) (log []string) {
		record := func(s string, err error) {
			if err != nil {
				s += " failed"
			}
			log = append(log, s)
		}
		record("mkdir", fs.MkdirAll(root+"/a/b"))
		f, err := fs.Create(root + "/a/f")
		record("create", err)
		_, err = f.Write([]byte("hello"))
		record("write", err)
		record("close", errors.Join(f.Sync(), f.Close(), fs.SyncDir(root+"/a")))
		_, err = fs.Create(root + "/none/f")
		record("create in missing directory", err)
		_, err = fs.Open(root + "/a/none")
		record("open missing", err)
		names, err := fs.List(root + "/a")
		for _, n := range names {
			record("has "+n, err)
		}
		record("link", fs.Link(root+"/a/f", root+"/a/b/l"))
		record("link over", fs.Link(root+"/a/f", root+"/a/b/l"))
		record("link missing", fs.Link(root+"/a/none", root+"/a/m"))
		record("link a folder", fs.Link(root+"/a/b", root+"/a/m"))
		record("link into missing directory", fs.Link(root+"/a/f", root+"/none/l"))
		record("move", fs.Rename(root+"/a/f", root+"/a/b/g"))
		record("move missing", fs.Rename(root+"/a/f", root+"/a/h"))
		r, err := fs.Open(root + "/a/b/g")
		record("open", err)
		b := make([]byte, 10)
		n, err := r.ReadAt(b, 3)
		record("read at "+string(b[:n]), err)
		size, err := r.Size()
		record(string(rune('0'+size)), err)
		e, err := fs.Edit(root + "/a/b/g")
		record("edit", err)
		_, err = e.WriteAt([]byte("LP!"), 3)
		record("write at", err)
		record("write out", errors.Join(e.WriteOut(0, 0), e.WriteOut(2, 5), e.WriteOut(5, 1<<20)))
		record("allocate", errors.Join(e.Allocate(4), e.Allocate(8), e.SyncData()))
		n, err = e.ReadAt(b[:8], 0)
		record(string(b[:n]), err)
		_, err = fs.Edit(root + "/a/none")
		record("edit missing", err)
		l, err := fs.Open(root + "/a/b/l")
		record("open the link", err)
		n, err = l.ReadAt(b[:8], 0)
		record(string(b[:n]), err)
		record("remove the first name", fs.Remove(root+"/a/b/g"))
		_, err = fs.Open(root + "/a/b/l")
		record("open the other", err)
		record("remove", fs.Remove(root+"/a"))
		record("remove missing", fs.Remove(root+"/a"))
		_, err = fs.List(root + "/a")
		record("list missing", err)
		return log
	}
	want := script(OS{}, t.TempDir())
	got := script(NewMem(), "/root")
	for i := range want {
		if i >= len(got) || got[i] != want[i] {
			t.Fatalf("step %d: got %q, want %q", i, got, want)
		}
	}
}

func TestCrashTornKeepsAnySubsetOfSectors(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Allocate(4*sectorBytes), f.Sync(), m.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte(strings.Repeat("x", 4*sectorBytes)), 0); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	r := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		got := fileContent(t, m.CrashTorn(r), "/f")
		pattern := ""
		for at := 0; at < len(got); at += sectorBytes {
			s := got[at : at+sectorBytes]
			if s != strings.Repeat(s[:1], sectorBytes) {
				t.Fatal("a sector is torn")
			}
			pattern += s[:1]
		}
		seen[pattern] = true
	}
	if len(seen) != 16 {
		t.Errorf("%d of 16 outcomes were seen", len(seen))
	}
}

// Each write and each name survives independently, but a renamed file keeps at least one name.
func TestCrashTornKeepsAnyWriteAndName(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, f, "old")
	if err := errors.Join(f.Sync(), m.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	for _, s := range []string{"one", "two"} {
		if _, err := f.WriteAt([]byte(s), 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Rename("/f", "/g"); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		c := m.CrashTorn(r)
		names, err := c.List("/")
		if err != nil {
			t.Fatal(err)
		}
		seen[strings.Join(names, " ")] = true
		for _, name := range names {
			seen[fileContent(t, c, "/"+name)] = true
		}
	}
	for _, want := range []string{"f", "g", "f g", "old", "one", "two"} {
		if !seen[want] {
			t.Errorf("outcome %q not seen; got %v", want, seen)
		}
	}
	if seen[""] {
		t.Error("file lost both names in a crash")
	}
}

func TestLateFailureCompletesOperation(t *testing.T) {
	broken := errors.New("broken")
	m := NewMem()
	if err := m.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	f, err := m.Create("/d/f")
	if err != nil {
		t.Fatal(err)
	}
	var lastOp Op
	m.Inject(func(op Op, _ string) error { lastOp = op; return &LateFailure{broken} })
	_, createErr := m.Create("/d/created")
	_, writeErr := f.WriteAt([]byte("bytes"), 0)
	for op, err := range map[Op]error{
		OpWrite: writeErr, OpSync: f.Sync(), OpAllocate: f.Allocate(8), OpCreate: createErr, OpLink: m.Link("/d/f", "/d/l"),
		OpRename: m.Rename("/d/l", "/d/moved"), OpMkdir: m.MkdirAll("/d/made"), OpRemove: m.Remove("/d/created"),
		OpSyncDir: errors.Join(m.SyncDir("/d"), m.SyncDir("/")), OpClose: f.Close(),
	} {
		if !errors.Is(err, broken) {
			t.Errorf("%s: %v", op, err)
		}
	}
	if _, err := m.List("/d"); lastOp != OpList || !errors.Is(err, broken) {
		t.Errorf("list: %v", err)
	}
	m.Inject(nil)
	crashed := m.Crash(LoseAll)
	if names, err := crashed.List("/d"); err != nil || !slices.Equal(names, []string{"f", "made", "moved"}) {
		t.Errorf("List = %v, %v", names, err)
	}
	if got := fileContent(t, crashed, "/d/moved"); got != "bytes" {
		t.Errorf("the file has %q", got)
	}
	if m.OpenFiles() != 0 {
		t.Errorf("%d files are open", m.OpenFiles())
	}
}

// Mem lets tests detect both the use of a closed file and leaked files.
func TestClosedFileRejectsOperations(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil || m.OpenFiles() != 1 {
		t.Fatalf("after Create: %d open files, error %v; want 1 file", m.OpenFiles(), err)
	}
	if err := f.Close(); err != nil || m.OpenFiles() != 0 {
		t.Errorf("after Close: %d open files, error %v; want none", m.OpenFiles(), err)
	}
	_, writeErr := f.Write([]byte("x"))
	_, readErr := f.ReadAt(make([]byte, 1), 0)
	for _, err := range []error{writeErr, readErr, f.Sync(), f.Allocate(1), f.Close()} {
		if !errors.Is(err, fs.ErrClosed) {
			t.Errorf("operation on a closed file = %v, want fs.ErrClosed", err)
		}
	}
}
