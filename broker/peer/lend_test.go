package peer

import (
	"bytes"
	"testing"

	"warren/internal/fields"
	"warren/mq"
)

// largeContent returns a message that is large enough to be lent and ends in a partial piece.
func largeContent() mq.Content {
	body := bytes.Repeat([]byte("0123456789abcdef"), PieceBytes/8+1)
	return append(mq.NewContent("x", "key", []byte{0, 0}, len(body)), body...)
}

func TestPieceValidatesBorrowerAndRange(t *testing.T) {
	c := largeContent()
	end := uint64(len(c.Body()))
	l := newBodies()
	number := l.Lend("node2", c)
	for _, x := range []struct {
		name                  string
		borrower              mq.NodeID
		number, offset, bytes uint64
		ok                    bool
	}{
		{"first piece", "node2", number, 0, PieceBytes, true},
		{"last piece", "node2", number, end - 7, 7, true},
		{"one byte", "node2", number, 5, 1, true},
		{"another node", "node3", number, 0, PieceBytes, false},
		{"another number", "node2", number + 1, 0, PieceBytes, false},
		{"empty range", "node2", number, 0, 0, false},
		{"piece too large", "node2", number, 0, PieceBytes + 1, false},
		{"beyond the end", "node2", number, end - 7, 8, false},
		{"after the end", "node2", number, end + 1, 1, false},
		{"an offset that overflows", "node2", number, 1<<64 - 1, 2, false},
	} {
		got, err := l.readPiece(x.borrower, x.number, x.offset, x.bytes)
		if (err == nil) != x.ok {
			t.Errorf("%s: error = %v, want success = %v", x.name, err, x.ok)
		} else if x.ok && !bytes.Equal(got, c.Body()[x.offset:x.offset+x.bytes]) {
			t.Errorf("%s: wrong piece content", x.name)
		}
	}
}

func TestLoanReleasedOnlyByBorrower(t *testing.T) {
	for _, x := range []struct {
		name     string
		end      func(l *Bodies, number uint64)
		wantOpen bool
	}{
		{"released", func(l *Bodies, n uint64) { l.Release("node2", n) }, false},
		{"released twice", func(l *Bodies, n uint64) { l.Release("node2", n); l.Release("node2", n) }, false},
		{"released by another node", func(l *Bodies, n uint64) { l.Release("node3", n) }, true},
		{"other loan released", func(l *Bodies, n uint64) { l.Release("node2", n+1) }, true},
		{"other loan released by empty node ID", func(l *Bodies, n uint64) { l.Release("", n+1) }, true},
		{"borrower disconnected", func(l *Bodies, _ uint64) { l.ReleaseAll("node2") }, false},
		{"other node disconnected", func(l *Bodies, _ uint64) { l.ReleaseAll("node3") }, true},
	} {
		l := newBodies()
		number := l.Lend("node2", largeContent())
		x.end(l, number)
		if _, err := l.readPiece("node2", number, 0, 1); (err == nil) != x.wantOpen {
			t.Errorf("%s: error = %v, want loan open = %v", x.name, err, x.wantOpen)
		}
		if open := len(l.loans) == 1; open != x.wantOpen {
			t.Errorf("%s: loan open = %v, want the opposite", x.name, open)
		}
	}
}

func TestLoanNumberInvalidAfterRestart(t *testing.T) {
	beforeRestart, afterRestart := newBodies(), newBodies()
	oldNumber := beforeRestart.Lend("node2", largeContent())
	afterRestart.Lend("node2", largeContent())
	if _, err := afterRestart.readPiece("node2", oldNumber, 0, 1); err == nil {
		t.Error("loan number from before the restart was accepted")
	}
}

func TestBodyRoundTrip(t *testing.T) {
	c := largeContent()
	f := (&Body{Number: 7, Head: c.Head(), BodyBytes: len(c.Body())}).Append(nil)
	p := new(fields.Read(f))
	m := ReadBody("node1", p)
	if p.Err() != nil || m.Number != 7 || m.Size() != len(c) || !bytes.Equal(m.Head, c.Head()) {
		t.Errorf("ReadBody = %+v, %v; want the encoded reference", m, p.Err())
	}
	for n := range f {
		if m := ReadBody("node1", new(fields.Read(f[:n:n]))); m != nil {
			t.Errorf("ReadBody = %+v for a frame truncated to %d bytes, want nil", m, n)
		}
	}
	for name, f := range map[string][]byte{
		"a head with a body": (&Body{Number: 7, Head: c, BodyBytes: 1}).Append(nil),
		"a body too long":    (&Body{Number: 7, Head: c.Head(), BodyBytes: maxBorrowedBytes + 1}).Append(nil),
		"a negative length":  (&Body{Number: 7, Head: c.Head(), BodyBytes: -1}).Append(nil),
	} {
		p := new(fields.Read(f))
		if m := ReadBody("node1", p); m != nil || p.Err() == nil {
			t.Errorf("%s: ReadBody = %+v, want nil and a failed reader", name, m)
		}
	}
}
