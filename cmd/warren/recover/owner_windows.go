package recover

// checkOwner does nothing on Windows, where files inherit the directory's permissions.
func checkOwner(string) error { return nil }
