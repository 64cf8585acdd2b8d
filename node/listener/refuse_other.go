//go:build !linux

package listener

import (
	"errors"
	"net"
	"time"
)

// refuse closes every connection to a listener immediately, until admit is called. Only Linux can keep a port
// bound without listening.
func refuse(ln net.Listener) (admit func() error, err error) {
	t, ok := ln.(*net.TCPListener)
	if !ok {
		return nil, errors.New("not a TCP listener")
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			c, err := t.Accept()
			if err != nil { // the listener is closed, or admit was called
				return
			}
			c.Close()
		}
	}()
	return func() error {
		if err := t.SetDeadline(time.Unix(1, 0)); err != nil {
			return err
		}
		<-ended
		return t.SetDeadline(time.Time{})
	}, nil
}
