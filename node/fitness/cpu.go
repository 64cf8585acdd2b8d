package fitness

const (
	// scarcityWeight is the weight of one sample in the average, which thus takes 22 samples to rise to scarcityHigh.
	scarcityWeight = 0.1
	// A node is short of CPU time from scarcityHigh on, and has some to spare up to scarcityLow.
	scarcityLow, scarcityHigh = 0.5, 0.9
)

func (m *Monitor) sampleCPU() {
	if m.sources.CPUScarcity == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cpuScarcity += scarcityWeight * (m.sources.CPUScarcity() - m.cpuScarcity)
}

// CPUState says whether a node has had enough CPU time for a while.
type CPUState uint8

// The states. CPUUndecided is between the other two, or unknown.
const (
	CPUUndecided CPUState = iota
	CPUSpare
	CPUShort
)

// CPUOf returns the state of a node.
func (m *Monitor) CPUOf(id string) CPUState {
	scarcity := m.reports()[id].CPUScarcity
	switch {
	case scarcity == nil:
	case *scarcity <= scarcityLow:
		return CPUSpare
	case *scarcity >= scarcityHigh:
		return CPUShort
	}
	return CPUUndecided
}
