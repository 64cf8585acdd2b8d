package raftlog

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/storage/vfs"
)

// syncBuffer is a log that can be read while it is written.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (n *syncBuffer) Write(b []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.Write(b)
}

func (n *syncBuffer) String() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.String()
}

// onNextSync has f called in the first sync from now on.
func onNextSync(fs *vfs.Mem, f func() error) {
	var done atomic.Bool
	fs.Inject(func(op vfs.Op, _ string) error {
		if op == vfs.OpSync && !done.Swap(true) {
			return f()
		}
		return nil
	})
}

// openIdleWAL is a WAL that makes no file by itself for a while: the next sync is a
// write's.
func openIdleWAL(t *testing.T, fs *vfs.Mem, o Options) *WAL {
	t.Helper()
	w := openWAL(t, fs, o)
	eventually(t, func() bool {
		names, _ := fs.List("/wal")
		return len(names) == 2 && !strings.HasSuffix(names[1], newSuffix)
	})
	return w
}

func TestWatchdogDefaults(t *testing.T) {
	w := openWAL(t, vfs.NewMem(), walOptions(t))
	defer w.Close()
	b := openTestBolt(t, t.TempDir()+"/log", Options{})
	for _, o := range []Options{w.opts, b.opts} {
		if o.SlowAfter != time.Second || o.HungAfter != 5*time.Second {
			t.Errorf("slow after %v, hung after %v", o.SlowAfter, o.HungAfter)
		}
	}
}

func TestSlowSyncLoggedAndCounted(t *testing.T) {
	fs, log := vfs.NewMem(), &syncBuffer{}
	o := walOptions(t)
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	o.SlowAfter, o.HungAfter = time.Millisecond, 500*time.Millisecond
	o.Fatal = func(error) {} // a busy machine
	w := openIdleWAL(t, fs, o)
	defer w.Close()
	onNextSync(fs, func() error {
		for end := time.Now().Add(time.Minute); !strings.Contains(log.String(), "slow disk") && time.Now().Before(end); {
			<-time.After(time.Millisecond)
		}
		return nil
	})
	appendEntries(t, group(t, w, 1), 1, 1, 1, 10)
	if got := group(t, w, 1).Stats().SlowWrites; got == 0 || !strings.Contains(log.String(), "dir=/wal") {
		t.Errorf("%d slow writes are counted, and the log says %s", got, log)
	}
}

func TestHungSyncIsFatal(t *testing.T) {
	fs, fatal := vfs.NewMem(), make(chan error, 1)
	o := walOptions(t)
	o.SlowAfter, o.HungAfter = time.Millisecond, 2*time.Millisecond
	o.Fatal = func(err error) {
		select {
		case fatal <- err:
		default: // a busy machine
		}
	}
	w := openIdleWAL(t, fs, o)
	defer w.Close()
	var fatalErr error
	onNextSync(fs, func() error { fatalErr = <-fatal; return nil })
	appendEntries(t, group(t, w, 1), 1, 1, 1, 10)
	if !errors.Is(fatalErr, ErrHung) {
		t.Errorf("fatal: %v", fatalErr)
	}
}

// After a failed fsync nothing is stored any more, and the process ends before
// anybody is answered.
func TestFailedSyncIsFatal(t *testing.T) {
	fs, broken := vfs.NewMem(), errors.New("broken")
	o := walOptions(t)
	var fatal []error
	returned := false
	o.Fatal = func(err error) {
		if returned {
			t.Error("somebody was answered before")
		}
		fatal = append(fatal, err)
	}
	w := openIdleWAL(t, fs, o)
	g := group(t, w, 1)
	appendEntries(t, g, 1, 1, 1, 10)
	onNextSync(fs, func() error { return broken })
	err := g.StoreLog(entry(2, 1, 10))
	returned = true
	if !errors.Is(err, broken) || len(fatal) != 1 || !errors.Is(fatal[0], broken) {
		t.Errorf("got %v, fatal %v", err, fatal)
	}
	if err := g.StoreLog(entry(2, 1, 10)); err == nil {
		t.Error("the log goes on")
	}
	if last, _ := g.LastIndex(); last != 1 {
		t.Errorf("the log shows entry %d", last)
	}
	if err := w.Close(); err == nil {
		t.Error("Close has noted that all is synced")
	}
}
