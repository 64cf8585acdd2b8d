// Package history keeps a week of a cluster's events, among them the errors of clients, and the records of messages that
// were refused or not consumed. It is outside Raft, so it works without a majority, and no queue waits for it. Package management/timeline shows it.
//
// Each node has the events of all nodes in memory (eventSet) and on disk (eventFile). Only the node that observed an
// event changes it, and sends each revision to its peers (share.go). Records stay on the node that dropped the message
// (recordRing), and a search asks all nodes.
//
// Observers only append to bounded buffers. One goroutine moves their contents to the set, the disk and the peers, and
// sleeps while they are empty.
//
// Lock order: Recorder.diskSlot, then mu, which is never held during I/O, then the lock of a buffer.
package history

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/route/loss"
	"warren/cluster/await"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/internal/wallclock"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/node/disk"
	"warren/node/peers"
	"warren/storage/vfs"
)

const (
	// flushDelay is how long observations are collected. Each event of the previous flush adds delayPerEvent, which
	// bounds the CPU time of a flood.
	flushDelay    = time.Second
	delayPerEvent = 4 * time.Millisecond
	flushDelayMax = 10 * time.Second
)

// Config holds the dependencies of a Recorder.
type Config struct {
	NodeID, Node string
	Dir          string
	Files        vfs.FS
	Peers        peers.Transport
	Clock        wallclock.Clock
	View         func() *meta.View
	// UnreachableFor returns how long a node has had no connection to this one.
	UnreachableFor func(id string) time.Duration
	// Disk measures the disk of Dir.
	Disk func() disk.Space
	// Serving reports whether the node has current metadata, and accepts clients.
	Serving func() bool
	// Examine diagnoses the whole cluster.
	Examine func(context.Context) (diagnosis.Report, error)
	// Usage tells what the consumers of a queue have done.
	Usage func(vhost, queue string) Usage
	Log   *slog.Logger
}

// Recorder is the history of one node. It is safe for concurrent use.
type Recorder struct {
	// Losses receives the reports of the broker.
	Losses *loss.Buffer
	// Misrouted counts the unroutable messages that were part of an incident.
	Misrouted atomic.Uint64

	cfg       Config
	processID uint64
	openedAt  time.Time
	startedAt time.Time
	downtime  timeline.Downtime // before this process
	crashed   bool              // the previous process did not reach Close

	uncheckedOpenedMs int64 // openedAt, as the clock read before its first check

	changes         changeBuffer
	clientErrors    errorBuffer
	strangers       strangerList
	refusedMessages *loss.Buffer

	peersChanged chan struct{}
	flushWanted  chan struct{}
	shareWanted  chan struct{}
	activity     chan struct{}
	searchSlots  chan struct{}
	running      atomic.Bool
	flusher      sync.WaitGroup
	throttle     loglimit.Limiter

	diskSlot    chan struct{} // a lock for the files
	eventFile   eventFile
	rare, flood recordRing
	// Refused messages have their own rings, because any client can cause any number of them.
	rareRefused, floodRefused recordRing
	lossRuns                  lossRuns // guarded by diskSlot
	bindings                  bindingWatch

	mu        sync.Mutex
	events    eventSet
	cursors   map[string]*shareCursor  // by peer
	lostNodes map[string]time.Duration // by name, as last observed
}

// Open reads the history in cfg.Dir. Damage costs the events concerned, and never keeps a node from starting.
func Open(cfg Config) *Recorder {
	r := &Recorder{
		cfg:          cfg,
		processID:    rand.Uint64(),
		openedAt:     time.Now(),
		flushWanted:  make(chan struct{}, 1),
		shareWanted:  make(chan struct{}, 1),
		peersChanged: make(chan struct{}, 1),
		activity:     make(chan struct{}, 1),
		searchSlots:  make(chan struct{}, searchesMax),
		diskSlot:     make(chan struct{}, 1),
		eventFile:    eventFile{files: cfg.Files, path: filepath.Join(cfg.Dir, "events"+fileSuffix)},
		rare:         recordRing{clock: cfg.Clock, files: cfg.Files, dir: cfg.Dir, prefix: "rare-"},
		flood:        recordRing{clock: cfg.Clock, files: cfg.Files, dir: cfg.Dir, prefix: "flood-"},
		rareRefused:  recordRing{clock: cfg.Clock, files: cfg.Files, dir: cfg.Dir, prefix: "refused-rare-"},
		floodRefused: recordRing{clock: cfg.Clock, files: cfg.Files, dir: cfg.Dir, prefix: "refused-flood-"},
		cursors:      map[string]*shareCursor{},
	}
	r.events = newEventSet(cfg.NodeID, cfg.Node, cfg.Clock, r.nowMs)
	r.uncheckedOpenedMs = r.nowMs()
	r.Losses = loss.NewBuffer(cfg.View, r.nowMs, func() { await.Wake(r.flushWanted) })
	r.refusedMessages = loss.NewBuffer(cfg.View, r.nowMs, func() { await.Wake(r.flushWanted) })

	r.warn("reading the timeline", r.loadEvents())
	for _, ring := range r.rings() {
		r.warn("reading the records of dropped messages", ring.open())
	}
	r.events.abandonOngoing(0)
	return r
}

func (r *Recorder) warn(task string, err error) { r.throttle.WarnFailed(r.cfg.Log, task, err) }

// HandlePeers serves the requests of other nodes.
func (r *Recorder) HandlePeers() {
	shareCall.Handle(r.cfg.Peers, r.receiveEvents)
	refusalsList.Handle(r.cfg.Peers, r.ownRefusals)
	examineCall.Handle(r.cfg.Peers, r.receiveActivity)
	searchCall.Handle(r.cfg.Peers, func(ctx context.Context, _ string, q timeline.RecordQuery) (timeline.RecordResult, error) {
		return r.searchOwnRecords(ctx, q)
	})
}

// Run records until ctx is done. It does not wait for the disk then, because the node has yet to hand over its queues.
// The caller must call Close afterwards.
func (r *Recorder) Run(ctx context.Context) {
	r.startedAt = time.Now()
	r.noteStart()
	r.running.Store(true)
	var wg sync.WaitGroup
	wg.Go(func() { r.correctFirstDates(ctx) })
	wg.Go(func() { r.shareLoop(ctx) })
	wg.Go(func() { r.watchFindings(ctx) })
	wg.Go(func() { r.watchForOutage(ctx) })
	r.flusher.Go(func() { r.keepAlive(ctx) })
	r.flusher.Go(func() { r.flushLoop(ctx) })
	<-ctx.Done()
	r.running.Store(false)
	wg.Wait()
	r.noteStop()
	lastCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastShareTimeout)
	defer cancel()
	r.shareWithAll(lastCtx)
}

// Close saves what has been observed until the end of the node's shutdown.
func (r *Recorder) Close() {
	r.flusher.Wait()
	r.flush(context.Background())
	r.withDisk(context.Background(), func() { r.lossRuns.close(r.cfg.Log) })
	r.warn("saving the timeline", r.cfg.Files.Remove(r.runningPath()))
	r.warn("saving the timeline", r.cfg.Files.SyncDir(r.cfg.Dir))
}

func (r *Recorder) flushLoop(ctx context.Context) {
	for delay := flushDelay; ; {
		select {
		case <-r.flushWanted:
		case <-ctx.Done():
			return
		}
		if !await.For(ctx, delay) {
			return
		}
		r.observeMembers()
		delay = min(flushDelay+time.Duration(r.flush(ctx))*delayPerEvent, flushDelayMax)
	}
}

// flush empties the buffers and writes to disk. It returns the number of events that this has changed.
func (r *Recorder) flush(ctx context.Context) (changed int) {
	r.withDisk(ctx, func() {
		changed = r.collectLosses() + r.collectChanges() + r.collectClientErrors()
		r.clientErrors.renew()
		r.collectRefusedMessages()
		await.Wake(r.shareWanted)
		r.trimRecords()
		r.warn("saving the timeline", r.saveEvents())
	})
	return changed
}

// withDisk calls f with exclusive use of the files, unless ctx ends first.
func (r *Recorder) withDisk(ctx context.Context, f func()) {
	select {
	case r.diskSlot <- struct{}{}:
		defer func() { <-r.diskSlot }()
		f()
	case <-ctx.Done():
	}
}

// update calls f under the lock, and schedules a flush if it changes an event.
func (r *Recorder) update(f func(*eventSet)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.events.sequence
	f(&r.events)
	if r.events.sequence != before {
		await.Wake(r.flushWanted)
	}
}

// Events implements timeline.Source.
func (r *Recorder) Events(sinceMs int64) (events []*timeline.Event) {
	r.collectChanges()
	r.collectClientErrors()
	sinceMs = max(sinceMs, retainedSinceMs(r.cfg.Clock))
	connected := r.cfg.Peers.Peers()
	r.mu.Lock()
	all := r.events.selectInOrder(func(x storedEvent) bool {
		return x.Kind != lostBinding && (x.State == timeline.Ongoing || x.EndMs >= sinceMs)
	})
	r.mu.Unlock()
	for _, x := range all {
		e := x.Event
		if e.State == timeline.Ongoing && e.NodeID != r.cfg.NodeID && !slices.Contains(connected, e.NodeID) {
			e = new(*e)
			e.State = timeline.EndUnknown
		}
		if e.State == timeline.Ongoing || e.EndMs >= sinceMs {
			events = append(events, e)
		}
	}
	return events
}
