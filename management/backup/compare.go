package backup

import (
	"warren/fsm/fork"
	"warren/fsm/meta"
)

// RescueParameter makes api.RestorePath append the chunks of a stream at new offsets.
const RescueParameter = "rescue"

// CheckParameter makes api.RestorePath refuse the rest of a piece for which a length limit would drop messages.
const CheckParameter = "check_limits"

// Question asks a cluster which Messages it holds, what is Undone or, with neither, how it is related to a backup.
type Question struct {
	Cluster  string `json:"cluster,omitempty"`
	History  string `json:"history,omitempty"`
	Messages []byte `json:"messages,omitempty"` // see fork.AppendMessages

	Undone *UndoneQuestion `json:"undone,omitempty"`
}

// Answer is the response to a Question.
type Answer struct {
	Related bool       `json:"related,omitempty"` // the backup is of this cluster, or of one that it shares data with
	Fork    []byte     `json:"fork,omitempty"`    // of the promotion that replaced the backup's cluster
	Names   fork.Names `json:"names,omitempty"`   // what exists now; only with Fork
	Held    []bool     `json:"held,omitempty"`
	// Concurrent is set if all nodes limit the Weight of the requests in progress, and not their number.
	Concurrent bool `json:"concurrent,omitempty"`

	Undone fork.UndonePage `json:"undone,omitzero"`
}

// Relate answers a Question without Messages.
func Relate(v *meta.View, q *Question) Answer {
	a := Answer{Related: q.Cluster == v.OriginID(), Concurrent: v.Level() >= meta.LevelManyQueues}
	if !a.Related {
		return a
	}
	for _, record := range v.Forks() {
		f, err := fork.Parse(record)
		// The backup of an older build names no history. It cannot be that of a cluster that has recorded a fork, so the oldest fits.
		if err == nil && (q.History == "" || f.IsOf(q.History)) {
			a.Fork, a.Names = record, fork.NamesOf(v)
			break
		}
	}
	return a
}
