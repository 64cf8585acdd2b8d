// Package sortby sorts with little machine code, for reports and other cold paths.
//
// Each element type that slices.SortFunc or slices.SortStableFunc is used with adds 10 to 50 kB to the
// program. These functions share one copy of the algorithm, and are somewhat slower.
package sortby

import "sort"

// Func sorts s like slices.SortFunc.
func Func[E any](s []E, cmp func(a, b E) int) {
	sort.Slice(s, func(i, j int) bool { return cmp(s[i], s[j]) < 0 })
}

// StableFunc sorts s like slices.SortStableFunc.
func StableFunc[E any](s []E, cmp func(a, b E) int) {
	sort.SliceStable(s, func(i, j int) bool { return cmp(s[i], s[j]) < 0 })
}
