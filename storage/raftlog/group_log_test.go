package raftlog

import (
	"math"
	"testing"
)

func TestLastIndexWithin(t *testing.T) {
	g := &GroupLog{first: 5}
	for _, size := range []uint32{0, 10, 0, 10, 10, 30} { // indexes 5 to 10
		g.refs = append(g.refs, entryRef{size: size})
	}
	for _, c := range []struct {
		after, to uint64
		bytes     int64
		want      uint64
	}{
		{4, 10, 1, 6}, // always includes one entry with data
		{4, 10, 10, 6},
		{4, 10, 11, 8},
		{4, 10, 21, 9},
		{4, 10, 31, 10},
		{4, 7, 21, 7},
		{6, 10, 15, 9},
		{6, 6, 1, 6},
		{9, 5, 1, 5},   // the range is empty, because to < after
		{0, 10, 11, 8}, // compacted entries count as empty
		{9, 90, 31, 90},
		{4, 90, math.MaxInt64, 90}, // entries beyond the end also count as empty
	} {
		if got := g.LastIndexWithin(c.after, c.to, c.bytes); got != c.want {
			t.Errorf("LastIndexWithin(%d, %d, %d) = %d, want %d", c.after, c.to, c.bytes, got, c.want)
		}
	}
	if got := new(GroupLog).LastIndexWithin(3, 9, 1); got != 9 {
		t.Errorf("LastIndexWithin of an empty log = %d, want 9", got)
	}
}

func TestCountNewestWithin(t *testing.T) {
	g := &GroupLog{first: 5}
	for _, size := range []uint32{1, 100, 0, 8, 30} { // indexes 5 to 9
		g.refs = append(g.refs, entryRef{size: size})
	}
	last := g.refs[4].diskSize()
	for _, c := range []struct {
		bytes int64
		limit int
		want  uint64
	}{
		{0, 9, 0},
		{last - 1, 9, 0},
		{last, 9, 1},
		{last + g.refs[3].diskSize(), 9, 2},
		{math.MaxInt64, 9, 5},
		{math.MaxInt64, 3, 3},
	} {
		if got := g.CountNewestWithin(c.bytes, c.limit); got != c.want {
			t.Errorf("CountNewestWithin(%d, %d) = %d, want %d", c.bytes, c.limit, got, c.want)
		}
	}
}
