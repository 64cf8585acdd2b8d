package stream

import (
	"bytes"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/mq"
	"warren/mq/chunk"
)

const testSource = 77

// chunkOf returns a chunk of one message with valid checksums. change, if not nil, modifies it before
// encoding.
func chunkOf(first uint64, change func(*chunk.Header, *chunk.Record)) chunk.Chunk {
	h := chunk.Header{Kind: chunk.Wire, FilterBytes: 40, Entries: 1, Records: 1, TimeMs: int64(first), Epoch: 9, First: first}
	r := chunk.Record{Data: chunk.AppendEntry(nil, []byte("m"))}
	if change != nil {
		change(&h, &r)
	}
	return chunk.Append(nil, h, []chunk.Record{r})
}

// importCommands returns the commands that restore offsets 500 to 502, a publishing ID and two stored
// offsets.
func importCommands(t *testing.T) (commands []mq.Content) {
	for step := range uint64(3) {
		commands = append(commands, Import(nil, testSource, Part{Step: step, Chunk: chunkOf(500+step, nil)}))
	}
	names := newTestGroup(t).apply(publishCommand("p", 1, 8), StoreOffset("a", 501), StoreOffset("b", 502)).Names()
	return append(commands, Import(nil, testSource, Part{Step: 3, Names: names[0]}))
}

func TestImportPreservesOffsetsTimesAndNames(t *testing.T) {
	g := newTestGroup(t)
	st := g.apply(append([]mq.Content{StoreOffset("b", 500)}, importCommands(t)...)...)
	if s := st.Stats(); s.First != 500 || s.Next != 503 || s.FirstMs != 500 || s.LastMs != 502 || s.Bytes != int64(chunk.SegmentHeadBytes+3*len(chunkOf(0, nil))) {
		t.Errorf("stats = %+v, want offsets and times 500 to 502 in three chunks", s)
	}
	id, _ := st.Sequence("p")
	a, _ := st.Offset("a")
	if b, _ := st.Offset("b"); id != 8 || a != 501 || b != 500 {
		t.Errorf("publishing ID %d, offsets %d and %d", id, a, b)
	}
	if !bytes.Equal(g.fx.Writes[1].Chunk, chunkOf(501, nil)) {
		t.Error("the chunk has changed")
	}
}

func TestImportAcceptsOnlyNextStep(t *testing.T) {
	c, publish := importCommands(t), publishCommand("", 1, 1)
	secondPart := func(source uint64, c chunk.Chunk) mq.Content { return Import(nil, source, Part{Step: 1, Chunk: c}) }
	for name, tt := range map[string]struct {
		commands            []mq.Content
		wantSteps, wantNext uint64
	}{
		"repeated":               {slices.Concat(c[:2], c, c), 4, 503},
		"first step lost":        {c[1:], 0, 0},
		"later step lost":        {[]mq.Content{c[0], c[2], c[3]}, 1, 501},
		"published before":       {append([]mq.Content{publish}, c...), 0, 1},
		"published between":      {[]mq.Content{c[0], publish, c[1], c[2], c[3]}, 1, 502},
		"published before names": {[]mq.Content{c[0], c[1], c[2], publish, c[3]}, 3, 504},
		"trimmed":                {[]mq.Content{Configure(Config{SegmentBytes: 1}), c[0], c[1], Trim(1000), c[0], c[2], c[3]}, 4, 503},
		"another source":         {[]mq.Content{c[0], secondPart(testSource+1, chunkOf(501, nil))}, 1, 501},
		"gap in the offsets":     {[]mq.Content{c[0], secondPart(testSource, chunkOf(502, nil))}, 1, 501},
		"earlier time":           {[]mq.Content{c[0], secondPart(testSource, chunkOf(501, func(h *chunk.Header, _ *chunk.Record) { h.TimeMs = 1 }))}, 1, 501},
	} {
		g := newTestGroup(t)
		for _, command := range tt.commands {
			g.apply(command)
			var err error
			if g.State, err = Restore(g.AppendTo(nil)); err != nil {
				t.Fatal(name, err)
			}
		}
		if st := g.Stream(1); st.ImportProgress().Steps != tt.wantSteps || st.Stats().Next != tt.wantNext {
			t.Errorf("%s: %+v, next offset %d", name, st.ImportProgress(), st.Stats().Next)
		}
	}
}

func TestImportedChunkIsClosed(t *testing.T) {
	g := newTestGroup(t)
	g.apply(importCommands(t)[0], publishCommand("", 1, 1))
	if w := g.fx.Writes; len(w) != 2 || w[1].Header.First != 501 || w[1].Chunk != nil {
		t.Errorf("writes = %+v, want a new chunk at offset 501", w)
	}
}

func TestImportInvalidPart(t *testing.T) {
	flipped := chunkOf(0, nil)
	flipped[len(flipped)-1]++
	parts := map[string]Part{
		"wrong sum": {Chunk: flipped}, "two chunks": {Chunk: append(chunkOf(0, nil), chunkOf(1, nil)...)}, "huge offset": {Chunk: chunkOf(1<<62+1, func(h *chunk.Header, _ *chunk.Record) { h.TimeMs = 0 })},
		"no names": {}, "unknown kind of name": {Names: Names{3, 0, 0}}, "truncated name": {Names: Names{1, 5, 'a'}},
	}
	for name, change := range map[string]func(*chunk.Header, *chunk.Record){
		"too many records": func(h *chunk.Header, _ *chunk.Record) { h.Records++ },
		"too many entries": func(h *chunk.Header, _ *chunk.Record) { h.Entries++ },
		"negative time":    func(h *chunk.Header, _ *chunk.Record) { h.TimeMs = -1 },
		"trailing byte":    func(_ *chunk.Header, r *chunk.Record) { r.Data = append(r.Data, 0) },
		"no content":       func(h *chunk.Header, r *chunk.Record) { h.Kind, r.Data = chunk.Content, []byte{9} },
	} {
		parts[name] = Part{Chunk: chunkOf(0, change)}
	}
	for name, p := range parts {
		if g := newTestGroup(t); g.Command(g.entry, 1, Import(nil, testSource, p), &g.fx) == nil || g.Stream(1) != nil {
			t.Errorf("%s: invalid part was imported", name)
		}
	}
}

func TestImportPreservesNameOrder(t *testing.T) {
	from, to := newTestGroup(t), newTestGroup(t)
	for i := range 1000 {
		from.apply(StoreOffset(strconv.Itoa(i)+strings.Repeat("n", 200), uint64(i)))
	}
	lists := from.Stream(1).Names()
	for step, names := range lists {
		to.apply(Import(nil, testSource, Part{Step: uint64(step), Names: names}))
	}
	if len(lists) < 3 || to.Stream(1).offsets.sum != from.Stream(1).offsets.sum || !reflect.DeepEqual(to.Stream(1).Names(), lists) {
		t.Errorf("got %d lists; want at least 3, and the same names after the import", len(lists))
	}
}
