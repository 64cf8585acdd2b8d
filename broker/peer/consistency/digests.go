package consistency

// digestInterval is how many log indexes lie between two digests.
const digestInterval = 1000

// maxDigests is how many digests a replica remembers: what others come to a
// little later is compared with them.
const maxDigests = 32

// Digest is what a replica had come to when it had applied every entry up to an
// index. Replicas of a group that are sound have the same digest at the same
// index, whenever they came there.
type Digest struct{ Index, Sum uint64 }

// Digests are the latest of a replica, oldest first.
type Digests struct {
	All []Digest
	// Next is the index that is to be marked next, once an entry after it comes;
	// 0 if it is not known which entries the state holds.
	Next uint64
}

// Pass goes on to the entry at index, which is to be applied and is after next.
// It returns the index that is to be marked with the state as it is before
// that. Not every index has an entry for us: then it is a round one that lies
// between the last entry and this one.
func (m *Digests) Pass(index uint64) (at uint64, known bool) {
	at, known = (index-1)/digestInterval*digestInterval, m.Next != 0
	m.Next = at + digestInterval
	return at, known
}

// Add notes a digest, in the place of the oldest if there are too many.
func (m *Digests) Add(x Digest) {
	if m.All == nil {
		m.All = make([]Digest, 0, maxDigests)
	}
	if len(m.All) == maxDigests {
		m.All = m.All[:copy(m.All, m.All[1:])]
	}
	m.All = append(m.All, x)
}

// State is what a replica says of itself when it is compared.
type State struct {
	Digests []Digest // none if it knows that it is damaged
	// Leads is the term that it leads in, 0 if it does not; Led is the highest
	// that it ever led in.
	Leads, Led uint64
}

// Replica is what is compared with other nodes' of the same group. Its methods
// may be called from any goroutine.
type Replica interface {
	// Consistency is the digests that it has, and whether it leads.
	Consistency() State
	// Differs says that the replica is wrong at a digest of its own. That counts
	// only as long as its state is the one that was marked.
	Differs(at Digest, err error)
}
