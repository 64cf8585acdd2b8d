// Package local runs the nodes of a cluster as processes on this machine, each with its own ports and data
// directory, and implements `warren local`, which shows, kills, freezes and restarts them.
//
// Only the process that started a Cluster signals its nodes. `warren local` sends it requests (control.go).
// If that process dies, a cleaner process ends what it has left (cleaner.go).
package local
