package shortage

import (
	"math"
	"time"
)

// growth measures how fast messages take a disk. Older measurements fade within about a second.
type growth struct {
	at                      time.Time
	messageBytes, freeBytes int64 // at that time

	stored, taken float64 // bytes per second
}

// measure returns the bytes per second. Both the messages must have grown and the free space have fallen: the first
// alone is a replica that opens, and the second the log.
func (g *growth) measure(now time.Time, messageBytes, freeBytes int64) int64 {
	if !g.at.IsZero() {
		fading := math.Exp(-now.Sub(g.at).Seconds())
		g.stored = g.stored*fading + float64(max(0, messageBytes-g.messageBytes))
		g.taken = g.taken*fading + float64(max(0, g.freeBytes-freeBytes))
	}

	g.at, g.messageBytes, g.freeBytes = now, messageBytes, freeBytes
	return int64(min(g.stored, g.taken))
}
