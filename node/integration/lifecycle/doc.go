// Package lifecycle tests how whole nodes start, join, reload, leave and stop, and where their replicas are placed.
package lifecycle
