package descriptors

// processLimit reports that Windows has no such limit.
func processLimit() (limit uint64, limited bool) { return 0, false }

// Exhausted reports that no client is refused for lack of descriptors.
func Exhausted() bool { return false }
