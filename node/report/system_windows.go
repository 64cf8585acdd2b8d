package report

// openFiles is not implemented on Windows.
func openFiles() (open int, maxOpen uint64) { return 0, 0 }

// contextSwitches is not implemented on Windows.
func contextSwitches() uint64 { return 0 }
