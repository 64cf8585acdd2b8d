package vfs

// checkWriteAccess always returns nil. On Windows, only an actual write shows whether the access control list
// allows it.
func checkWriteAccess(string) error { return nil }
