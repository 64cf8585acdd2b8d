package shard

import (
	"fmt"
	"strings"
	"testing"

	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/vfs"
)

func TestSnapshotKeepsStagedParts(t *testing.T) {
	r := newFollowerShard(t, vfs.NewMem(), "/data/1")
	r.enqueue(1, 1, 10)
	c, seq := encodeMessage(strings.Repeat("b", largeBody)), uint64(0)
	send := func(ops []byte) {
		seq++
		r.apply(queue.AppendBatch(queue.AppendEntry(nil, 1, 0), queue.Origin{Node: 7, Incarnation: 2, Seq: seq}, ops))
	}
	for at := 0; at < len(c); at += partBytes {
		send(queue.AppendPart(nil, at, len(c), c[at:min(at+partBytes, len(c))]))
		id := r.saveSnapshot(t)
		if err := r.loadSnapshot(t, id); err != nil {
			t.Fatal(err)
		}
	}
	send(queue.AppendWhole(nil, len(c), largeBody, queue.AppendEnqueue(nil, []mq.QueueID{3}, 0, 0, -1, nil)))
	if want := fmt.Sprintf("3/1 0 %q\n", c); !strings.HasSuffix(r.dumpMessages(t), want) {
		t.Error("the message is not in its queue")
	}
	if err := r.loadSnapshot(t, r.saveSnapshot(t)); err != nil {
		t.Fatal(err)
	}
}
