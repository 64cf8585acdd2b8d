package convert

import (
	"bytes"
	"strings"
	"testing"

	"warren/mq/chunk"
)

// The LZ4 decoder recurses for each empty legacy frame. A stack overflow would crash the process, and the
// stored sub-batch would crash it again on each read.
func TestEmptyLZ4FramesDoNotOverflowTheStack(t *testing.T) {
	const maxMessageBytes = 16 << 20 // the default
	frames := makeSubBatch(codecLZ4, 1, 1, bytes.Repeat([]byte{0x02, 0x21, 0x4C, 0x18}, maxMessageBytes/4))
	if err := CheckEntry(frames, maxMessageBytes); err != nil {
		t.Fatal(err)
	}
	intact := makeSubBatch(codecLZ4, 1, 1, compress(t, codecLZ4, encodeMessages("a")))
	if got := strings.Join(readBodiesWithLimit(t, makeChunk(chunk.Wire, frames, intact), maxMessageBytes), " "); got != "! a" {
		t.Errorf("got %q, want a placeholder and the next message", got)
	}
}

func TestMessageContainingLZ4LegacyMagic(t *testing.T) {
	body := strings.Repeat("\x02\x21\x4C\x18", 2)
	if got := readBodies(t, makeChunk(chunk.Wire, makeSubBatch(codecLZ4, 1, 1, compress(t, codecLZ4, encodeMessages(body))))); got[0] != body {
		t.Errorf("got %q, want %q", got[0], body)
	}
}
