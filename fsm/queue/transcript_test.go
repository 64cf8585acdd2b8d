package queue

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/mq"
)

var rewrite = flag.Bool("rewrite", false, "write the actual output to testdata/*.txt")

// A transcript is a sequence of commands, each followed by its indented output. A command line is one entry,
// with parts separated by ";":
//
//	batch NODE SESSION SEQ: enq Q,Q BODY | settle Q FIRST-LAST | ...
//	refuse MESSAGE.POSITION,MESSAGE.POSITION+ NODE SESSION SEQ: ...   (+ buries)
//	return Q SEQ=FAILED/ACQUIRED,...
//	past FAILED/ACQUIRED@DUE   (in a batch: delivery history of the previous message)
//	later Q SEQ=FAILED/ACQUIRED@DUE,...
//	move Q SEQ,SEQ TO | stay Q SEQ,SEQ
//	drop Q FIRST-LAST | reserve Q UPTO | purge Q UPTO TOKEN EXCEPT,... | delete Q
//
// These commands take a line of their own:
//
//	term N      later entries are logged and decided in term N
//	decided N   later entries are decided in term N
//	show        prints the state
//	restart     snapshots and restores the state
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no transcripts", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := runTranscript(t, string(want))
			if *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(want) {
				t.Errorf("got:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

func runTranscript(t *testing.T, text string) string {
	s, loggedTerm, decidedTerm := New(), uint64(1), uint64(1)
	var out strings.Builder
	for line := range strings.Lines(strings.TrimRight(text, "\n") + "\n") {
		if strings.HasPrefix(line, "  ") {
			continue
		}
		out.WriteString(line)
		f := strings.Fields(line)
		switch {
		case len(f) == 0 || f[0] == "#":
		case f[0] == "term":
			loggedTerm = parseNumber(t, f[1])
			decidedTerm = loggedTerm
		case f[0] == "decided":
			decidedTerm = parseNumber(t, f[1])
		case f[0] == "show":
			printState(&out, s)
		case f[0] == "restart":
			b := s.AppendTo(nil)
			s = New()
			if err := s.Restore(b); err != nil {
				t.Fatal(err)
			}
		default:
			entry := AppendEntry(nil, decidedTerm, 0)
			for part := range strings.SplitSeq(line, ";") {
				entry = append(entry, encodePart(t, part)...)
			}
			var fx Effects
			if err := s.Apply(loggedTerm, entry, &fx); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			printEffects(&out, &fx)
		}
	}
	return out.String()
}

func parseNumber(t *testing.T, s string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func parseNumbers[T ~uint64](t *testing.T, s string) (numbers []T) {
	t.Helper()
	for f := range strings.SplitSeq(s, ",") {
		numbers = append(numbers, T(parseNumber(t, f)))
	}
	return numbers
}

func encodePart(t *testing.T, part string) []byte {
	t.Helper()
	f := strings.Fields(part)
	q := func() mq.QueueID { return mq.QueueID(parseNumber(t, f[1])) }
	span := func() (mq.Seq, mq.Seq) {
		first, last, _ := strings.Cut(f[2], "-")
		return mq.Seq(parseNumber(t, first)), mq.Seq(parseNumber(t, last))
	}
	switch f[0] {
	case "batch":
		o, ops := parseBatchLine(t, part)
		return appendPlainBatch(nil, o, ops)
	case "refuse":
		var refusals []Refusal
		for pair := range strings.SplitSeq(f[1], ",") {
			pair, bury := strings.CutSuffix(pair, "+")
			result := map[bool]EnqueueResult{false: Full, true: Buried}[bury]
			message, position, _ := strings.Cut(pair, ".")
			refusals = append(refusals, Refusal{uint32(parseNumber(t, message)), uint32(parseNumber(t, position)), result})
		}
		o, ops := parseBatchLine(t, strings.Replace(part, f[1], "", 1))
		return appendOlderBatch(nil, partRefusalBatch, o, refusals, ops)
	case "enq":
		return AppendEnqueue(nil, parseNumbers[mq.QueueID](t, f[1]), Persistent, 0, 0, []byte(f[2]))
	case "settle":
		first, last := span()
		return AppendSettle(nil, q(), first, last)
	case "drop":
		first, last := span()
		return appendDrop(nil, q(), first, last)
	case "return":
		return AppendReturn(nil, q(), parseReturns(t, q(), f[2]))
	case "past":
		r := parseReturns(t, 0, "0="+f[1])[0]
		return AppendHistory(nil, DeliveryHistory{Delivered: true, Failed: r.Failed, Acquired: r.Acquired, DueMs: r.DueMs})
	case "later":
		return AppendReturnDelayed(nil, q(), parseReturns(t, q(), f[2]))
	case "reserve":
		return AppendReserve(nil, q(), mq.Seq(parseNumber(t, f[2])))
	case "purge":
		var except []mq.Seq
		if len(f) > 4 {
			except = parseNumbers[mq.Seq](t, f[4])
		}
		return appendOlderPurge(nil, q(), mq.Seq(parseNumber(t, f[2])), except, parseNumber(t, f[3]))
	case "delete":
		return AppendDelete(nil, q())
	case "move":
		return appendMove(nil, q(), []byte(f[3]), parseNumbers[mq.Seq](t, f[2]))
	case "stay":
		return AppendCancelMove(nil, q(), parseNumbers[mq.Seq](t, f[2]))
	}
	t.Fatalf("unknown command %q", part)
	return nil
}

// parseReturns parses SEQ=FAILED/ACQUIRED@DUE,... The due time is optional.
func parseReturns(t *testing.T, q mq.QueueID, list string) (returned []Returned) {
	t.Helper()
	for item := range strings.SplitSeq(list, ",") {
		item, due, hasDue := strings.Cut(item, "@")
		seq, counts, _ := strings.Cut(item, "=")
		failed, acquired, _ := strings.Cut(counts, "/")
		r := Returned{Queue: q, Seq: mq.Seq(parseNumber(t, seq)), Failed: uint32(parseNumber(t, failed)), Acquired: uint32(parseNumber(t, acquired))}
		if hasDue {
			r.DueMs = int64(parseNumber(t, due))
		}
		returned = append(returned, r)
	}
	return returned
}

// parseBatchLine parses WORD NODE SESSION SEQ: operations.
func parseBatchLine(t *testing.T, part string) (o Origin, b []byte) {
	t.Helper()
	head, ops, _ := strings.Cut(part, ":")
	f := strings.Fields(head)
	o = Origin{uint32(parseNumber(t, f[1])), mq.IncarnationID(parseNumber(t, f[2])), parseNumber(t, f[3])}
	for op := range strings.SplitSeq(ops, "|") {
		if strings.TrimSpace(op) != "" {
			b = append(b, encodePart(t, op)...)
		}
	}
	return o, b
}

func printEffects(out *strings.Builder, fx *Effects) {
	for _, r := range fx.Results {
		code := []string{"applied", "duplicate", "gap", "ended"}[r.Code]
		fmt.Fprintf(out, "  node %d session %d seq %d: %s, last %d", r.Node, r.Incarnation, r.Seq, code, r.Last)
		for _, run := range r.Refused {
			fmt.Fprintf(out, ", refused %d..%d", run.First, run.Last)
		}
		fmt.Fprintln(out)
	}
	for _, e := range fx.Enqueued {
		buried := ""
		if e.Buried {
			buried = ", buried"
		}
		fmt.Fprintf(out, "  queue %d: +%d %s%s\n", e.Queue, e.Seq, e.Content, buried)
	}
	for _, r := range fx.Settled {
		fmt.Fprintf(out, "  queue %d: -%d..%d\n", r.Queue, r.First, r.Last)
	}
	for _, r := range fx.Reserved {
		fmt.Fprintf(out, "  queue %d: high water %d\n", r.Queue, r.HighWater)
	}
	for _, r := range fx.Returned {
		due := ""
		if r.DueMs != 0 {
			due = fmt.Sprintf(", due at %d", r.DueMs)
		}
		fmt.Fprintf(out, "  queue %d: %d came back, failed %d of %d%s\n", r.Queue, r.Seq, r.Failed, r.Acquired, due)
	}
	for _, r := range fx.Restored {
		fmt.Fprintf(out, "  queue %d: %d has a past, due at %d\n", r.Queue, r.Seq, r.DueMs)
	}
	for _, m := range fx.Moving {
		if m.To == nil {
			fmt.Fprintf(out, "  queue %d: %d stays\n", m.Queue, m.Seq)
			continue
		}
		fmt.Fprintf(out, "  queue %d: %d leaves for %s\n", m.Queue, m.Seq, m.To)
	}
	for _, p := range fx.Purged {
		fmt.Fprintf(out, "  queue %d: purged %d for %d\n", p.Queue, p.Count, p.Token)
	}
	for _, id := range fx.Deleted {
		fmt.Fprintf(out, "  queue %d: deleted\n", id)
	}
}

func printState(out *strings.Builder, s *State) {
	for _, id := range s.Queues() {
		q := s.Queue(id)
		var live []mq.Seq
		for seq, ok := q.Next(0); ok; seq, ok = q.Next(seq + 1) {
			live = append(live, seq)
		}
		fmt.Fprintf(out, "  queue %d: live %v last %d high water %d\n", id, slices.Clip(live), q.Last(), q.HighWater())
	}
	s.EachMove(func(m Moving) { fmt.Fprintf(out, "  queue %d: %d is on its way to %s\n", m.Queue, m.Seq, m.To) })
	fmt.Fprintf(out, "  %x\n  hash %016x\n", s.AppendTo(nil), s.Hash())
}
