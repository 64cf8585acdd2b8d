// Package fitness decides whether a node is well enough to lead Raft groups. It moves no leadership itself; see
// groups.Leaders and docs/internals/adr/0077-leadership-follows-fitness.md.
//
// Each node probes its peers twice a second. The delay of a response measures the peer's stalls, and the response
// carries the peer's report. A node then judges only itself, from its own disk and from the delays that its peers
// have measured, and reports the verdict. All nodes therefore act on the same verdicts.
//
// Nothing here is replicated or stored. A wrong verdict can cost a leadership transfer, but never a message.
package fitness
