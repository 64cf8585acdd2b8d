package stomp_test

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"warren/node"
)

// shareBytes is the share of transactions under withSmallBudget.
const shareBytes = 9 << 20

func withSmallBudget(c *node.Config) { c.MemoryHighWatermarkBytes = 150 << 20 }

func liveHeapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestManySmallTransactionsStayNearTheirShare(t *testing.T) {
	onNode(t, withSmallBudget, func(t *testing.T, b broker) {
		c, body := b.connect(), strings.Repeat("x", 14_000)
		before := liveHeapBytes()
		for i := range 4000 {
			name := "transaction:" + strconv.Itoa(i)
			c.send("BEGIN", "", name)
			c.send("SEND", body, "destination:/topic/news", name)
		}
		c.do("BEGIN", "", "transaction:last")
		if grown := liveHeapBytes() - before; grown > 2*shareBytes {
			t.Errorf("one connection keeps %d MiB in memory", grown>>20)
		}
	})
}

func TestTransactionMetadataIsLimitedAndReleased(t *testing.T) {
	const textBytes = 32 << 10
	text := strings.Repeat("x", textBytes)
	for name, stage := range map[string]func(c *client, unique string){
		"names": func(c *client, unique string) { c.send("BEGIN", "", "transaction:"+unique) },
		"receipts": func(c *client, unique string) {
			c.send("SEND", "", "destination:/topic/news", "transaction:t", "receipt:"+unique)
		},
		"declarations": func(c *client, unique string) {
			c.send("SEND", "", "destination:/queue/q", "transaction:t", "x-note:"+unique)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onNode(t, withSmallBudget, func(t *testing.T, b broker) {
				begin := func(frames int) *client {
					c := b.connect()
					c.fill("/queue/q", "declares the queue")
					c.do("BEGIN", "", "transaction:t")
					for i := range frames {
						stage(c, strconv.Itoa(i)+text)
					}
					return c
				}
				begin(shareBytes/textBytes).expectFatal("precondition_failed", "no memory for more open transactions")
				begin(shareBytes/textBytes/2).do("ABORT", "", "transaction:t")
			})
		})
	}
}
