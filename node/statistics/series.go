package statistics

import (
	"encoding/binary"
	"slices"
)

// series is the history of a row of values that are sampled together, indexed by tick. A row is stored only
// when a value has changed, as deltas from the previous row: typically 10 to 30 bytes.
type series struct {
	first, last int64   // ticks
	since       int64   // if not 0, the row at first also applies from this earlier tick on
	oldest      []int64 // the row at first
	newest      []int64 // the row at last
	deltas      []byte  // the rows after the first: for each, the tick delta and the value deltas
}

// seriesBytes is the fixed overhead of a series.
const seriesBytes = 96

// bytes returns the memory used by s.
func (s *series) bytes() int { return seriesBytes + 16*len(s.newest) + cap(s.deltas) }

// add appends a row. Ticks must ascend, and all rows must have the same length.
func (s *series) add(tick int64, row []int64) {
	if s.newest == nil {
		both := append(append(make([]int64, 0, 2*len(row)), row...), row...)
		s.oldest, s.newest = both[:len(row):len(row)], both[len(row):]
		s.first, s.last = tick, tick
		return
	}
	if tick <= s.last || slices.Equal(row, s.newest) {
		return
	}
	s.deltas = binary.AppendUvarint(s.deltas, uint64(tick-s.last))
	for i, v := range row {
		s.deltas = binary.AppendVarint(s.deltas, v-s.newest[i])
	}
	s.last = tick
	copy(s.newest, row)
}

// empty reports whether there is no row.
func (s *series) empty() bool { return s.newest == nil }

// trim drops the rows that are not in effect at tick before or later.
func (s *series) trim(before int64) {
	rest := s.deltas
	for len(rest) > 0 {
		ticks, size := binary.Uvarint(rest)
		if s.first+int64(ticks) > before {
			break
		}
		s.first += int64(ticks)
		rest = applyDeltas(s.oldest, rest[size:])
	}
	if len(rest) < len(s.deltas) {
		s.deltas = slices.Clone(rest) // copy to release the memory
	}
}

// applyDeltas adds the deltas at the start of b to row, and returns the rest of b.
func applyDeltas(row []int64, b []byte) []byte {
	for i := range row {
		d, n := binary.Varint(b)
		row[i] += d
		b = b[n:]
	}
	return b
}

// rowAt returns the row in effect at a tick, or the oldest row if the tick is earlier. The caller must not
// retain or modify it.
func (s *series) rowAt(tick int64) (row []int64) {
	if tick >= s.last {
		return s.newest
	}
	s.eachRow(max(tick, s.first), 1, 1, func(r []int64) { row = slices.Clone(r) })
	return row
}

// eachRow calls f with the row in effect at each of the ticks until, until-step, until-2*step and so on,
// latest first. It stops after n rows or at the first known tick. f must not retain the row.
func (s *series) eachRow(until, step int64, n int, f func(row []int64)) {
	if s.newest == nil {
		return
	}
	known, first := 0, s.first
	if s.since != 0 {
		first = min(first, s.since)
	}
	for known < n && until-int64(known)*step >= first {
		known++
	}
	width := len(s.newest)
	rows := make([]int64, 0, known*width)
	row, at, rest := slices.Clone(s.oldest), s.first, s.deltas
	for i := known - 1; i >= 0; i-- {
		for want := until - int64(i)*step; len(rest) > 0; {
			ticks, size := binary.Uvarint(rest)
			if at+int64(ticks) > want {
				break
			}
			at += int64(ticks)
			rest = applyDeltas(row, rest[size:])
		}
		rows = append(rows, row...)
	}
	for i := known - 1; i >= 0; i-- {
		f(rows[i*width : (i+1)*width])
	}
}
