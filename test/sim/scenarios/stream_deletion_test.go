package scenarios

import (
	"net/http"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/test/harness/fault"
)

// While a node is isolated, a stream is deleted and a queue is declared with the same name. The isolated
// node's metadata still lists the stream. A request to delete the stream through that node must not delete
// the queue.
func TestDeleteKeepsQueueWithSameName(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		must(f.connect(1).Call(&wire.Create{Stream: "s"}))
		isolatedClient := f.connect(3)
		<-time.After(5 * time.Second)
		const isolation = 30 * time.Second
		isolationAlmostOver := time.After(isolation - time.Second)
		go f.Inject(fault.Fault{Kind: fault.Isolate, Node: 2, Lasts: isolation})
		<-time.After(15 * time.Second)
		must(f.connect(1).Call(&wire.Delete{Stream: "s"}))
		status, _ := f.request(1, "PUT", "/api/queues/%2F/s", `{"durable":true}`)
		f.checkEqual("status of the queue declaration", status, http.StatusCreated)
		<-isolationAlmostOver
		f.checkEqual("response code of the stream deletion", responseCode(isolatedClient, &wire.Delete{Stream: "s"}), wire.StreamDoesNotExist)
		f.checkEqual("queues", f.queueNames(), "s")
	})
}
