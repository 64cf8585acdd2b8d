// Package backup lets one node read what is in the queues and streams of all groups, each as it was at
// one index of its log, while these go on. It does not know who may do that, nor what is
// made of it.
package backup
