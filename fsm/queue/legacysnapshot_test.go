package queue

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"warren/mq"
)

// Each line of the file has a digest and a snapshot, as release 994c2204 computed and wrote them.
func TestSnapshotsOfEveryVersionKeepTheirState(t *testing.T) {
	text, err := os.ReadFile("testdata/snapshots.hex")
	if err != nil {
		t.Fatal(err)
	}

	versions := map[byte]bool{}
	for line := range strings.Lines(string(text)) {
		var digest uint64
		var snapshot []byte
		if _, err := fmt.Sscanf(line, "%x %x", &digest, &snapshot); err != nil {
			t.Fatal(err)
		}
		version := snapshot[0]
		versions[version] = true

		s := New()
		if err := s.Restore(snapshot); err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		if s.Digest() != digest {
			t.Errorf("version %d: digest = %016x, want %016x", version, s.Digest(), digest)
		}

		r := restoreCopy(t, s)
		if r.Digest() != digest || r.countsRemovals != s.countsRemovals || r.keepsTurns != s.keepsTurns {
			t.Errorf("version %d: a new snapshot restores another state", version)
		}
		if version == snapshotVersion && !bytes.Equal(s.AppendTo(nil), snapshot) {
			t.Errorf("wrote %x, want %x", s.AppendTo(nil), snapshot)
		}

		apply(t, r, AppendKeepTurns(nil))
		if got := r.AppendTo(nil)[0]; got != snapshotVersion && !r.IsPassive() { // a passive group ignores the part
			t.Errorf("version %d became %d after a leader's first entry, want %d", version, got, snapshotVersion)
		}
	}

	if len(versions) != snapshotVersion {
		t.Errorf("the file has %d versions, want %d", len(versions), snapshotVersion)
	}
}

func TestSnapshotMayReplaceAnyPrefixOfAnOlderLog(t *testing.T) {
	log := [][]byte{
		appendPlainBatch(nil, Origin{1, 1, 1}, enqueueOps(10, 1)),
		appendDrop(nil, 1, 1, 1),
		appendOlderPurge(nil, 1, 3, nil, 1), // not counted
		appendStartCounting(nil),
		appendPlainBatch(nil, Origin{1, 1, 2}, AppendReject(nil, 1, 6, 6)),
		appendPlainBatch(nil, Origin{1, 1, 3}, AppendReject(nil, 1, 5, 5)),
		AppendKeepTurns(nil),
		AppendBatch(nil, Origin{1, 1, 4}, AppendReject(nil, 1, 7, 7)),
		AppendRemove(nil, 1, 4, 4, mq.Expired),
	}

	for prefix := range len(log) + 1 {
		replayed := New()
		for _, part := range log[:prefix] {
			apply(t, replayed, part)
		}

		restored := restoreCopy(t, replayed)
		for i, part := range log[prefix:] {
			apply(t, replayed, part)
			apply(t, restored, part)
			if restored.Digest() != replayed.Digest() || restored.Hash() != replayed.Hash() {
				t.Fatalf("the replica that restored %d entries differs after %d more", prefix, i+1)
			}
		}
	}
}

func TestQueueFrozenBeforeCountingArrivesWithoutRemovals(t *testing.T) {
	source, destination := New(), New()
	apply(t, source, appendPlainBatch(nil, Origin{1, 1, 1}, AppendSettle(enqueueOps(3, 1), 1, 1, 3)), AppendStep(nil, StepFreeze, 1, 1, nil))
	digest := restoreCopy(t, source).Digest()

	apply(t, destination, AppendStep(nil, StepPrepare, 1, 1, nil), AppendStep(nil, StepActivate, 1, 1, source.AppendQueue(nil, 1, 3)))
	if got := destination.Removals(1); got != (mq.Removals{}) || destination.Queue(1).Last() != 3 {
		t.Errorf("removals = %v, last = %d, want none and 3", got, destination.Queue(1).Last())
	}
	if restoreCopy(t, source).Digest() != digest {
		t.Error("AppendQueue has changed the source")
	}
}
