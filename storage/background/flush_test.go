package background

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"warren/storage/vfs"
)

var errInjected = errors.New("injected")

func TestManyFilesBelowAStepAreFlushed(t *testing.T) {
	const files = 250
	runFixture(t, func(t *testing.T, fx *fixture) {
		for i := range files {
			_, err := fx.create(fmt.Sprint("/", i), 0).Write(make([]byte, testStepBytes*9/10))
			fx.must(err)
		}
		fx.sleep(29 * time.Second)

		if n := fx.countFlushes(); n != files {
			t.Errorf("%d of %d files were flushed", n, files)
		}
	})
}

func TestSteadyWriterIsFlushedInWholeSteps(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		f := fx.create("/a", 0)
		var size atomic.Int64
		appendEighth := func() error {
			const bytes = testStepBytes / 8
			_, err := f.WriteAt(make([]byte, bytes), size.Add(bytes)-bytes)
			return err
		}
		fx.onFlush(func() error {
			return appendEighth() // so the file is never wholly flushed
		})

		for range 200 {
			fx.must(appendEighth())
			fx.sleep(time.Second)
		}

		if n := fx.countFlushes(); n > 40 {
			t.Errorf("%d flushes for about 30 steps", n)
		}
	})
}

func TestBacklogIsFlushedAsItArrives(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		for i := range 30 {
			fx.create(fmt.Sprint("/", i), 20)
			fx.sleep(time.Second)

			if steps := fx.unflushedSteps(); steps > 0 {
				t.Fatalf("%d steps are unflushed after a second", steps)
			}
		}
	})
}

func TestIdleSchedulerKeepsNoState(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		fx.must(fx.files.MkdirAll("/dir"))
		fx.create("/dir/a", 10)
		fx.create("/b", 10)
		fx.must(fx.files.Remove("/dir"))
		fx.sleep(time.Minute)

		fx.stop()
		if u := &fx.unflushed; len(u.byName)+len(u.failed) > 0 || fx.unflushedSteps() != 0 {
			t.Errorf("left are the files %v and the failures %v", u.byName, u.failed)
		}
	})
}

// The file system reports a lost write once. A snapshot would rely on the data if only the Scheduler learnt of that.
func TestSyncReportsAFailedFlush(t *testing.T) {
	reopen := func(fx *fixture, name string) vfs.File {
		f, err := fx.files.Edit(name)
		fx.must(err)
		return f
	}
	for name, toSync := range map[string]func(*fixture, vfs.File) vfs.File{
		"same descriptor": func(_ *fixture, f vfs.File) vfs.File { return f },
		"reopened":        func(fx *fixture, _ vfs.File) vfs.File { return reopen(fx, "/a") },
		"renamed": func(fx *fixture, _ vfs.File) vfs.File {
			fx.must(fx.files.Rename("/a", "/b"))
			return reopen(fx, "/b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runFixture(t, func(t *testing.T, fx *fixture) {
				fx.onFlush(func() error { return errInjected })
				f := fx.create("/a", 2)
				fx.sleep(time.Minute)

				if err := toSync(fx, f).SyncData(); !errors.Is(err, errInjected) {
					t.Errorf("SyncData = %v, want the error of the flush", err)
				}
			})
		})
	}
}

func TestSyncReportsAFlushThatFailsMeanwhile(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		flushing := make(chan struct{})
		fx.onFlush(func() error {
			close(flushing)
			fx.sleep(time.Second)
			return errInjected
		})
		f := fx.create("/a", 2)
		<-flushing

		if err := f.Sync(); !errors.Is(err, errInjected) {
			t.Errorf("Sync = %v, want the error of the flush", err)
		}
	})
}

func TestFailureEndsWithItsFile(t *testing.T) {
	runFixture(t, func(t *testing.T, fx *fixture) {
		fx.onFlush(func() error { return errInjected })
		fx.must(fx.files.MkdirAll("/dir"))
		fx.create("/dir/created", 2)
		fx.create("/dir/linked", 2)
		fx.sleep(time.Minute)

		fx.must(errors.Join(fx.files.Remove("/dir"), fx.files.MkdirAll("/dir")))
		created := fx.create("/dir/created", 2)
		fx.must(fx.files.Link("/dir/created", "/dir/linked"))
		linked, err := fx.files.Edit("/dir/linked")
		fx.must(err)

		if err := errors.Join(created.Sync(), linked.Sync()); err != nil {
			t.Errorf("Sync of the new files = %v", err)
		}
	})
}
