// Package tuning holds the hooks by which a test changes the limits and the timing
// of a whole node. No configuration key sets them, and their zero values are the
// behaviour in production.
package tuning

import "time"

// Tuning is the set of hooks of one node.
type Tuning struct {
	// Limits replace the sizes of batches, windows and pages.
	Limits Limits
	// BeforeApply is called before committed entries are applied to the state machine of
	// a Raft group (0 is the metadata), also during the replay after a restart. No mutex
	// is held, so it may block. It must return before the node can stop.
	BeforeApply func(group uint32)
	// ClockOffset is added to each reading of the wall clock. It must not block.
	ClockOffset func() time.Duration
}
