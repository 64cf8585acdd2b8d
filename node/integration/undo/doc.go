// Package undo tests the trash and replays on real nodes, through ctl and the HTTP API.
package undo
