// Package undo tests how whole brokers keep removed messages and objects, and bring them back.
package undo
