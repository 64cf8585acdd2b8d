package streamgroup

import (
	"net/http"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/test/harness/fault"
)

// An isolated node still lists a stream whose name now belongs to a queue.
func TestDeleteKeepsQueueWithSameName(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		must(w.connect(1).Call(&wire.Create{Stream: "s"}))
		isolatedClient := w.connect(3)
		<-time.After(5 * time.Second)
		const isolation = 30 * time.Second
		isolationAlmostOver := time.After(isolation - time.Second)
		go w.Inject(fault.Fault{Kind: fault.Isolate, Node: 2, Lasts: isolation})
		<-time.After(15 * time.Second)
		must(w.connect(1).Call(&wire.Delete{Stream: "s"}))
		status, _ := w.request(1, "PUT", "/api/queues/%2F/s", `{"durable":true}`)
		w.equal("the queue's declaration", status, http.StatusCreated)
		<-isolationAlmostOver
		w.equal("the deletion", code(isolatedClient, &wire.Delete{Stream: "s"}), wire.StreamDoesNotExist)
		w.equal("queues", w.queues(), "s")
	})
}
