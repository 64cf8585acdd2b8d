package report

// openFiles is not known on this system.
func openFiles() (open int, maxOpen uint64) { return 0, 0 }

// contextSwitches is not known on this system.
func contextSwitches() uint64 { return 0 }
