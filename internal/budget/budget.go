// Package budget divides a node's memory for messages among the components that hold them.
//
// Each [Holder] has an [Account] with a share of the budget. A holder therefore waits only for
// bytes that it holds itself, and the stages of a message's path cannot deadlock each other. An account
// admits a reservation of any size while it is below its limit, so the largest message always
// proceeds, and an account exceeds its limit by at most one reservation.
//
// A nil *Budget has nil accounts, and a nil *Account is unlimited and counts nothing.
package budget

import (
	"math"
	"sync"
	"time"
)

// Holder identifies a component that keeps message bytes in memory.
type Holder uint8

// The holders. Those up to Links are in the order of a message's path, and divide the budget among them. The later
// ones and MemoryQueues are sized like them, but take the memory that the budget leaves for connections and indexes.
const (
	Publishes        Holder = iota // messages that are being read from clients
	Transactions                   // messages of uncommitted transactions
	Outboxes                       // batches that wait for their commit
	RaftLog                        // entries that are cached or wait to be applied, and incomplete large messages
	Bodies                         // the page cache of durable queues
	MemoryQueues                   // the page cache of transient and exclusive queues, and the buffers of MQTT clients
	Handovers                      // dead letters, delayed and moved messages in transit
	StreamReads                    // chunks that readers of streams have loaded
	Deliveries                     // messages that wait for a client's socket
	Links                          // messages in shovels, federation links and migrations
	MessageKeys                    // the keys of waiting messages, and the times of those that expire early
	Backlogs                       // input that was read behind a request or a publish that waits
	Unacknowledged                 // the records of messages that consumers hold
	RetainedTopics                 // the indexes of retained MQTT messages
	BlockedPublishes               // large messages that wait for a blocked queue
	holderCount
)

// holders has each holder's name, which operators see, and its percentage of the budget.
var holders = [holderCount]struct {
	name    string
	percent int64
}{
	Publishes:        {"publishes", 10},
	Transactions:     {"transactions", 10},
	Outboxes:         {"outboxes", 10},
	Bodies:           {"bodies", 28},
	RaftLog:          {"raft_log", 7},
	MemoryQueues:     {"memory_queues", 40},
	Handovers:        {"handovers", 5},
	StreamReads:      {"stream_reads", 5},
	Deliveries:       {"deliveries", 15},
	Links:            {"links", 10},
	MessageKeys:      {"message_keys", 25},
	Backlogs:         {"backlogs", 8},
	Unacknowledged:   {"unacknowledged", 40},
	RetainedTopics:   {"retained_topics", 60},
	BlockedPublishes: {"blocked_publishes", 30},
}

func (h Holder) String() string { return holders[h].name }

const (
	// watermarkPercent is the budget's part of the memory high watermark. The rest is for connections,
	// queues, indexes and garbage.
	watermarkPercent = 60
	// minBytes keeps consumers working after an operator has lowered the watermark to block publishers.
	minBytes = 32 << 20
	// An account may hold 1/headroomDivisor of the headroom, because its messages are copied, and leave garbage.
	headroomDivisor = 3
)

// Budget is the memory that one node may use for messages. It is safe for concurrent use.
type Budget struct {
	accounts [holderCount]Account
	backstop Backstop

	mu          sync.Mutex // guards the inputs of the accounts' limits
	total       int64
	headroom    int64              // see SetHeadroom
	fixedLimits [holderCount]int64 // see Override
	switchedOff [holderCount]bool  // see SwitchOff
}

// New returns a budget for a memory high watermark in bytes.
func New(watermark uint64) *Budget {
	b := &Budget{headroom: math.MaxInt64}
	for i := range b.accounts {
		b.accounts[i].init(math.MaxInt64)
	}
	b.SetWatermark(watermark)
	return b
}

// SetWatermark resizes the accounts. Holders keep what they have reserved.
func (b *Budget) SetWatermark(watermark uint64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total = max(int64(watermark/100*watermarkPercent), minBytes)
	b.resizeLocked()
}

// SetHeadroom reports how much measured memory is left until the backstop engages. Whatever has taken the rest, no
// account may then hold more than a part of it.
func (b *Budget) SetHeadroom(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.headroom = bytes
	b.resizeLocked()
}

func (b *Budget) resizeLocked() {
	for h := range holderCount {
		if b.fixedLimits[h] == 0 {
			share := b.total / 100 * holders[h].percent
			b.accounts[h].resize(share, b.limitLocked(h, share))
		}
	}
}

// limitLocked returns the lower of a holder's share and what the headroom allows. The latter has a floor, so that the
// work that frees memory goes on.
func (b *Budget) limitLocked(h Holder, share int64) int64 {
	allowed := max(b.headroom/headroomDivisor, share/2, minBytes/100*holders[h].percent)
	if h == Unacknowledged || h == RetainedTopics { // waiting does not free these, so a lower limit would only stop clients
		allowed = max(b.headroom/2, share)
	}
	if h == MemoryQueues { // the disk takes what does not fit, so it gives way before the memory alarm is near
		allowed = max(b.headroom/headroomDivisor/2, share/4)
	}
	if b.switchedOff[h] {
		return allowed
	}
	return min(share, allowed)
}

// SwitchOff removes the share of the named holder, so that only the backstop limits it. It is for tests, and reports
// whether there is such a holder.
func (b *Budget) SwitchOff(name string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for h := range holderCount {
		if h.String() == name {
			b.switchedOff[h] = true
			return true
		}
	}
	return false
}

// Override replaces a holder's share by a fixed limit.
func (b *Budget) Override(h Holder, limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fixedLimits[h] = limit
	b.accounts[h].SetLimit(limit)
}

// Lower sets a fixed limit for a holder in a test, unless bytes is 0. It must be called before the budget is
// shared.
func (b *Budget) Lower(h Holder, bytes int) {
	if bytes > 0 {
		b.Override(h, int64(bytes))
	}
}

// Account returns a holder's account.
func (b *Budget) Account(h Holder) *Account {
	if b == nil {
		return nil
	}
	return &b.accounts[h]
}

// Backstop returns the backstop behind the accounts.
func (b *Budget) Backstop() *Backstop {
	if b == nil {
		return nil
	}
	return &b.backstop
}

// Usage is the state of one account.
type Usage struct {
	Holder  Holder
	Used    int64         // bytes
	Limit   int64         // bytes
	Waiting int           // callers of Reserve and WaitForSpace
	Stalled time.Duration // see Account.Stalled
}

// Usage returns the state of all accounts.
func (b *Budget) Usage() []Usage {
	usages := make([]Usage, holderCount)
	for h := range holderCount {
		a := b.Account(h)
		usages[h] = Usage{Holder: h, Used: a.Used(), Limit: a.Limit(), Waiting: a.Waiting(), Stalled: a.Stalled()}
	}
	return usages
}
