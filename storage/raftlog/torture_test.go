package raftlog

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/longtest"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

const (
	tortureGroups   = 4
	tortureDirEnv   = "RAFTLOG_TORTURE_DIR"   // the child's working directory
	torturePointEnv = "RAFTLOG_TORTURE_POINT" // the child's fail point
	tortureVotesEnv = "RAFTLOG_TORTURE_VOTES" // makes the child store only votes
	tortureTimeEnv  = "RAFTLOG_TORTURE_TIME"  // duration of each torture test, such as 1h
)

func tortureDuration(t *testing.T) time.Duration {
	t.Helper()
	longtest.Require(t, "runs for a fixed time")
	s := os.Getenv(tortureTimeEnv)
	if s == "" {
		return 10 * time.Second
	}
	duration, err := time.ParseDuration(s)
	if err != nil {
		t.Fatal(err)
	}
	return duration
}

// tortureEntry returns an entry whose data is derived from its group, index and term.
func tortureEntry(gid, index, term uint64) *raft.Log {
	r := rand.New(rand.NewPCG(gid<<32|index, term))
	n := r.IntN(3000)
	if r.IntN(200) == 0 {
		n = r.IntN(2 << 20)
	}
	data := make([]byte, n)
	for i := 0; i+8 <= n; i += 8 {
		binary.LittleEndian.PutUint64(data[i:], r.Uint64())
	}
	return &raft.Log{Index: index, Term: term, Data: data, AppendedAt: time.Unix(1, int64(index))}
}

func dataHash(l *raft.Log) uint64 {
	h := fnv.New64a()
	h.Write(l.Data)
	return h.Sum64()
}

func openTortureWAL(t testing.TB, fs vfs.FS, dir string) *WAL {
	t.Helper()
	w, err := OpenWAL(fs, filepath.Join(dir, "wal"), Options{
		Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }, FileBytes: 1 << 20, HungAfter: testHungAfter,
	})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func openSnapshots(t testing.TB, fs vfs.FS, dir string, gid uint64) *snapshot.Store {
	t.Helper()
	s, err := snapshot.Open(fs, filepath.Join(dir, fmt.Sprint("snapshots", gid)), 2, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// tortureSnapshotData returns the content of a group's snapshot at index.
func tortureSnapshotData(gid, index uint64) []byte { return tortureEntry(gid, index, 1<<63).Data }

// TestTortureChild is the process that TestTorture kills. It reports each operation before starting it, and
// again after it is acknowledged.
func TestTortureChild(t *testing.T) {
	dir := os.Getenv(tortureDirEnv)
	if dir == "" {
		return
	}
	var wg sync.WaitGroup
	if os.Getenv(tortureVotesEnv) != "" {
		for gid := range uint64(tortureGroups) {
			wg.Go(func() { runVoteLoop(dir, gid) })
		}
		wg.Wait()
	}
	fs := &killFS{point: parseFailPoint(os.Getenv(torturePointEnv))}
	w := openTortureWAL(t, fs, dir)
	for gid := range uint64(tortureGroups) {
		g := mustGroup(t, w, gid)
		child := &groupDriver{gid: gid, log: g, snapshots: openSnapshots(t, fs, dir, gid),
			r: rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), gid)), term: uint64(time.Now().UnixNano())}
		wg.Go(func() {
			for {
				if err := child.step(); err != nil {
					panic(err)
				}
			}
		})
	}
	wg.Go(func() { runPagingLoop(fs, dir) })
	wg.Wait()
}

// reportToParent prints one line. It is short enough for an atomic pipe write.
func reportToParent(format string, args ...any) { fmt.Printf("torture "+format+"\n", args...) }

// groupDriver uses a group's log and snapshots in the child, like Raft.
type groupDriver struct {
	gid       uint64
	log       *GroupLog
	snapshots *snapshot.Store
	r         *rand.Rand
	term      uint64
}

func (c *groupDriver) step() (err error) {
	first, _ := c.log.FirstIndex()
	last, _ := c.log.LastIndex()
	switch n := c.r.IntN(100); {
	case n < 2 && last > first:
		from := last - c.r.Uint64N(min(5, last-first))
		c.term++
		reportToParent("try %d %d %d %d", c.gid, first, from-1, 0)
		err = c.log.DeleteRange(from, last)
	case n < 5 && last-first > 30:
		to := first + c.r.Uint64N(last-first-10)
		reportToParent("snap %d %d", c.gid, to)
		if err := c.takeSnapshot(to); err != nil {
			return err
		}
		reportToParent("snapped %d", c.gid)
		reportToParent("try %d %d %d %d", c.gid, to+1, last, 0)
		err = c.log.DeleteRange(first, to)
	default:
		var logs []*raft.Log
		for range 1 + c.r.IntN(4) {
			last++
			logs = append(logs, tortureEntry(c.gid, last, c.term))
		}
		reportToParent("try %d %d %d %d", c.gid, max(first, 1), last, c.term)
		err = c.log.StoreLogs(logs)
	}
	if err == nil {
		reportToParent("did %d", c.gid)
	}
	return err
}

func (c *groupDriver) takeSnapshot(index uint64) error {
	sink, err := c.snapshots.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		return err
	}
	if _, err := sink.Write(tortureSnapshotData(c.gid, index)); err != nil {
		return err
	}
	return sink.Close()
}

// groupModel is the parent's model of a group: its acknowledged bounds, terms and snapshot, and the pending
// request.
type groupModel struct {
	first, last                            uint64
	terms                                  map[uint64]uint64
	pending                                bool
	pendingFirst, pendingLast, pendingTerm uint64

	ackedSnapshot, pendingSnapshot uint64

	votes voteModel
}

// applyReport applies one line from the child. "try", "snap" and "vote" announce a log write, a snapshot and
// a vote; "did", "snapped" and "voted" acknowledge them. A line cut short by the kill is ignored, because its
// operation had not started.
func (m *groupModel) applyReport(fields []string) {
	number := func(i int) (n uint64) { n, _ = strconv.ParseUint(fields[i], 10, 64); return n }
	switch {
	case fields[1] == "vote" && len(fields) == 4:
		m.votes.pending = number(3)
	case fields[1] == "voted":
		m.votes.markAcked()
	case fields[1] == "did":
		m.setBounds(m.pendingFirst, m.pendingLast)
	case fields[1] == "snapped":
		m.ackedSnapshot = max(m.ackedSnapshot, m.pendingSnapshot) // a snapshot after a restart may be older
	case fields[1] == "snap" && len(fields) == 4:
		m.pendingSnapshot = number(3)
	case fields[1] == "try" && len(fields) == 6:
		m.pending, m.pendingFirst, m.pendingLast, m.pendingTerm = true, number(3), number(4), number(5)
	}
}

// setBounds records that the log holds first..last.
func (m *groupModel) setBounds(first, last uint64) {
	for i := m.last + 1; i <= last; i++ {
		m.terms[i] = m.pendingTerm
	}
	for i := range m.terms {
		if i < first || i > last {
			delete(m.terms, i)
		}
	}
	m.first, m.last, m.pending = first, last, false
}

// checkLog checks the group's log against the model, and updates the model to match.
func (m *groupModel) checkLog(t *testing.T, g *GroupLog) {
	t.Helper()
	first, _ := g.FirstIndex()
	last, _ := g.LastIndex()
	ok := first == m.first && last == m.last || len(m.terms) == 0 && last == 0
	if m.pending && !ok {
		partialAppend := m.pendingLast > m.last && last > m.last && last < m.pendingLast
		ok = first == m.pendingFirst && (last == m.pendingLast || partialAppend)
	}
	if !ok {
		t.Fatalf("group %d has %d..%d; acknowledged %d..%d, pending %v %d..%d", g.gid, first, last, m.first, m.last, m.pending, m.pendingFirst, m.pendingLast)
	}
	if last > 0 {
		m.setBounds(first, last)
	}
	m.pending = false
	for i := first; i <= last && last > 0; i++ {
		var got raft.Log
		if err := g.GetLog(i, &got); err != nil {
			t.Fatal(err)
		}
		if want := tortureEntry(g.gid, i, m.terms[i]); got.Term != want.Term || dataHash(&got) != dataHash(want) {
			t.Fatalf("group %d entry %d: term %d, want %d", g.gid, i, got.Term, want.Term)
		}
	}
}

// checkSnapshots checks the snapshots against the model, and that the log continues from the newest.
func (m *groupModel) checkSnapshots(t *testing.T, g *GroupLog, s *snapshot.Store) {
	t.Helper()
	list, err := s.List()
	if err != nil {
		t.Fatal(err)
	}
	newest := uint64(0)
	for i, m := range list {
		_, r, err := s.Open(m.ID)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil || !bytes.Equal(b, tortureSnapshotData(g.gid, m.Index)) {
			t.Fatalf("snapshot %d of group %d has %d bytes: %v", m.Index, g.gid, len(b), err)
		}
		if i == 0 {
			newest = m.Index
		}
	}
	if newest != m.ackedSnapshot && newest != m.pendingSnapshot {
		t.Fatalf("the newest snapshot of group %d is %d; acknowledged %d, pending %d", g.gid, newest, m.ackedSnapshot, m.pendingSnapshot)
	}
	if first, _ := g.FirstIndex(); first > newest+1 {
		t.Fatalf("the log of group %d begins at %d, and its snapshot ends at %d", g.gid, first, newest)
	}
	m.ackedSnapshot, m.pendingSnapshot = newest, newest
}

// TestTorture repeatedly kills a process that uses real files: at random times, and before, during and after
// each kind of modifying call. bbolt's calls cannot be intercepted; see torturevotes_test.go.
func TestTorture(t *testing.T) {
	duration := tortureDuration(t)
	dir := t.TempDir()
	models := make([]groupModel, tortureGroups)
	for i := range models {
		models[i].terms = map[uint64]uint64{}
	}
	kills, killsByOp := 0, map[vfs.Op]int{}
	for end := time.Now().Add(duration); time.Now().Before(end); kills++ {
		if kills%3 == 2 {
			runTortureChild(t, dir, failPoint{}, true, models)
			for gid := range models {
				models[gid].votes.checkVotes(t, dir, uint64(gid))
			}
			continue
		}
		point := randomFailPoint()
		if runTortureChild(t, dir, point, false, models) {
			killsByOp[point.op]++
		}
		w := openTortureWAL(t, vfs.OS{}, dir)
		for gid := range models {
			g := mustGroup(t, w, uint64(gid))
			models[gid].checkLog(t, g)
			models[gid].checkSnapshots(t, g, openSnapshots(t, vfs.OS{}, dir, uint64(gid)))
		}
		checkPagedSnapshot(t, dir)
		if rand.IntN(2) == 0 { // otherwise stop without writing, as if killed
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
		} else {
			w.recycler.close()
			if err := w.closeFiles(); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Logf("%d kills, at these calls: %v; final terms: %d, %d, %d and %d", kills, killsByOp,
		models[0].votes.pending, models[1].votes.pending, models[2].votes.pending, models[3].votes.pending)
}

// randomFailPoint returns a fail point half of the time. Rare operations get a low count, so that they are
// reached quickly.
func randomFailPoint() failPoint {
	common := []vfs.Op{vfs.OpWrite, vfs.OpSync}
	rare := []vfs.Op{vfs.OpRename, vfs.OpRemove, vfs.OpAllocate, vfs.OpCreate, vfs.OpMkdir, vfs.OpSyncDir, vfs.OpLink, vfs.OpWriteOut}
	moments := []killMoment{killBefore, killHalfway, killAfter}
	p := failPoint{when: moments[rand.IntN(len(moments))]}
	switch rand.IntN(4) {
	case 0:
		p.op, p.n = common[rand.IntN(len(common))], 1+rand.IntN(100)
	case 1:
		p.op, p.n = rare[rand.IntN(len(rare))], 1+rand.IntN(10)
	}
	return p
}

// runTortureChild runs a child until its fail point or a random timeout, and applies its reports to models.
// It reports whether the fail point was reached.
func runTortureChild(t *testing.T, dir string, point failPoint, votesOnly bool, models []groupModel) bool {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run", "^TestTortureChild$", "-test.timeout", "0")
	cmd.Env = append(os.Environ(), tortureDirEnv+"="+dir, torturePointEnv+"="+point.String())
	if votesOnly {
		cmd.Env = append(cmd.Env, tortureVotesEnv+"=1")
	}
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var timedOut atomic.Bool
	timeout := 50*time.Millisecond + rand.N(500*time.Millisecond)
	if point.op != "" {
		timeout *= 4 // allow time to reach the fail point
	}
	kill := time.AfterFunc(timeout, func() {
		timedOut.Store(true)
		_ = cmd.Process.Kill() // it may have exited already
	})
	defer kill.Stop()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) < 3 || f[0] != "torture" {
			continue
		}
		gid, err := strconv.ParseUint(f[2], 10, 64)
		if err != nil || gid >= tortureGroups {
			t.Fatalf("malformed report %q", lines.Text())
		}
		models[gid].applyReport(f)
	}
	err = cmd.Wait()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Fatalf("child exited without being killed, fail point %q: %v", point, err)
	}
	return !timedOut.Load()
}

// TestTortureOfCrashes simulates all kinds of crashes in memory for the configured duration.
func TestTortureOfCrashes(t *testing.T) {
	duration := tortureDuration(t)
	begin := uint64(time.Now().UnixNano())
	seed := begin
	for end := time.Now().Add(duration); time.Now().Before(end) && !t.Failed(); seed++ {
		runWithCrashChecks(t, seed, func(wl *workload) { wl.run(t, 12) })
		runWithCrashChecksOnFullDisk(t, seed, 30)
	}
	t.Logf("%d workloads, first seed %d", seed-begin, begin)
}
