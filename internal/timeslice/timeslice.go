// Package timeslice shortens the turns of goroutines that copy messages for one client.
//
// Go lets a goroutine run for 10 ms before the next one. With a thousand busy clients, a goroutine that sends
// the cluster's heartbeats would wait for seconds, and the other nodes would take this one for failed.
package timeslice

import "runtime"

// sliceBytes take about 0.1 ms to copy to a socket.
const sliceBytes = 128 << 10

// Counter belongs to one goroutine. The zero value is ready for use.
type Counter struct{ bytes int }

// Add counts bytes that the goroutine has processed, and yields the processor after each sliceBytes.
func (c *Counter) Add(bytes int) {
	if c.bytes += bytes; c.bytes >= sliceBytes {
		c.bytes = 0
		runtime.Gosched()
	}
}
