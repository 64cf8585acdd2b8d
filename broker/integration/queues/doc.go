// Package queues tests the kinds and features of queues on whole brokers: limits, expiry, paging, policies and streams.
package queues
