// Package streamgroup tests single active consumers and super streams on simulated clusters.
package streamgroup
