// Package pipeline decides how many requests a sender keeps in flight on a slow path.
//
// Responses are slow either because the nodes are busy, or because the network or a disk has a high
// latency. Busy nodes need few, large requests. A high latency needs many, or each request first waits for
// the response to the previous one. The fastest response tells the two apart, because load does not raise it.
package pipeline

import "time"

const (
	// DepthMax is the largest depth. A request then waits for an eighth of a round trip, on average.
	DepthMax = 8
	// Slow is the latency from which a path is slow.
	Slow = 4 * time.Millisecond
)

// Path is the latency of the requests to one destination. The zero value is a path that is not slow.
type Path struct {
	responded bool
	fastest   time.Duration
}

// Observe records the time from a request to its successful response.
func (p *Path) Observe(latency time.Duration) {
	if !p.responded || latency < p.fastest {
		*p = Path{responded: true, fastest: latency}
	}
}

// Depth returns how many requests may be in flight: DepthMax on a slow path, and otherwise usual.
func (p *Path) Depth(usual int) int {
	if p.fastest >= Slow {
		return DepthMax
	}
	return usual
}
