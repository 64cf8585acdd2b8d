// Package timeslice makes goroutines that copy messages for one client yield early.
//
// Go preempts a goroutine only after 10 ms. With a thousand busy clients, the goroutine that sends the
// cluster's heartbeats would wait for seconds, and the other nodes would consider this one failed.
package timeslice

import "runtime"

// sliceBytes is the amount of data that takes about 0.1 ms to copy to a socket.
const sliceBytes = 128 << 10

// Counter belongs to one goroutine. The zero value is ready for use.
type Counter struct{ bytes int }

// Add counts bytes that the goroutine has processed, and yields the processor after every sliceBytes.
func (c *Counter) Add(bytes int) {
	if c.bytes += bytes; c.bytes >= sliceBytes {
		c.bytes = 0
		runtime.Gosched()
	}
}
