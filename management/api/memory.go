package api

// Runtime holds the Go runtime's memory statistics, in bytes.
type Runtime struct {
	Objects   uint64 `json:"objects"`   // heap objects, including garbage
	Live      uint64 `json:"live"`      // heap objects that were live at the last collection
	Unused    uint64 `json:"unused"`    // heap memory without objects
	Stacks    uint64 `json:"stacks"`    // goroutine stacks
	Allocated uint64 `json:"allocated"` // obtained from the OS and not yet returned
	Reclaimed uint64 `json:"reclaimed"` // total freed by garbage collection since the process started
	Cycles    uint64 `json:"cycles"`    // number of garbage collections since the process started
}

// MemoryUse is a breakdown of a node's memory, in bytes.
type MemoryUse struct{ Bodies, Tables, Stacks, Unused, System uint64 }

// MemoryUse divides the runtime's memory into message bodies, other heap objects, stacks, unused heap and
// runtime overhead.
func (f *NodeInfo) MemoryUse() MemoryUse {
	r := f.Runtime
	bodies := min(f.Stats.BodyMemory, r.Objects)
	return MemoryUse{
		Bodies: bodies, Tables: r.Objects - bodies, Stacks: r.Stacks, Unused: r.Unused,
		System: r.Allocated - min(r.Allocated, r.Objects+r.Stacks+r.Unused),
	}
}

// Held is the memory in use by each of a node's components, in bytes. MemoryOwners describes the components.
type Held struct{ Transient, LogCache, Outboxes, Connections, Peers, Program uint64 }

// MemoryOwner is the memory use of one component of a node. What is a description for operators.
type MemoryOwner struct {
	Name, What string
	Bytes      uint64
}

// MemoryOwners breaks down all of a node's memory by component. The components are sampled at different
// times, and two may share a large message body, so each value is capped at the heap that remains
// unattributed.
func (f *NodeInfo) MemoryOwners() []MemoryOwner {
	r, h := f.Runtime, f.Held
	owners := []MemoryOwner{
		{"bodies", "messages in durable queues", f.Stats.BodyMemory},
		{"transient_bodies", "messages in transient queues", h.Transient},
		{"log_cache", "recent Raft log entries", h.LogCache},
		{"outboxes", "uncommitted publishes and acknowledgements", h.Outboxes},
		{"connections", "client buffers, and messages waiting to be sent to clients", h.Connections},
		{"peers", "data waiting to be sent to other nodes", h.Peers},
	}
	unattributed := r.Objects
	for i := range owners {
		owners[i].Bytes = min(owners[i].Bytes, unattributed)
		unattributed -= owners[i].Bytes
	}
	garbage := uint64(0)
	if r.Cycles > 0 { // Live is unknown before the first collection
		garbage = min(unattributed, r.Objects-min(r.Objects, r.Live))
	}
	return append(owners, []MemoryOwner{
		{"other", "queue and log indexes, metadata, fixed buffers", unattributed - garbage},
		{"collector", "uncollected garbage and unused heap", garbage + r.Unused},
		{"stacks", "goroutine stacks", r.Stacks},
		{"runtime", "Go runtime overhead", f.MemoryUse().System},
		{"program", "executable code and memory-mapped files", h.Program},
	}...)
}
