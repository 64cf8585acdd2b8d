package backup

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

// upload is the time in which a piece was sent.
type upload struct {
	queue      string
	start, end time.Duration
}

// restoreSlowly restores records to a cluster that takes a second for each piece, and returns the uploads in the order of their ends.
func restoreSlowly(t *testing.T, answer string, records []Record, respond func(*Queue) (bool, error)) (uploads []upload, err error) {
	file := encodeBackup(&Header{Streams: true}, append([]Record{{Definitions: []byte("{}")}}, records...))
	contents, err := Check(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	plan, err := NewPlan(contents, Automatic, func(string, []byte) ([]byte, error) { return []byte(answer), nil })
	if err != nil {
		t.Fatal(err)
	}

	simtime.Test(t, func(*testing.T) {
		var mu sync.Mutex
		began := time.Now()
		err = plan.EachPiece(bytes.NewReader(file), func(*Queue) bool { return true }, func(q *Queue, _ *Piece) (bool, error) {
			start := time.Since(began)
			<-time.After(time.Second)

			mu.Lock()
			defer mu.Unlock()
			uploads = append(uploads, upload{q.Name, start, time.Since(began)})
			return respond(q)
		})
	})
	return uploads, err
}

const concurrentCluster = `{"concurrent": true}`

func accept(*Queue) (bool, error) { return true, nil }

// recordsOfQueue returns a queue with messages of the given sizes.
func recordsOfQueue(id uint64, first mq.Seq, sizes ...int) []Record {
	records := []Record{{Queue: &Queue{ID: id, VHost: "/", Name: fmt.Sprint("q", id)}}}
	for i, size := range sizes {
		content := append(mq.NewContent("", "", nil, size), make([]byte, size)...)
		records = append(records, Record{Message: &mq.Stored{Seq: first + mq.Seq(i), Content: content}})
	}
	return records
}

func TestSmallQueuesAreRestoredTogetherIfTheClusterAllows(t *testing.T) {
	var records []Record
	for id := range uint64(3 * ConcurrentMax) {
		records = append(records, recordsOfQueue(id+1, 1, 10)...)
	}

	for answer, want := range map[string]time.Duration{concurrentCluster: 3 * time.Second, "{}": 3 * ConcurrentMax * time.Second} {
		uploads, err := restoreSlowly(t, answer, records, accept)
		if took := uploads[len(uploads)-1].end; err != nil || len(uploads) != 3*ConcurrentMax || took != want {
			t.Errorf("with %s, %d pieces took %v (%v), want %v", answer, len(uploads), took, err, want)
		}
	}
}

func TestPiecesThatDependOnEachOtherDoNotOverlap(t *testing.T) {
	stream := []Record{{Queue: &Queue{ID: 9, VHost: "/", Name: "s", Kind: KindStream}}, {Part: new(newPart(0, 0))}}
	for name, records := range map[string][]Record{
		"a long queue":         recordsOfQueue(1, 1, PieceBytes, 10),
		"a queue that recurs":  append(recordsOfQueue(1, 1, 10), recordsOfQueue(1, 2, 10)...),
		"a stream and a queue": append(stream, recordsOfQueue(1, 1, 10)...),
	} {
		uploads, err := restoreSlowly(t, concurrentCluster, records, accept)
		if err != nil || len(uploads) != 2 || uploads[1].start < uploads[0].end {
			t.Errorf("%s: uploads = %v, %v, want one after the other", name, uploads, err)
		}
	}
}

func TestQueueGetsNoPieceAfterOneThatItLacks(t *testing.T) {
	records := append(recordsOfQueue(1, 1, PieceBytes, 10), recordsOfQueue(1, 3, 10)...)
	for _, failure := range []error{nil, errors.New("the node is down")} {
		uploads, err := restoreSlowly(t, concurrentCluster, records, func(*Queue) (bool, error) { return false, failure })
		if err != failure || len(uploads) != 1 {
			t.Errorf("uploads = %v, %v, want one and %v", uploads, err, failure)
		}
	}
}
