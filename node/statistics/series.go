package statistics

import (
	"encoding/binary"
	"math"
	"slices"
)

// series is the history of a row of values that are sampled together, indexed by tick. A row is stored only
// when a value has changed, as deltas from the previous row: typically 10 to 30 bytes.
type series struct {
	firstTick, lastTick int64
	validFrom           int64   // if not 0, oldestRow also applies from this earlier tick on
	oldestRow           []int64 // the row at firstTick
	newestRow           []int64 // the row at lastTick
	deltas              []byte  // the rows after the first: for each, the tick delta and the value deltas
}

// seriesBytes is the fixed overhead of a series.
const seriesBytes = 112

func (s *series) bytes() int { return seriesBytes + 16*len(s.newestRow) + cap(s.deltas) }

// add appends a row. Ticks must ascend, and all rows must have the same length.
func (s *series) add(tick int64, row []int64) {
	if s.newestRow == nil {
		both := append(append(make([]int64, 0, 2*len(row)), row...), row...)
		s.oldestRow, s.newestRow = both[:len(row):len(row)], both[len(row):]
		s.firstTick, s.lastTick = tick, tick
		return
	}
	if tick <= s.lastTick || slices.Equal(row, s.newestRow) {
		return
	}
	s.deltas = binary.AppendUvarint(s.deltas, uint64(tick-s.lastTick))
	for i, v := range row {
		s.deltas = binary.AppendVarint(s.deltas, v-s.newestRow[i])
	}
	s.lastTick = tick
	copy(s.newestRow, row)
}

func (s *series) empty() bool { return s.newestRow == nil }

// trim drops the rows that were superseded at or before the given tick.
func (s *series) trim(before int64) {
	rest := s.deltas
	for len(rest) > 0 {
		ticks, size := binary.Uvarint(rest)
		if s.firstTick+int64(ticks) > before {
			break
		}
		s.firstTick += int64(ticks)
		rest = applyDeltas(s.oldestRow, rest[size:])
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
	if tick >= s.lastTick {
		return s.newestRow
	}
	s.eachRow(max(tick, s.firstTick), 1, 1, func(r []int64) { row = slices.Clone(r) })
	return row
}

// firstTickReaching returns the tick of the first row whose first value is at least n, or math.MaxInt64.
func (s *series) firstTickReaching(n int64) int64 {
	row, tick, rest := slices.Clone(s.oldestRow), s.firstTick, s.deltas
	for row[0] < n {
		if len(rest) == 0 {
			return math.MaxInt64
		}
		ticks, size := binary.Uvarint(rest)
		tick += int64(ticks)
		rest = applyDeltas(row, rest[size:])
	}
	return tick
}

// eachRow calls f with the row in effect at each of the ticks until, until-step, until-2*step and so on,
// latest first. It stops after n rows or at the first known tick. f must not retain the row.
func (s *series) eachRow(until, step int64, n int, f func(row []int64)) {
	if s.newestRow == nil {
		return
	}
	rowCount, first := 0, s.firstTick
	if s.validFrom != 0 {
		first = min(first, s.validFrom)
	}
	for rowCount < n && until-int64(rowCount)*step >= first {
		rowCount++
	}
	width := len(s.newestRow)
	rows := make([]int64, 0, rowCount*width)
	row, at, rest := slices.Clone(s.oldestRow), s.firstTick, s.deltas
	for i := rowCount - 1; i >= 0; i-- {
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
	for i := rowCount - 1; i >= 0; i-- {
		f(rows[i*width : (i+1)*width])
	}
}
