package client

// TakesEvidence is the former name of AcceptsEvidence.
//
// Deprecated: Use AcceptsEvidence.
func (c *Conn) TakesEvidence() bool { return c.AcceptsEvidence() }
