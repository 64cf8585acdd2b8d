// Package fitness judges the health of a node: whether it should receive clients, and whether it should lead Raft
// groups. Readiness, leadership, the diagnosis and the metrics all use this judgement. It moves no leadership itself;
// see groups.Leaders, and ADRs 77 and 90.
//
// Each node probes its peers twice a second. The delay of a response measures the peer's stalls, and the response
// carries the peer's report. A node then judges only itself, from its Observation and from these reports, and reports
// the verdict. All nodes therefore act on the same verdicts. A node gives way only to a healthier one.
//
// Nothing here is replicated or stored. A wrong verdict can cost a leadership transfer, but never a message.
package fitness
