package queue

import (
	"encoding/binary"
	"errors"
	"math"
	"sort"

	"warren/internal/fields"
	"warren/mq"
)

// A cluster that starts from restored disks assigns queue IDs and seqs a second time, and so does a promoted
// standby. Each leader therefore draws a random stamp, which it keeps only in memory, and puts it into its entries.
// A queue remembers which seqs it has assigned under which stamp. Queue ID, seq and stamp together name one
// message in all copies of a cluster. Entries of older builds have no stamp, so they replay unchanged.

const (
	stampBytes = 4
	// recentStamps is how many of its latest ranges a queue keeps even if their messages are gone. A rescue needs
	// them to recognize the consumed messages of a former primary that has gone back in time.
	recentStamps = 8
)

// StampedRange is a range of seqs that one leader has assigned.
type StampedRange struct {
	First mq.Seq `json:"first"`
	Last  mq.Seq `json:"last"`
	Stamp uint32 `json:"stamp"`
}

// Stamps are disjoint ranges in ascending order.
type Stamps []StampedRange

// Of returns the stamp of a seq, or 0 if it has none.
func (s Stamps) Of(seq mq.Seq) uint32 {
	i := sort.Search(len(s), func(i int) bool { return s[i].Last >= seq })
	if i == len(s) || s[i].First > seq {
		return 0
	}
	return s[i].Stamp
}

// Layout lists the stored fields.
func (s *Stamps) Layout(c *fields.Codec) {
	previous := mq.Seq(0)
	c.List(s, func(r *StampedRange, c *fields.Codec) {
		c.UpTo(seqMax, &r.First, &r.Last)
		c.UpTo(math.MaxUint32, &r.Stamp)
		c.Require(previous < r.First && r.First <= r.Last)
		previous = r.Last
	})
}

// AppendStamp appends a part that stamps the messages in the rest of its entry.
func AppendStamp(dst []byte, stamp uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, partStamp, stampBytes), stamp)
}

func parseStamp(payload []byte) (uint32, error) {
	if len(payload) != stampBytes {
		return 0, errors.New("stamp is malformed")
	}
	return binary.BigEndian.Uint32(payload), nil
}

// Stamps returns the stamps of all live messages, and of recent ones. They are valid until the next Apply.
func (q *Queue) Stamps() Stamps {
	if q == nil || q.stamps == nil {
		return nil
	}
	return *q.stamps
}

// stampLast stamps the message that was just pushed.
func (q *Queue) stampLast(stamp uint32) {
	all := q.Stamps()
	if n := len(all); n > 0 && all[n-1].Stamp == stamp && all[n-1].Last == q.lastSeq-1 {
		all[n-1].Last++
		return
	}
	kept := make(Stamps, 0, len(all)+1)
	for i, r := range all {
		next, ok := q.Next(r.First)
		hasMessages := ok && next <= r.Last
		isRecent := len(all)-i < recentStamps
		// A promoted standby can continue below its last range, after it has dropped an uncommitted round.
		r.Last = min(r.Last, q.lastSeq-1)
		if r.First <= r.Last && (hasMessages || isRecent) {
			kept = append(kept, r)
		}
	}
	kept = append(kept, StampedRange{q.lastSeq, q.lastSeq, stamp})
	q.stamps = &kept
}

// restoreStamps reads the stamps in a snapshot. It returns nil if b is malformed.
func (q *Queue) restoreStamps(b []byte) []byte {
	var stamps Stamps
	b = restoreFields(b, stamps.Layout)
	if len(stamps) > 0 {
		q.stamps = &stamps
	}
	return b
}

// imageVersion returns the snapshot version of the queue's image.
func (q *Queue) imageVersion() byte {
	if q.HasKept() {
		return snapshotVersion
	}
	return versionWithoutTurns
}
