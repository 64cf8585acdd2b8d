// Package costs compares builds precisely, from an idle cluster to full load.
//
// The speed of a shared machine drifts by tens of per cent within a minute. Each build therefore keeps a cluster
// running, and the load alternates between them in short slices. A result is the mean ratio of neighbouring slices,
// with its confidence interval.
package costs
