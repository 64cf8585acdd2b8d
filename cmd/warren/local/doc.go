// Package local runs the nodes of a cluster as processes on this machine, each with its own ports and data
// directory. The nodes exit when the process that started them does.
package local
