package meta

import (
	"iter"

	"warren/internal/fields"
)

// Parameter is a named value that configures a component in a vhost, for example a shovel.
// It is deleted with its vhost.
type Parameter struct {
	VHost, Component, Name string
	// Value is JSON, and may contain passwords. The state machine does not interpret it.
	Value string
	// User is the user whose permissions apply when the parameter's links access this cluster. It is empty if
	// the links are unrestricted.
	User string
}

// Operations on parameters.
type (
	// ParameterSet adds or replaces a parameter. The result's Value is true if it was added.
	ParameterSet struct{ Parameter }
	// ParameterClear removes a parameter. The result's Value is true if it existed.
	ParameterClear struct{ VHost, Component, Name string }
	// ParameterSwap changes a parameter only if its value is Expected. An empty Expected requires
	// that it does not exist, and an empty Value removes it. The result's Value is false if the
	// parameter had another value.
	ParameterSwap struct {
		Parameter
		Expected string
	}
)

// Parameter returns a parameter, or nil if there is none.
func (v *View) Parameter(vhost, component, name string) *Parameter {
	return findRecord(v.parameters, parameterKey(vhost, component, name))
}

// Parameters iterates over the parameters of a component, grouped by vhost and ordered by name.
// With an empty component it iterates over all parameters.
func (v *View) Parameters(component string) iter.Seq[*Parameter] {
	if component == "" {
		return valuesOf(&v.parameters, nil)
	}
	return valuesOf(&v.parameters, fields.AppendString(nil, component))
}

func parameterKey(vhost, component, name string) []byte {
	return append(fields.AppendString(fields.AppendString(nil, component), vhost), name...)
}

func (p *Parameter) key() []byte { return parameterKey(p.VHost, p.Component, p.Name) }

func (s *State) parameterSet(p Parameter) Result {
	if _, ok := s.vhosts.get([]byte(p.VHost)); !ok {
		return errResult(NoVHost(p.VHost))
	}
	if err := checkName("parameter", p.Name); err != nil {
		return errResult(err)
	}
	_, existed := s.parameters.get(p.key())
	s.parameters.put(p.key(), &p)
	return Result{Value: !existed}
}

func (s *State) parameterClear(op ParameterClear) Result {
	key := parameterKey(op.VHost, op.Component, op.Name)
	if _, ok := s.parameters.get(key); !ok {
		return Result{Value: false}
	}
	s.parameters.delete(key)
	s.resetLink(LinkID{Kind: op.Component, VHost: op.VHost, Name: op.Name})
	return Result{Value: true}
}

func (s *State) parameterSwap(op ParameterSwap) Result {
	var value string
	if old, ok := s.parameters.get(op.key()); ok {
		value = old.Value
	}
	if value != op.Expected {
		return Result{Value: false}
	}
	if op.Value == "" {
		s.parameterClear(ParameterClear{op.VHost, op.Component, op.Name})
	} else if r := s.parameterSet(op.Parameter); r.Err != nil {
		return r
	}
	return Result{Value: true}
}

// deleteParameters removes the parameters of a vhost. The records of the vhost's links stay until the links'
// resources on the remote brokers have been removed.
func (s *State) deleteParameters(vhost string) {
	for _, p := range s.parameters.list(nil) {
		if p.VHost == vhost {
			s.parameterClear(ParameterClear{p.VHost, p.Component, p.Name})
		}
	}
}

// markParameterUserDeleted renames the User of a deleted user's parameters, so that their links cannot log in as a
// later user of the same name.
func (s *State) markParameterUserDeleted(user string) {
	for _, p := range s.parameters.list(nil) {
		if p.User == user && user != "" {
			updated := *p
			updated.User = "(deleted) " + user
			s.parameters.put(p.key(), &updated)
		}
	}
}

// auditOfParameter describes an operation on a parameter without its value, which may contain passwords.
func auditOfParameter(op Op) (a Audit, ok bool) {
	switch op := op.(type) {
	case ParameterSet:
		return Audit{Action: "parameter.set", VHost: op.VHost, Name: op.Name, Detail: op.Component}, true
	case ParameterClear:
		return Audit{Action: "parameter.clear", VHost: op.VHost, Name: op.Name, Detail: op.Component}, true
	case ParameterSwap:
		if op.Value == "" {
			return auditOfParameter(ParameterClear{op.VHost, op.Component, op.Name})
		}
		return auditOfParameter(ParameterSet{op.Parameter})
	}
	return a, false
}

func (ParameterSet) code() opcode   { return opParameterSet }
func (ParameterClear) code() opcode { return opParameterClear }
func (ParameterSwap) code() opcode  { return opParameterSwap }

func (p *Parameter) layout(c *fields.Codec) {
	c.Text(&p.VHost, &p.Component, &p.Name, &p.Value, &p.User)
}

func (o ParameterSet) layout(c *fields.Codec) Op {
	o.Parameter.layout(c)
	return o
}

func (o ParameterClear) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Component, &o.Name)
	return o
}

func (o ParameterSwap) layout(c *fields.Codec) Op {
	o.Parameter.layout(c)
	c.Text(&o.Expected)
	return o
}
