package mq

import (
	"fmt"
	"strings"
)

const inodesFree = " inodes free"

// InodeAlarmText returns the Text of a disk alarm that a lack of inodes has raised.
func InodeAlarmText(free, limit int64) string {
	return fmt.Sprintf("low on disk: %d"+inodesFree+", the minimum is %d", free, limit)
}

// LacksInodes reports whether that is the cause of an alarm.
func (a Alarm) LacksInodes() bool { return strings.Contains(a.Text, inodesFree) }
