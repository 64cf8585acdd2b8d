// Package ops describes one test of the model checker: a cluster, its clients, and a list of
// steps. It generates schedules from seeds, and reads and writes them as text.
//
// Every subset of a schedule's steps is a valid schedule, so that a failing one can be shrunk.
package ops

import (
	"fmt"
	"slices"

	"warren/internal/tuning"
	"warren/test/sim/lines"
)

// Schedule is the input of one run. It has independent programs in several vhosts, which share the
// cost of a cluster and its faults.
type Schedule struct {
	// Seed drives the simulated network and disks.
	Seed          uint64
	Nodes, Groups int
	Limits        tuning.Limits `json:",omitzero"`
	Clients       []Client
	// LatencyMs is the mean one-way delay between nodes. With 0 they are on a local network.
	LatencyMs int `json:",omitempty"`
	// QuietMs is how long the run waits for late duplicates after the last delivery.
	QuietMs int
	Steps   []Step `json:"-"`
}

// Client has one connection with one channel at a time, and opens them again when a step needs them.
type Client struct {
	// Node is the preferred node, modulo the number of members.
	Node int
	// VHost numbers the vhosts from 0.
	VHost int `json:",omitempty"`
	// Transactional clients use tx.select; the others use publisher confirms.
	Transactional bool `json:",omitempty"`
	// Restricted clients log in as the user whose credentials the steps change.
	Restricted bool `json:",omitempty"`
	// STOMP is the version of STOMP that the client speaks, 1.1 or 1.2. It is empty for AMQP.
	STOMP string `json:",omitempty"`
}

// VHosts returns the numbers of the vhosts that have steps, in ascending order.
func (s *Schedule) VHosts() (all []int) {
	for _, step := range s.Steps {
		all = append(all, s.Clients[step.Client].VHost)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Marshal returns the schedule as JSON lines: the cluster and the clients, then one line for each step.
func (s *Schedule) Marshal() []byte { return lines.Marshal(s, s.Steps) }

// Parse reads the format of Marshal.
func Parse(text []byte) (s *Schedule, err error) {
	s = new(Schedule)
	s.Steps, err = lines.Parse(text, s, func(step *Step) error {
		switch {
		case step.Client < 0 || step.Client >= len(s.Clients):
			return fmt.Errorf("there is no client %d", step.Client)
		case s.Clients[step.Client].STOMP != "" && !step.existsInSTOMP():
			return fmt.Errorf("client %d speaks STOMP, which has no such step; use an AMQP client", step.Client)
		}
		return nil
	})
	return s, err
}
