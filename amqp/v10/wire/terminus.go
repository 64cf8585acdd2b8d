package wire

import "warren/mq/amqp10/codec"

// Terminus holds the fields that a source and a target have in common.
type Terminus struct {
	Address string
	// HasAddress distinguishes an empty address from null. An Address that is not empty is always sent.
	HasAddress            bool
	Durable               uint32
	ExpiryPolicy          string // empty for the default, "session-end"
	Timeout               uint32 // seconds
	Dynamic               bool
	DynamicNodeProperties codec.Value
	Capabilities          codec.Value
}

// Source is where a link's messages come from (§3.5.3).
type Source struct {
	Terminus
	DistributionMode string
	Filter           codec.Value // a map
	DefaultOutcome   State
	Outcomes         codec.Value
}

// Target is where a link's messages go (§3.5.4), or a transaction coordinator (§4.5.1), which has only
// capabilities.
type Target struct {
	Terminus
	Coordinator bool
}

// read reads the fields that precede those of a source.
func (t *Terminus) read(r *fieldReader) {
	address := r.readTextValue("address")
	t.Address, t.HasAddress = string(address.Data), address.Code != 0
	t.Durable, t.ExpiryPolicy, t.Timeout = r.readUint("durable").Value, r.readText("expiry-policy"), r.readUint("timeout").Value
	t.Dynamic, t.DynamicNodeProperties = r.readBool("dynamic"), r.read("dynamic-node-properties", codec.Map)
}

func (t *Terminus) write(w *fieldWriter) {
	if t.HasAddress || t.Address != "" {
		w.buf = codec.AppendString(w.next(), t.Address)
	} else {
		w.skip()
	}
	w.writeOptional(Uint{t.Durable, t.Durable != 0})
	w.writeText(codec.Symbol, t.ExpiryPolicy)
	w.writeOptional(Uint{t.Timeout, t.Timeout != 0})
	w.writeFlag(t.Dynamic)
	w.writeValue(t.DynamicNodeProperties)
}

func (r *fieldReader) readSource() *Source {
	code, f := r.readComposite("source")
	if code == 0 {
		return nil
	}
	s := new(Source)
	s.read(&f)
	s.DistributionMode, s.Filter = f.readText("distribution-mode"), f.read("filter", codec.Map)
	f.readState("default-outcome", &s.DefaultOutcome)
	s.Outcomes, s.Capabilities = f.readSymbols("outcomes"), f.readSymbols("capabilities")
	r.finishComposite("source", &f, code == codeSource)
	return s
}

func (w *fieldWriter) writeSource(s *Source) {
	if s == nil {
		w.skip()
		return
	}
	f := beginFields(w.next(), codeSource)
	s.write(&f)
	f.writeText(codec.Symbol, s.DistributionMode)
	f.writeValue(s.Filter)
	f.writeState(&s.DefaultOutcome)
	f.writeValue(s.Outcomes)
	f.writeValue(s.Capabilities)
	w.buf = f.finish()
}

func (r *fieldReader) readTarget() *Target {
	code, f := r.readComposite("target")
	if code == 0 {
		return nil
	}
	t := &Target{Coordinator: code == codeCoordinator}
	if !t.Coordinator {
		t.read(&f)
	}
	t.Capabilities = f.readSymbols("capabilities")
	r.finishComposite("target", &f, code == codeTarget || t.Coordinator)
	return t
}

func (w *fieldWriter) writeTarget(t *Target) {
	var f fieldWriter
	switch {
	case t == nil:
		w.skip()
		return
	case t.Coordinator:
		f = beginFields(w.next(), codeCoordinator)
	default:
		f = beginFields(w.next(), codeTarget)
		t.write(&f)
	}
	f.writeValue(t.Capabilities)
	w.buf = f.finish()
}
