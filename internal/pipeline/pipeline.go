// Package pipeline decides how many requests a sender keeps in flight to one destination.
//
// Responses are slow either because the nodes are busy, or because the network or a disk has a high latency.
// Busy nodes need few, large requests. With a high latency, many requests must be in flight, or each would
// first wait for the response to the previous one. The fastest response observed tells the two cases apart,
// because load does not raise it.
package pipeline

import "time"

const (
	// DepthMax is the largest number of requests in flight. A request then waits, on average, an eighth of a
	// round trip before it is sent.
	DepthMax = 8
	// Slow is the latency at or above which a path counts as slow.
	Slow = 4 * time.Millisecond
)

// Path tracks the lowest latency of the requests to one destination. The zero value counts as a fast path.
type Path struct {
	hasSample  bool
	minLatency time.Duration
}

// Observe records the time from a request to its successful response.
func (p *Path) Observe(latency time.Duration) {
	if !p.hasSample || latency < p.minLatency {
		*p = Path{hasSample: true, minLatency: latency}
	}
}

// Depth returns how many requests may be in flight: DepthMax on a slow path, and defaultDepth otherwise.
func (p *Path) Depth(defaultDepth int) int {
	if p.minLatency >= Slow {
		return DepthMax
	}
	return defaultDepth
}

// UsefulBytes returns twice the bytes that the path carries without a queue, given the latency of a request while
// bytesInFlight were in flight. A sender that keeps to the result sends more until the latency has doubled.
func (p *Path) UsefulBytes(bytesInFlight int, latency time.Duration) int {
	if latency <= 0 {
		return 0
	}
	return int(2 * float64(bytesInFlight) * p.minLatency.Seconds() / latency.Seconds())
}
