// Package handover takes messages from the queues of one group to other queues: dead letters,
// messages whose delay is over, and those that an operator moves or copies. A message stays in
// its queue until its destinations have committed it, and enters each of them once.
//
// It does not decide that a message leaves, and does not know consumers, policies or whether the
// source queue still exists. A Courier belongs to the leader of a group and lives for one term.
package handover
