package shard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	"warren/broker/peer"
	snapformat "warren/broker/shard/snapshot"
	"warren/fsm/queue"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/storage/segment"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// stressGroup simulates a group on two nodes with little memory and faulty disks. Each node applies the
// shared log at its own pace, takes and installs snapshots, crashes and replays, while consumers read.
type stressGroup struct {
	t           *testing.T
	rand        *rand.Rand // used only by the test goroutine
	nodes       [2]*stressNode
	lastQueueID mq.QueueID
	liveQueues  []mq.QueueID

	mu        sync.Mutex // guards the following, which consumers read
	log       []peer.LogEntry
	wantState *queue.State
	digests   []uint64 // by index
	published map[messageKey]queue.Enqueued
}

const (
	stressBudget = 64 << 10
	stressMax    = 4 * stressBudget
)

// stressNode is a node across its restarts.
type stressNode struct {
	*followerShard
	group           *stressGroup
	dir             string
	appliedIndex    uint64
	stopped         chan struct{}
	readers         sync.WaitGroup
	snapshotWriters sync.WaitGroup

	mu               sync.Mutex // guards the following fault injection state
	disk             *vfs.Mem
	rand             *rand.Rand
	failOneIn        int    // one in this many calls fails; 0 disables failures
	callFailed       bool   // a call has failed since the last restart
	diskFull         bool   // writes fail
	crashAfter       int    // calls left before the crash; 0 if none is scheduled
	compactedIndex   uint64 // a snapshot covers the log up to this index
	crashedDisk      *vfs.Mem
	compactedAtCrash uint64
	reads            int // messages read by consumers
}

var errInjected = errors.New("injected fault")

func (n *stressNode) faultInjector(disk *vfs.Mem) func(op vfs.Op, name string) error {
	return func(op vfs.Op, _ string) error {
		n.mu.Lock()
		defer n.mu.Unlock()
		if disk != n.disk {
			return nil // a disk from before the last restart
		}
		if n.crashAfter > 0 {
			n.crashAfter--
			if n.crashAfter == 0 {
				n.crashedDisk, n.compactedAtCrash = disk.CrashTorn(n.rand), n.compactedIndex
			}
		}
		switch op {
		case vfs.OpRead: // a failed read would count as corruption
			return nil
		case vfs.OpCreate, vfs.OpWrite, vfs.OpLink, vfs.OpMkdir:
			if n.diskFull {
				return errInjected
			}
		}
		if n.failOneIn > 0 && n.rand.IntN(n.failOneIn) == 0 {
			n.callFailed = true
			return errInjected
		}
		return nil
	}
}

func (n *stressNode) open(disk *vfs.Mem) {
	t, log := n.group.t, slog.New(slog.DiscardHandler)
	n.mu.Lock()
	n.disk, n.failOneIn, n.diskFull, n.crashAfter, n.callFailed, n.crashedDisk = disk, 0, false, 0, false, nil
	n.mu.Unlock()
	for _, err := range []error{disk.MkdirAll(n.dir), disk.SyncDir(path.Dir(n.dir)), disk.SyncDir("/")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	snapshots, err := snapshot.Open(disk, path.Join(n.dir, "snapshots"), 2, log)
	if err != nil {
		t.Fatal(err)
	}
	snapshots.CheckFiles(segment.CheckFile)
	disk.Inject(n.faultInjector(disk))
	pager := segment.NewPager(disk, stressBudget, stressMax, BodySense(), log)
	n.followerShard = &followerShard{fs: disk, dir: n.dir, pager: pager, snapshots: snapshots}
	n.openShard()
}

// openShard creates the node's shard from its newest snapshot.
func (n *stressNode) openShard() {
	t := n.group.t
	folder, err := n.pager.Folder(path.Join(n.dir, "segments"))
	if err != nil {
		t.Fatal(err)
	}
	n.Replica = New(1, Options{Clock: wallclock.Func(func() int64 { return 0 }), Folder: folder, Log: slog.New(slog.DiscardHandler)})
	list, err := n.snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	n.appliedIndex = 0
	if len(list) > 0 {
		n.appliedIndex = list[0].Index
		if err := n.restore(list[0].ID); err != nil {
			t.Fatalf("snapshot %s: %v", list[0].ID, err)
		}
	}
	n.mu.Lock()
	if n.appliedIndex < n.compactedAtCrash {
		t.Errorf("newest snapshot is at %d, but the log was compacted to %d", n.appliedIndex, n.compactedAtCrash)
	}
	n.compactedIndex = n.appliedIndex
	n.mu.Unlock()
	n.stopped = make(chan struct{})
	for i := range uint64(2) {
		s, stopped, r := n.Replica, n.stopped, rand.New(rand.NewPCG(n.group.rand.Uint64(), i))
		n.readers.Go(func() { n.consume(s, stopped, r) })
	}
}

func (n *stressNode) closeShard() {
	n.snapshotWriters.Wait()
	close(n.stopped)
	n.readers.Wait()
	n.Close()
}

// restart simulates a crash and recovery.
func (n *stressNode) restart(disk *vfs.Mem) {
	n.mu.Lock()
	n.diskFull = false // unblock writers that wait for free space
	n.mu.Unlock()
	n.closeShard()
	n.pager.Close()
	n.open(disk)
}

// consume reads messages as a leader does, and checks them against those published.
func (n *stressNode) consume(s *Replica, stopped <-chan struct{}, r *rand.Rand) {
	for {
		select {
		case <-stopped:
			return
		case <-time.After(time.Duration(r.IntN(200)) * time.Millisecond):
		}
		s.mu.Lock()
		if ids := s.state.Queues(); len(ids) > 0 {
			id := ids[r.IntN(len(ids))]
			from := mq.Seq(1)
			if r.IntN(4) == 0 {
				from = mq.Seq(r.Uint64N(uint64(s.state.Queue(id).Last()) + 1))
			}
			switch r.IntN(6) {
			case 0:
				n.scanAll(s, id)
			case 1:
				n.fetchOne(s, id, from)
			default:
				n.readRun(s, id, from, 1+r.IntN(300))
			}
		}
		s.mu.Unlock()
	}
}

func (n *stressNode) readRun(s *Replica, id mq.QueueID, from mq.Seq, count int) {
	st := s.state.Queue(id)
	for seq, ok := st.Next(from); ok && count > 0; seq, ok = st.Next(seq + 1) {
		if !s.bodies.ResidentOrPrefetch(uint64(id), uint64(seq)) {
			return
		}
		rec, found := s.bodies.Get(uint64(id), uint64(seq))
		if !found {
			n.group.t.Errorf("message %d of queue %d is missing", seq, id)
			return
		}
		n.checkRecord(id, seq, rec)
		n.reads++ // with the shard's lock held
		count--
	}
}

func (n *stressNode) fetchOne(s *Replica, id mq.QueueID, from mq.Seq) {
	seq, ok := s.state.Queue(id).Next(from)
	if _, pagedOut := s.bodies.PagedOutSize(uint64(id), uint64(seq)); ok && pagedOut {
		s.bodies.Fetch(uint64(id), uint64(seq), func(r segment.Record) { n.checkRecord(id, seq, r) })
	}
}

func (n *stressNode) checkRecord(id mq.QueueID, seq mq.Seq, r segment.Record) {
	n.group.mu.Lock()
	want := n.group.published[messageKey{id, seq}]
	n.group.mu.Unlock()
	if !bytes.Equal(r.Body, want.Content) || r.Flags != want.Flags || r.Priority != want.Priority || r.ExpiryMs != want.ExpiryMs {
		n.group.t.Errorf("message %d of queue %d is not what was published", seq, id)
	}
}

// scanAll checks that a scan visits, once and in order, every message that is live throughout it.
func (n *stressNode) scanAll(s *Replica, id mq.QueueID) {
	var liveAtStart, visited []mq.Seq
	for seq, ok := s.state.Queue(id).Next(1); ok; seq, ok = s.state.Queue(id).Next(seq + 1) {
		liveAtStart = append(liveAtStart, seq)
	}
	s.bodies.Scan(uint64(id), func(seq uint64, _ segment.Record) { visited = append(visited, mq.Seq(seq)) }, func() {
		if !slices.IsSorted(visited) || len(slices.Compact(slices.Clone(visited))) != len(visited) {
			n.group.t.Errorf("a scan of queue %d is out of order", id)
		}
		st := s.state.Queue(id)
		for _, seq := range liveAtStart {
			if _, found := slices.BinarySearch(visited, seq); !found && st != nil && st.Live(seq) {
				n.group.t.Errorf("a scan of queue %d skipped %d", id, seq)
				return
			}
		}
	})
}

func (p *stressGroup) publish() {
	r := p.rand
	entry := queue.AppendEntry(nil, 1, 0)
	switch {
	case len(p.liveQueues) == 0 || len(p.liveQueues) < 4 && r.IntN(10) == 0:
		p.lastQueueID++
		p.liveQueues = append(p.liveQueues, p.lastQueueID)
		fallthrough
	case r.IntN(10) < 5:
		entry = queue.AppendBatch(entry, queue.Origin{Node: 1, Incarnation: 1, Seq: uint64(len(p.log) + 1)}, p.randomBatchOps())
	case len(p.liveQueues) > 1 && r.IntN(30) == 0:
		i := r.IntN(len(p.liveQueues))
		entry = queue.AppendDelete(entry, p.liveQueues[i])
		p.liveQueues = slices.Delete(p.liveQueues, i, i+1)
	default:
		id := p.liveQueues[r.IntN(len(p.liveQueues))]
		if st := p.wantState.Queue(id); st != nil {
			first, _ := st.Next(1)
			if r.IntN(3) == 0 {
				first = mq.Seq(r.Uint64N(uint64(st.Last()) + 1))
			}
			entry = queue.AppendRemove(entry, id, first, first+[]mq.Seq{0, 0, 3, 3, 50, 50, 200, 200, 200, 1500, 1 << 40}[r.IntN(11)], mq.Purged)
		}
	}
	p.commit(entry)
}

// randomBatchOps returns the operations of a random batch, with varied sizes and queues.
func (p *stressGroup) randomBatchOps() (ops []byte) {
	r := p.rand
	sizes := [][]int{{0, 30, 200}, {200}, {3000}, {70 << 10}, {500 << 10}}[min(r.IntN(40)/9, r.IntN(5), 4)]
	bytesLeft := 1 + r.IntN(128<<10)
	for n := 1 + r.IntN(700); n > 0 && bytesLeft > 0; n-- {
		body := bytes.Repeat([]byte{byte(r.IntN(256))}, sizes[r.IntN(len(sizes))])
		bytesLeft -= len(body)
		to := []mq.QueueID{p.liveQueues[r.IntN(len(p.liveQueues))]}
		if other := p.liveQueues[r.IntN(len(p.liveQueues))]; other != to[0] && r.IntN(3) == 0 {
			to = append(to, other)
		}
		content := encodeMessage(fmt.Sprintf("%d %d %s", len(p.log), n, body))
		ops = queue.AppendEnqueue(ops, to, uint8(r.IntN(2)), uint8(r.IntN(3)), int64(r.IntN(2)*n), content)
	}
	return ops
}

func (p *stressGroup) commit(entry []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var fx queue.Effects
	if err := p.wantState.Apply(1, entry, &fx); err != nil {
		p.t.Fatal(err)
	}
	for i := range fx.Enqueued {
		m := &fx.Enqueued[i]
		p.published[messageKey{m.Queue, m.Seq}] = *m
	}
	p.log = append(p.log, peer.LogEntry{Index: uint64(len(p.log) + 1), Term: 1, Data: entry})
	p.digests = append(p.digests, p.wantState.Digest())
}

// catchUp applies up to limit entries and checks the node's state.
func (n *stressNode) catchUp(limit int) {
	t, p := n.group.t, n.group
	for ; n.appliedIndex < uint64(len(p.log)) && limit > 0; limit-- {
		n.Apply(p.log[n.appliedIndex : n.appliedIndex+1])
		n.appliedIndex++
	}
	n.Replica.mu.Lock()
	defer n.Replica.mu.Unlock()
	if n.appliedIndex > 0 && n.state.Digest() != p.digests[n.appliedIndex] {
		t.Fatalf("digest at index %d differs from the expected state", n.appliedIndex)
	}
	if err := snapformat.CheckBodies(n.state, n.bodies); err != nil {
		t.Fatalf("CheckBodies at index %d: %v", n.appliedIndex, err)
	}
	if n.damageErr != nil {
		t.Fatalf("replica is damaged: %v", n.damageErr)
	}
}

func (n *stressNode) startSnapshot() {
	if n.appliedIndex == 0 {
		return
	}
	n.snapshotWriters.Wait()
	snap, err := n.Snapshot()
	if err != nil {
		n.group.t.Fatal(err)
	}
	at, s := n.appliedIndex, n.followerShard
	n.snapshotWriters.Go(func() {
		defer snap.Release()
		k, err := s.snapshots.Create(1, at, 1, new(snapshot.Reader).Meta().Configuration, 0, nil)
		if err != nil {
			return
		}
		if _, err = snap.WriteTo(k); err != nil {
			k.Cancel() // may fail too on this disk
			return
		}
		if k.Close() == nil {
			n.markCompacted(at)
		}
	})
}

func (n *stressNode) markCompacted(at uint64) {
	n.mu.Lock()
	n.compactedIndex = max(n.compactedIndex, at)
	n.mu.Unlock()
}

func (n *stressNode) installSnapshot(from *stressNode) {
	list, err := from.snapshots.List()
	if err != nil || len(list) == 0 || list[0].Index <= n.appliedIndex {
		return
	}
	src, err := from.snapshots.LocalOpen(list[0].ID)
	if err != nil {
		return
	}
	defer src.Close()
	a, err := n.snapshots.StartReceive(src.Files(), func(int64) error { return nil })
	if err != nil {
		return
	}
	id, err := n.receiveSnapshot(src, a)
	a.Close(err == nil) // keep partial files for the next attempt
	if err != nil {
		return
	}
	at := src.Meta().Index
	n.markCompacted(at)
	if err := n.restore(id); err != nil { // fatal in production
		n.restart(n.disk.Crash(vfs.LoseNothing))
		return
	}
	n.snapshots.MarkRestored() // otherwise the next transfer would discard it
	n.appliedIndex = at
}

// restore loads one of the node's own snapshots, and returns any error of the faulty disk.
func (n *stressNode) restore(id string) error {
	in, err := n.snapshots.LocalOpen(id)
	if err != nil {
		return err
	}
	defer in.Close()
	return n.Restore(in)
}

func (n *stressNode) receiveSnapshot(src *snapshot.Reader, a *snapshot.Receiver) (id string, err error) {
	for _, l := range a.Missing() {
		if err := n.copyFile(src, a, l); err != nil {
			return "", err
		}
	}
	m := src.Meta()
	if err := a.WriteState(src, m.Size); err != nil {
		return "", err
	}
	state, err := a.Offer(m.Index, m.Term)
	if err != nil {
		return "", err
	}
	k, err := n.snapshots.Create(1, m.Index, m.Term, new(snapshot.Reader).Meta().Configuration, 0, nil)
	if err != nil {
		return "", err
	}
	if _, err := io.Copy(k, state); err != nil {
		return "", errors.Join(err, k.Cancel())
	}
	return k.ID(), k.Close()
}

// copyFile copies a missing file, and sometimes fails partway.
func (n *stressNode) copyFile(src *snapshot.Reader, a *snapshot.Receiver, l snapshot.MissingFile) error {
	in, err := src.OpenFile(l.Index)
	if err != nil {
		return err
	}
	defer in.Close()
	b := make([]byte, 40<<10)
	for off := l.From; off < l.Bytes; {
		part := b[:min(int64(len(b)), l.Bytes-off)]
		if _, err := in.ReadAt(part, off); err != nil {
			return err
		}
		if err := a.WriteAt(l.Index, part, off); err != nil {
			return err
		}
		off += int64(len(part))
		if n.group.rand.IntN(200) == 0 {
			return errInjected
		}
	}
	return a.Finish(l.Index)
}

func (n *stressNode) injectFault() {
	r := n.group.rand
	n.mu.Lock()
	defer n.mu.Unlock()
	switch r.IntN(6) {
	case 0, 1, 2:
		n.failOneIn = []int{0, 0, 200, 50, 10}[r.IntN(5)]
	case 3:
		n.crashAfter = 1 + r.IntN(300)
	default:
		n.diskFull = true
		disk := n.disk
		time.AfterFunc(time.Duration(1+r.IntN(10_000))*time.Millisecond, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.disk == disk {
				n.diskFull = false
			}
		})
	}
}

func (p *stressGroup) runRandomAction() {
	i := p.rand.IntN(2)
	n, other := p.nodes[i], p.nodes[1-i]
	switch p.rand.IntN(15) {
	case 0, 1, 2, 3, 4:
		for range 1 + p.rand.IntN(5) {
			p.publish()
			n.catchUp(2)
		}
	case 5, 6:
		n.catchUp(20)
	case 7, 8:
		n.startSnapshot()
	case 9:
		n.lagAndInstallSnapshots(other)
	case 10, 14:
		n.injectFault()
	case 11:
		time.Sleep(time.Duration(p.rand.IntN(7000)) * time.Millisecond)
	case 12:
		if p.rand.IntN(3) == 0 && !n.hasFault() { // reopen the group without a restart
			n.closeShard()
			n.openShard()
		}
	case 13:
		if p.rand.IntN(3) == 0 {
			if err := n.snapshots.Trim(); err != nil && !n.hasFault() {
				p.t.Error(err)
			}
		}
	}
	if hot := n.pager.Stats().HotBytes; hot > stressMax+2<<20 {
		p.t.Errorf("%d bytes of bodies are in memory, want at most about stressMax", hot)
	}
	n.mu.Lock()
	crashed := n.crashedDisk
	n.mu.Unlock()
	if crashed != nil {
		n.restart(crashed)
	}
}

// lagAndInstallSnapshots makes a node fall behind the other and catch up from its snapshots.
func (n *stressNode) lagAndInstallSnapshots(other *stressNode) {
	for range 1 + n.group.rand.IntN(3) {
		n.group.publish()
		other.catchUp(len(n.group.log))
		other.startSnapshot()
		other.snapshotWriters.Wait()
		if n.group.rand.IntN(2) == 0 {
			n.group.publish()
			other.catchUp(1) // its files now contain more than its snapshot
		}
		n.installSnapshot(other)
	}
}

func (n *stressNode) hasFault() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failOneIn > 0 || n.diskFull || n.crashAfter > 0
}

// verifyAndClose clears all faults and checks that every message is readable, that memory is within budget,
// and that closing leaves nothing behind.
func (n *stressNode) verifyAndClose() {
	t := n.group.t
	n.mu.Lock()
	n.failOneIn, n.diskFull, n.crashAfter = 0, false, 0
	n.mu.Unlock()
	n.catchUp(len(n.group.log))
	for _, id := range n.state.Queues() {
		st := n.state.Queue(id)
		for seq, ok := st.Next(1); ok; seq, ok = st.Next(seq + 1) {
			testwait.For(t, "a message to be loaded", func() bool {
				n.Replica.mu.Lock()
				defer n.Replica.mu.Unlock()
				before := n.reads
				n.readRun(n.Replica, id, seq, 1)
				return n.reads > before || t.Failed()
			})
		}
	}
	n.snapshotWriters.Wait()
	testwait.For(t, "memory to be within its budget", func() bool { return n.pager.Stats().HotBytes <= stressBudget })
	n.closeShard()
	segments := path.Join(n.dir, "segments")
	testwait.For(t, "the segments to be removed", func() bool {
		left, err := n.disk.List(segments)
		return err == nil && (n.callFailed || len(left) <= 2) // the active segments may remain
	})
	if hot := n.pager.Stats().HotBytes; hot != 0 {
		t.Errorf("HotBytes = %d after Close, want 0", hot)
	}
	n.pager.Close()
}

func TestNoLossUnderMemoryPressureAndDiskFaults(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) { runStress(t, seed) })
		})
	}
}

func runStress(t *testing.T, seed uint64) {
	p := &stressGroup{t: t, rand: rand.New(rand.NewPCG(seed, 11)), wantState: queue.New(), digests: []uint64{0}, published: map[messageKey]queue.Enqueued{}}
	for i := range p.nodes {
		n := &stressNode{group: p, dir: fmt.Sprintf("/data/%d", i), rand: rand.New(rand.NewPCG(seed, uint64(i)))}
		p.nodes[i] = n
		n.open(vfs.NewMem())
	}
	for range 120 {
		if t.Failed() {
			break
		}
		p.runRandomAction()
	}
	for _, n := range p.nodes {
		n.verifyAndClose()
	}
}
