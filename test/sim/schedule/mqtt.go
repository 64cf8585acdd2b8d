package schedule

import "warren/test/harness/fault"

// WithMQTT returns the MQTT schedule of a seed. It has no recovery, because the model of sessions can check
// nothing once committed data is lost.
func WithMQTT(seed uint64) *Schedule {
	s := Generate(seed, MQTT)
	for _, f := range StepsOf[*Fault](s) {
		if f.Fault.Kind == fault.Recover {
			f.Fault.Kind, f.Fault.Peer = fault.Forget, f.Fault.Node+1
		}
	}
	return s
}
