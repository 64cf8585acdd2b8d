package schedule

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	jobops "warren/test/sim/job/ops"
	linkops "warren/test/sim/link/ops"
	mqttops "warren/test/sim/mqtt/ops"
	queueops "warren/test/sim/queue/ops"
	standbyops "warren/test/sim/standby/ops"
	streamops "warren/test/sim/stream/ops"
	undoops "warren/test/sim/undo/ops"
)

// header is the first line of the text format. A single cluster is written inline.
type header struct {
	Seed uint64
	*Cluster
	Schedule
}

// injectAlias is accepted in place of Inject.
const injectAlias FaultOp = "cluster.fault"

// Marshal returns the schedule as text: one line of JSON for the header, and one for each step.
// If there are several workloads, each step other than a fault is prefixed with the name of its workload.
func (s *Schedule) Marshal() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	h := header{Seed: s.Seed, Schedule: *s}
	if len(s.Clusters) == 1 {
		h.Cluster, h.Clusters = &s.Clusters[0], nil
	}
	_ = e.Encode(h) // cannot fail for this value
	for _, step := range s.Steps {
		if w := s.ProgramOf(step).Workload; w != "" && len(s.Workloads()) > 1 {
			fmt.Fprint(&b, w, " ")
		}
		_ = e.Encode(step)
	}
	return b.Bytes()
}

// Parse reads the format of Marshal. It ignores empty lines and lines that begin with #.
func Parse(text []byte) (s *Schedule, err error) {
	for line := range bytes.Lines(text) {
		switch line = bytes.TrimSpace(line); {
		case len(line) == 0 || line[0] == '#':
		case s == nil:
			if s, err = parseHeader(line); err != nil {
				return nil, fmt.Errorf("first line of the schedule: %w", err)
			}
		default:
			step, err := s.parseStep(line)
			if err != nil {
				return nil, fmt.Errorf("step %d: %w", len(s.Steps)+1, err)
			}
			s.Steps = append(s.Steps, step)
		}
	}
	if s == nil {
		return nil, errors.New("the schedule is empty")
	}
	return s, nil
}

// Load parses the file at path.
func Load(path string) (*Schedule, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Parse(text)
}

func parseHeader(line []byte) (*Schedule, error) {
	var h header
	if err := decodeStrict(line, &h); err != nil {
		return nil, err
	}
	s := &h.Schedule
	s.Seed = h.Seed
	if h.Cluster != nil {
		if len(s.Clients) == 0 { // a stream schedule may omit Groups
			h.Groups = cmp.Or(h.Groups, 1)
		}
		s.Clusters = []Cluster{*h.Cluster}
	}
	switch {
	case len(s.Workloads()) == 0:
		return nil, errors.New("there are no Clients, Streams, Programs, MQTT, Standby, Undo or Jobs")
	case s.Standby != nil && (len(s.Clusters) != 2 || len(s.Workloads()) > 1):
		return nil, errors.New("a standby needs two Clusters, and no other workload")
	case len(s.Clusters) == 0 || len(s.Links) > 0 && len(s.Clusters) != 2:
		return nil, errors.New("links need two Clusters, and the other workloads need Nodes")
	}
	return s, nil
}

func (s *Schedule) parseStep(line []byte) (Step, error) {
	start := max(0, bytes.IndexByte(line, '{'))
	workload, data := cmp.Or(Workload(bytes.TrimSpace(line[:start])), s.Workloads()[0]), line[start:]
	var peek struct{ Op FaultOp }
	if err := json.Unmarshal(data, &peek); err != nil {
		return nil, err
	}
	var step Step
	switch {
	case peek.Op == Inject || peek.Op == injectAlias || peek.Op == Impair:
		step = new(Fault)
	case start == 0 && len(s.Workloads()) > 1:
		return nil, errors.New("a step of a mixed schedule must begin with queue, stream, link or mqtt")
	case workload == Queue:
		step = new(queueops.Step)
	case workload == Stream:
		step = new(streamops.Step)
	case workload == Link:
		step = new(linkops.Step)
	case workload == MQTT:
		step = new(mqttops.Step)
	case workload == Standby && s.Standby != nil:
		step = new(standbyops.Step)
	case workload == Undo:
		step = new(undoops.Step)
	case workload == Job:
		step = new(jobops.Step)
	default:
		return nil, fmt.Errorf("there is no workload %q", workload)
	}
	if err := decodeStrict(data, step); err != nil {
		return nil, err
	}
	return step, s.validate(step)
}

// validate checks that the clients, programs and clusters that a step refers to exist.
func (s *Schedule) validate(step Step) error {
	switch step := step.(type) {
	case *queueops.Step:
		if err := checkIndex("client", step.Client, len(s.Clients)); err != nil {
			return err
		}
		if s.Clients[step.Client].STOMP != "" && !step.ExistsInSTOMP() {
			return fmt.Errorf("client %d speaks STOMP, which has no such step; use an AMQP client", step.Client)
		}
		if c := s.Clients[step.Client]; c.AMQP10 != "" && (!step.ExistsInAMQP10() || c.Transactional && step.Op == queueops.Detach) {
			return fmt.Errorf("client %d speaks AMQP 1.0, and has no such step; use an AMQP 0-9-1 client", step.Client)
		} else if c.AMQP10 == "" && (step.Op == queueops.Detach || step.Op == queueops.Drain || step.Second) {
			return fmt.Errorf("client %d has no such step; use an AMQP 1.0 client", step.Client)
		}
	case *streamops.Step:
		return checkIndex("program", step.Program, len(s.Streams))
	case *linkops.Step:
		return cmp.Or(checkIndex("program", step.Program, len(s.Links)), checkIndex("side", step.Side, len(s.Clusters)))
	case *mqttops.Step:
		if err := checkIndex("program", step.Program, len(s.MQTT)); err != nil {
			return err
		}
		return checkIndex("device", step.Device, len(s.MQTT[step.Program].Devices))
	case *standbyops.Step:
		return checkIndex("side", step.Side, len(s.Clusters))
	case *undoops.Step:
		return checkIndex("program", step.Program, len(s.Undo))
	case *jobops.Step:
		return checkIndex("program", step.Program, len(s.Jobs))
	case *Fault:
		if step.Op == Impair && len(s.Clusters) != 2 {
			return errors.New("impair needs two clusters")
		}
		return checkIndex("side", step.Side, len(s.Clusters))
	}
	return nil
}

func checkIndex(name string, index, count int) error {
	if index < 0 || index >= count {
		return fmt.Errorf("there is no %s %d", name, index)
	}
	return nil
}

func decodeStrict(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil || !d.More() {
		return err
	}
	return errors.New("the line has more than one JSON value")
}
