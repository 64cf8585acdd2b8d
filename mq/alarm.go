package mq

// Alarm is the state of a node's resource alarms. The zero value means that there is none.
type Alarm struct {
	Memory, Disk bool   // the resources that are short
	Text         string // the reason for clients and operators; no decision depends on it
}

// Raised reports whether a resource is short.
func (a Alarm) Raised() bool { return a.Memory || a.Disk }
