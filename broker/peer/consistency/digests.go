package consistency

// digestInterval is the number of log indexes between two digests.
const digestInterval = 1000

// maxDigests is the number of digests that a replica retains, for comparison with replicas that lag.
const maxDigests = 32

// Digest is the hash of a replica's state after it applied all entries up to Index. Healthy replicas of a
// group have the same digest at the same index.
type Digest struct{ Index, Sum uint64 }

// Digests holds a replica's latest digests, oldest first.
type Digests struct {
	All []Digest
	// Next is the index of the next digest, which is taken when a later entry arrives. It is 0 if the state's
	// position in the log is unknown.
	Next uint64
}

// Advance is called before applying an entry whose index exceeds Next. It returns the index under which the
// digest of the current state is recorded: a multiple of digestInterval between the previous entry and this
// one. (The state machine does not see every log index.) known is false if the state's position in the log is
// unknown, in which case no digest may be taken.
func (m *Digests) Advance(index uint64) (digestIndex uint64, known bool) {
	digestIndex, known = (index-1)/digestInterval*digestInterval, m.Next != 0
	m.Next = digestIndex + digestInterval
	return digestIndex, known
}

// Add appends a digest, evicting the oldest if the list is full.
func (m *Digests) Add(x Digest) {
	if m.All == nil {
		m.All = make([]Digest, 0, maxDigests)
	}
	if len(m.All) == maxDigests {
		m.All = m.All[:copy(m.All, m.All[1:])]
	}
	m.All = append(m.All, x)
}

// State is what a replica reports for a comparison.
type State struct {
	Digests []Digest // empty if the replica is known to be damaged
	// LeaderTerm is the term in which the replica currently leads, or 0. LastLedTerm is the highest term in
	// which it has led.
	LeaderTerm, LastLedTerm uint64
}

// Replica is a replica that can be compared. Its methods must be safe for concurrent use.
type Replica interface {
	// Consistency returns the replica's digests and leadership terms.
	Consistency() State
	// Differs marks the replica as damaged. The call is ignored if the state that produced the digest has
	// since been replaced.
	Differs(digest Digest, err error)
}
