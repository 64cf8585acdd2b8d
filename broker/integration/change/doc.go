// Package change tests how whole brokers change the declaration of a queue that clients use.
package change
