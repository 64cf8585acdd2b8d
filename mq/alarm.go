package mq

import "strings"

// Alarm is the state of a node's resource alarms. The zero value means that there is none.
type Alarm struct {
	Memory, Disk bool   // the resources that are short
	Text         string // the reason for clients and operators; no decision depends on it
}

// Raised reports whether a resource is short.
func (a Alarm) Raised() bool { return a.Memory || a.Disk }

// AlarmOfOlderNode interprets the text of a node that sends no code with it. Those releases name each short resource,
// as in "low on memory: ...; low on disk: ...". Any other text still blocks publishers, as a memory alarm.
func AlarmOfOlderNode(text string) Alarm {
	disk := strings.Contains(text, "disk")
	memory := strings.Contains(text, "memory") || text != "" && !disk
	return Alarm{Memory: memory, Disk: disk, Text: text}
}
