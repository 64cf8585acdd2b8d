package envelope

import (
	"math/rand/v2"
	"time"
)

// Nodes keep what is purged or deleted and, in a load with Keep, what is acknowledged. A load with Recall brings that
// back. One that keeps more than its Disk holds is no runaway: the kept messages must give way, and nobody may wait.

// recallQueuesMax limits the undos or replays of a load, which run one after the other.
const recallQueuesMax = 20

// keepingLoads are the loads of TestKeeping.
var keepingLoads = map[string]string{
	"million-1":      "messages=1000000 size=100 prefetch=1000 acks=multiple paused=early event=purge recall=undo start=late",
	"million-3":      "nodes=3 messages=1000000 size=100 prefetch=1000 acks=multiple paused=early event=purge recall=undo start=late",
	"replay-1":       "messages=1000000 size=100 prefetch=1000 acks=multiple keep=3600 recall=replay",
	"small-queues-1": "queues=10000 connections=8 messages=4 size=2000 prefetch=1 reading=withholding event=purge",

	"purges-1":       "disk=512 messages=30000 size=50000 start=late prefetch=100 event=purge rounds=25",
	"purges-3":       "nodes=3 disk=512 messages=30000 size=50000 start=late prefetch=100 event=purge rounds=25",
	"deletions-1":    "disk=512 messages=30000 size=50000 start=late prefetch=100 event=delete rounds=25",
	"deletions-3":    "nodes=3 disk=512 messages=30000 size=50000 start=late prefetch=100 event=delete rounds=25",
	"acknowledged-1": "disk=512 messages=30000 size=50000 prefetch=100 keep=3600",
	"acknowledged-3": "nodes=3 disk=512 messages=30000 size=50000 prefetch=100 keep=3600",
	"absence-3":      "nodes=3 disk=512 messages=30000 size=50000 prefetch=100 keep=3600 beside=absence",
	"moves-3":        "nodes=3 disk=512 messages=30000 size=50000 start=late prefetch=100 event=purge rounds=25 beside=moves",
}

// givesWay reports whether the load fills its disks with kept messages.
func (l Load) givesWay() bool { return l.Disk > 0 && (l.Keep > 0 || l.Rounds > 0) }

// addKeeping has its own random numbers, so that it changes nothing else in a load.
func addKeeping(l Load, seed uint64) Load {
	g := generator{rand.New(rand.NewPCG(seed, 0x6b656570))}
	if g.oneIn(3) {
		l.Keep = g.logUniform(1, 3600)
	}

	switch {
	case l.Event == eventPurge || l.Event == eventDelete:
		l.Recall = g.pick(none, recallUndo, recallUndo)
	case g.oneIn(3):
		l.Keep, l.Recall = keepUntilReplay, recallReplay
	}
	l.fitKeeping()
	return l
}

// keepUntilReplay is longer than any run, in seconds.
const keepUntilReplay = 3600

func (l *Load) fitKeeping() {
	if l.Kind != durable || l.usesMQTT() {
		l.Keep, l.Rounds, l.Recall = 0, 0, none
	}

	removes := l.Event == eventPurge || l.Event == eventDelete
	if !removes || l.Disk == 0 {
		l.Rounds = 0
	}

	// A TTL or a limit would refuse an undo. A rejected message is not acknowledged, and so is not replayed.
	canRecall := l.TTL == 0 && l.Limit == 0 && l.Queues <= recallQueuesMax && l.Disk == 0 && l.Quota == 0
	canReplay := l.Keep >= keepUntilReplay && !removes && l.AckMode != ackReject
	if !canRecall || l.Recall == recallUndo && !removes || l.Recall == recallReplay && !canReplay {
		l.Recall = none
	}
}

// recallCost is the CPU time that an undo or a replay may add to estimatedCost: each message is stored and delivered again.
func (l Load) recallCost() time.Duration {
	if l.Recall == none {
		return 0
	}
	return l.estimatedCost() + l.hotKeyCost()
}
