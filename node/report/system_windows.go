package report

// openFiles returns zeros on Windows, which has no file descriptor table or limit.
func openFiles() (open int, maxOpen uint64) { return 0, 0 }

// contextSwitches returns 0 on Windows, which has no getrusage.
func contextSwitches() uint64 { return 0 }
