package stomp_test

import "testing"

func TestSubscriptionsReadStreams(t *testing.T) {
	withNode(t, nil, func(t *testing.T, b testCluster) {
		c := b.connect()
		c.do("SEND", "0", "destination:/queue/s", "x-queue-type:stream", "x-max-age:1h", "x-stream-filter-value:a")
		c.do("SEND", "1", "destination:/queue/s", "x-stream-filter-value:b")
		c.do("SEND", "2", "destination:/queue/s")
		read := func(want string, headers ...string) {
			t.Helper()
			c.do("SUBSCRIBE", "", append(headers, "id:s", "destination:/queue/s", "ack:client", "prefetch-count:1")...)
			for _, offset := range want {
				c.send("ACK", "", c.receive(string(offset), "x-stream-offset:"+string(offset)))
			}
			c.do("UNSUBSCRIBE", "", "id:s")
		}
		read("")
		read("012", "x-stream-offset:first")
		read("2", "x-stream-offset:last")
		read("12", "x-stream-offset:offset=1")
		read("012", "x-stream-offset:timestamp=1000")
		read("01", "x-stream-offset:first", "x-stream-filter:a,b")
		read("12", "x-stream-offset:first", "x-stream-filter:b", "x-stream-match-unfiltered:true")
		read("012", "x-stream-offset:first", "x-stream-automatic-offset-tracking:true")
		read("", "x-stream-offset:first", "x-stream-automatic-offset-tracking:true")

		c.send("SUBSCRIBE", "", "id:s", "destination:/queue/s", "x-stream-offset:3")
		c.expect("ERROR", "message:Processing error")
	})
}
