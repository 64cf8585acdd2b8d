package stomp_test

import "testing"

func TestSubscriptionsReadStreams(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SEND", "0", "destination:/queue/s", "x-queue-type:stream", "x-max-age:1h", "x-stream-filter-value:a")
		c.sendWithReceipt("SEND", "1", "destination:/queue/s", "x-stream-filter-value:b")
		c.sendWithReceipt("SEND", "2", "destination:/queue/s")
		expectOffsets := func(want string, headers ...string) {
			t.Helper()
			c.sendWithReceipt("SUBSCRIBE", "", append(headers, "id:s", "destination:/queue/s", "ack:client", "prefetch-count:1")...)
			for _, offset := range want {
				c.send("ACK", "", c.expectMessage(string(offset), "x-stream-offset:"+string(offset)))
			}
			c.sendWithReceipt("UNSUBSCRIBE", "", "id:s")
		}
		expectOffsets("")
		expectOffsets("012", "x-stream-offset:first")
		expectOffsets("2", "x-stream-offset:last")
		expectOffsets("12", "x-stream-offset:offset=1")
		expectOffsets("012", "x-stream-offset:timestamp=1000")
		expectOffsets("01", "x-stream-offset:first", "x-stream-filter:a,b")
		expectOffsets("12", "x-stream-offset:first", "x-stream-filter:b", "x-stream-match-unfiltered:true")
		expectOffsets("012", "x-stream-offset:first", "x-stream-automatic-offset-tracking:true")
		expectOffsets("", "x-stream-offset:first", "x-stream-automatic-offset-tracking:true")

		c.send("SUBSCRIBE", "", "id:s", "destination:/queue/s", "x-stream-offset:3")
		c.expect("ERROR", "message:Processing error")
	})
}
