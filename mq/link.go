package mq

// ClaimKeysMax is the largest Claim.Keys, and the number of keys from earlier senders that a window retains.
const ClaimKeysMax = 1 << 16

// Mark is the part of a publish that only a link sets. It is never stored with the content.
type Mark struct {
	// Queue, if set, receives the message without routing. The content keeps its exchange and routing key.
	Queue string
	Claim Claim
}

// Claim deduplicates a link's publishes, so that a repeated message enters each queue only once.
type Claim struct {
	Owner  uint64 // identifies the user; the session sets it
	Window uint64 // identifies the link among those of its owner
	Sender Sender
	// A queue remembers Key until the same Sender publishes a Number that is higher by Keys.
	Keys   uint32
	Number uint64
	Key    [16]byte // zero for a message without a claim
	Evidence
}

// Evidence lets a queue evaluate a claim after a cluster was restored from an older copy, which repeats its
// keys and lowers its epochs. It is zero if the link or the cluster does not support it.
type Evidence struct {
	// Round starts at 1 in each channel. It increases when the link has received a nack, has no publish in
	// flight, and has then confirmed that its node is still its host.
	Round uint32
	// Checksum distinguishes messages with the same key. It is 0 for none.
	Checksum uint32
	// Fresh is set if the source had never delivered the message before.
	Fresh bool
}

// Sender orders the channels that publish into one window. A queue refuses the messages of a sender
// once it has received one from a later sender.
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
