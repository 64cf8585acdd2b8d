// Package sortby provides sort functions that add little machine code, for reports and other cold paths.
//
// slices.SortFunc and slices.SortStableFunc add 10 to 50 kB to the program for each element type. The
// functions in this package share one copy of the algorithm, and are somewhat slower.
package sortby

import (
	"iter"
	"slices"
	"sort"
)

// Func sorts s like slices.SortFunc.
func Func[E any](s []E, cmp func(a, b E) int) {
	sort.Slice(s, func(i, j int) bool { return cmp(s[i], s[j]) < 0 })
}

// StableFunc sorts s like slices.SortStableFunc.
func StableFunc[E any](s []E, cmp func(a, b E) int) {
	sort.SliceStable(s, func(i, j int) bool { return cmp(s[i], s[j]) < 0 })
}

// Collect collects and sorts the values of seq like slices.SortedFunc.
func Collect[E any](seq iter.Seq[E], cmp func(a, b E) int) []E {
	s := slices.Collect(seq)
	Func(s, cmp)
	return s
}
