//go:build !linux

package socket

import (
	"net"
	"time"
)

func hasHungUp(*net.TCPConn) bool { return false }

func mayHideHangUp(*net.TCPConn) bool { return true }

func unansweredFor(*net.TCPConn) time.Duration { return 0 }
