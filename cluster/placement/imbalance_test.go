package placement

import "testing"

func TestImbalance(t *testing.T) {
	for _, c := range []struct {
		count       map[uint64]int
		most, least uint64
		exceeded    bool
	}{
		{map[uint64]int{}, 0, 0, false},
		{map[uint64]int{1: 5}, 1, 1, false},
		{map[uint64]int{1: 0, 2: 2}, 2, 1, false},
		{map[uint64]int{1: 8, 2: 8, 3: 0}, 1, 3, true},
		{map[uint64]int{1: 20, 2: 10}, 1, 2, false},
		{map[uint64]int{1: 23, 2: 10}, 1, 2, true},
	} {
		if most, least, exceeded := Imbalance(c.count); most != c.most || least != c.least || exceeded != c.exceeded {
			t.Errorf("%v: %d, %d, %v", c.count, most, least, exceeded)
		}
	}
}
