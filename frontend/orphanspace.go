package frontend

import (
	"context"
	"sync/atomic"
	"time"

	"warren/internal/budget"
	"warren/internal/descriptors"
	"warren/mq"
)

// Space bounds the messages of clients that have gone. They wait in memory, then in the spool, and then with their
// connections. When those take too much as well, the node refuses the messages of new connections. A client that is refused
// can try again, but one that has gone cannot.

const (
	// Orphans may take 1/orphanMemoryDivisor of the spare memory, and then orphanSpoolBytesMax of the disk. During a
	// disk alarm, they may take 1/orphanDiskDivisor of the free space, and without an alarm as much of the headroom.
	orphanMemoryDivisor, orphanSpoolBytesMax, orphanDiskDivisor = 4, 1 << 30, 4
	// The sessions and connections of clients that have gone may take 1/orphanOverheadDivisor of the node's memory. With
	// their messages, that is less than the default watermark, so they cannot sustain the alarm that they wait for.
	orphanOverheadDivisor = 4
	// orphanSessionBytes is the approximate memory of a session with orphans, and of its goroutine.
	orphanSessionBytes = 8 << 10
	// memoryPerLateSession is the memory that a node must have for each connection that leaves orphans while memory is
	// exhausted.
	memoryPerLateSession = 128 << 10
	// orphanTransitBytes limits the orphans that are being read from sockets, and likewise those being published.
	orphanTransitBytes = 2 << 20

	// A wait for an alarm polls. At most alarmWatchersMax sessions therefore wait at a time, each for alarmWatchTime.
	alarmWatchersMax, alarmWatchTime = 256, time.Second
	// stopAllowanceBytesMin is how much may pass the alarms of a stopping node even if its own disk is full.
	stopAllowanceBytesMin = 8 << 20
	finishCheckInterval   = 10 * time.Millisecond
)

var errNoOrphanSpace = mq.Errorf(mq.ConnectionForced, "an alarm blocks publishers, and the node has no space for more waiting messages; "+
	"use another node, or try again later")

// orphanSpace is what the orphans of all connections share.
type orphanSpace struct {
	memoryBytes, spoolBytes atomic.Int64
	sessions                atomic.Int64 // with orphans
	lateSessions            atomic.Int64 // see memoryPerLateSession
	keptConnections         atomic.Int64 // see Conn.keepForMessage
	reading, loading        *budget.Account
	alarmWatchers           chan struct{}

	stopping, ended context.Context // see Server.ReleaseOrphans and Server.FinishOrphans
	stop, end       context.CancelFunc
	stopAllowance   atomic.Int64 // the bytes that may still pass alarms
}

func (sp *orphanSpace) init() {
	sp.reading, sp.loading = budget.NewAccount(orphanTransitBytes), budget.NewAccount(orphanTransitBytes)
	sp.alarmWatchers = make(chan struct{}, alarmWatchersMax)
	sp.stopping, sp.stop = context.WithCancel(context.Background())
	sp.ended, sp.end = context.WithCancel(context.Background())
}

// hasRoomForOrphans reports whether the node can keep the messages of another client that leaves.
func (s *Server) hasRoomForOrphans() bool {
	sp, b := &s.orphanSpace, s.backstop()
	kept := sp.keptConnections.Load()

	// The other places are for the consumers that can end the alarm.
	if kept > 0 && descriptors.Exhausted() && kept >= int64(descriptors.Current().ProvisionalConnections()/2) {
		return false
	}
	if b.Exhausted() && sp.lateSessions.Load() >= int64(b.Capacity(memoryPerLateSession)) {
		return false
	}

	overheadBytes := sp.sessions.Load()*orphanSessionBytes + kept*connectionBytes
	return overheadBytes < int64(b.Capacity(orphanOverheadDivisor))
}

// countOrphanedSession counts a connection for hasRoomForOrphans, until done is called.
func (s *Server) countOrphanedSession() (done func()) {
	sp, late := &s.orphanSpace, int64(0)
	if s.backstop().Exhausted() {
		late = 1
	}

	sp.sessions.Add(1)
	sp.lateSessions.Add(late)
	return func() {
		sp.sessions.Add(-1)
		sp.lateSessions.Add(-late)
	}
}

func (s *Server) maySpoolOrphan(size int64) bool {
	limit := int64(orphanSpoolBytesMax)
	switch alarm, headroom := s.alarm.Load(), s.config.Load().DiskHeadroom; {
	case alarm != nil && alarm.Disk:
		limit = min(limit, s.orphanDiskShare())
	case alarm == nil && headroom != nil: // the orphans of one blocked queue must not raise the alarm for all
		limit = min(limit, headroom()/orphanDiskDivisor)
	}
	return s.config.Load().Spool != nil && s.orphanSpace.spoolBytes.Load()+size <= limit
}

func (s *Server) orphanDiskShare() int64 {
	free := s.config.Load().FreeDisk
	if free == nil {
		return 0
	}
	return int64(free() / orphanDiskDivisor)
}

// awaitAlarm waits until an alarm may have ended, or the node begins to stop.
func (sp *orphanSpace) awaitAlarm(alarm *alarmError) {
	for hasEnded := false; !hasEnded && sp.stopping.Err() == nil; {
		sp.alarmWatchers <- struct{}{}
		ctx, cancel := context.WithTimeout(sp.stopping, alarmWatchTime)
		hasEnded = alarm.awaitEnd(ctx) == nil
		cancel()
		<-sp.alarmWatchers
	}
}

// passOrAwaitAlarm is the wait for an alarm of a message that a stop of the node would lose.
func (sp *orphanSpace) passOrAwaitAlarm(ctx context.Context, bytes int, awaitEnd func(context.Context) error) error {
	untilStop, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(sp.stopping, cancel)()
	if sp.stopping.Err() == nil && awaitEnd(untilStop) == nil {
		return nil
	}

	if ctx.Err() == nil && sp.stopAllowance.Add(-int64(bytes)) >= 0 {
		return nil
	}
	return awaitEnd(ctx)
}

// ReleaseOrphans lets the messages of clients that have gone pass all alarms. A node calls it when it begins to stop,
// because they would otherwise be lost. That happens once, and is limited by the free disk space.
func (s *Server) ReleaseOrphans() {
	s.orphanSpace.stopAllowance.Store(max(s.orphanDiskShare(), stopAllowanceBytesMin))
	s.orphanSpace.stop()
}

// FinishOrphans follows ReleaseOrphans and the end of the connections. It waits until the broker has taken the orphans.
// Those that are left when ctx ends are dropped, counted and logged.
func (s *Server) FinishOrphans(ctx context.Context) {
	sp := &s.orphanSpace
	defer sp.end()
	defer context.AfterFunc(ctx, sp.end)()

	droppedBefore := s.counters.unconfirmedDropped.Load()
	for sp.sessions.Load() > 0 {
		time.Sleep(finishCheckInterval)
	}

	if dropped := s.counters.unconfirmedDropped.Load() - droppedBefore; dropped > 0 {
		s.log.Warn("the node stops before it has stored the messages of publishers that have left; they are lost", "messages", dropped)
	}
}
