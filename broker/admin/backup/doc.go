// Package backup lets one node read the queues and streams of all groups while they remain in use. Each group
// is captured at one index of its log. A Server holds the captures on the groups' leaders, and a Reader
// fetches them page by page. The caller checks permissions and writes the archive.
//
// A message that passes between queues is read once for each destination, or once in its source.
// The leaders hold their handovers until all groups are captured (hold.go), and the Reader compares
// each handover's record with the receipts of its destinations (placement.go).
package backup
