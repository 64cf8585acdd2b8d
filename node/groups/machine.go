package groups

import (
	"io"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/broker/shard"
	"warren/cluster/raftgroup"
	"warren/fsm/queue"
)

// shardMachine adapts a shard to raftgroup.Machine.
type shardMachine struct{ *shard.Replica }

// Apply applies committed entries. The results are nil, because the shard itself responds to the senders.
func (m shardMachine) Apply(batch []raftgroup.Entry) []any {
	m.Replica.Apply(toLogEntries(batch))
	return make([]any, len(batch))
}

// Snapshot returns a snapshot of the shard.
func (m shardMachine) Snapshot() (raftgroup.Snapshot, error) { return m.Replica.Snapshot() }

// causesOf implements raftgroup.Options.Causes for a shard.
func causesOf(entry []byte) (causes []raftgroup.Cause) {
	for _, n := range queue.EntryNeeds(entry) {
		if g, term, index, ok := n.LogEntry(); ok {
			causes = append(causes, raftgroup.Cause{Group: uint64(g), Term: term, Index: index})
		}
	}
	return causes
}

// metadataMachine adapts this node's metadata replica to raftgroup.Machine.
type metadataMachine struct{ *metadata.Replica }

// Apply applies committed entries.
func (m metadataMachine) Apply(batch []raftgroup.Entry) []any {
	return m.Replica.Apply(toLogEntries(batch))
}

// Snapshot returns a snapshot of the metadata.
func (m metadataMachine) Snapshot() (raftgroup.Snapshot, error) { return m.Replica.Snapshot() }

func toLogEntries(batch []raftgroup.Entry) []peer.LogEntry {
	out := make([]peer.LogEntry, len(batch))
	for i, e := range batch {
		out[i] = peer.LogEntry{Index: e.Index, Term: e.Term, Data: e.Data, Memory: e.Memory}
	}
	return out
}

var (
	_ raftgroup.Machine   = shardMachine{}
	_ raftgroup.Reclaimer = shardMachine{}
	_ raftgroup.Machine   = metadataMachine{}
	_ peer.DiskLog        = (*raftgroup.Group)(nil)
	_ io.WriterTo         = (raftgroup.Snapshot)(nil)
)
