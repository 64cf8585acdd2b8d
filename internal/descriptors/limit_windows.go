package descriptors

// processLimit reports that Windows has no such limit.
func processLimit() (limit uint64, limited bool) { return 0, false }
