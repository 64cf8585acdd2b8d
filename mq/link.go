package mq

// ClaimKeysMax is the maximum of Claim.Keys. It is also the number of keys that a queue retains from earlier
// Senders with the same Claim.Window.
const ClaimKeysMax = 1 << 16

// Mark holds the fields of a publish that only a link sets: a target queue and a deduplication key. It is
// never stored with the content.
type Mark struct {
	// Queue, if set, receives the message without routing. The content keeps its exchange and routing key.
	Queue string
	Claim Claim
}

// Claim deduplicates a link's publishes, so that a repeated message enters each queue only once.
type Claim struct {
	Owner  uint64 // identifies the user; the session sets it
	Window uint64 // the namespace of Key; identifies the link among its owner's links
	Sender Sender
	// Number increases with each publish of the Sender. Keys is how long a queue remembers Key: until the
	// same Sender publishes a Number that is higher by Keys.
	Keys   uint32
	Number uint64
	Key    [16]byte // zero for a message without a claim
	Evidence
}

// Evidence is additional data with which a queue deduplicates correctly after a cluster was restored from an
// older backup. Such a cluster reuses keys for different messages, and its Sender epochs go backward.
// Evidence is zero if the link sends none.
type Evidence struct {
	// Round is a per-channel generation number that starts at 1. After a nack, the link waits until it
	// has no publish in flight, confirms that it is still assigned to its node, and then increments Round.
	Round uint32
	// Checksum distinguishes messages with the same key. It is 0 for none.
	Checksum uint32
	// Fresh is set if this is the source queue's first delivery of the message.
	Fresh bool
}

// Sender identifies and orders the channels that publish claims with one Claim.Window. Once a queue has
// received a message from one sender, it refuses the messages of earlier senders.
type Sender struct {
	Epoch uint64 // increases when the link moves to another node
	Run   uint64 // increases with each channel in an epoch
}

// Before reports whether s is an earlier sender than other.
func (s Sender) Before(other Sender) bool {
	return s.Epoch < other.Epoch || s.Epoch == other.Epoch && s.Run < other.Run
}

// Direct reports whether the message goes to Mark.Queue without routing.
func (p *Publish) Direct() bool { return p.Mark != nil && p.Mark.Queue != "" }
