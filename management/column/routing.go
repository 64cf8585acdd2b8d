package column

import (
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

// Exchanges has the columns of exchanges.
var Exchanges = Table[*meta.Exchange]{Columns: []Column[*meta.Exchange]{
	{Name: "name", Help: "Exchange name", Value: func(x *meta.Exchange) any { return x.Name }},
	{Name: "type", Help: "Exchange type, such as direct or topic", Value: func(x *meta.Exchange) any { return x.Type }},
	{Name: "vhost", Help: "Vhost name", Value: func(x *meta.Exchange) any { return x.VHost }},
	{Name: "durable", Help: "Whether the exchange survives restarts", Value: func(x *meta.Exchange) any { return x.Durable }},
	{
		Name:  "auto_delete",
		Help:  "Whether the exchange is deleted when its last binding is removed",
		Value: func(x *meta.Exchange) any { return x.AutoDelete },
	},
	{
		Name:  "internal",
		Help:  "Whether clients are barred from publishing to it directly",
		Value: func(x *meta.Exchange) any { return x.Internal },
	},
	{
		Name: "arguments",
		Help: "Exchange arguments",
		Ctl:  func(x *meta.Exchange) any { return api.ArgumentList(x.Args) },
		HTTP: func(x *meta.Exchange) any { return api.Object(x.Args) },
	},
	{
		Name: "policy",
		Help: "Policy that applies",
		Ctl:  func(x *meta.Exchange) any { return PolicyName(x.Policy()) },
		HTTP: func(x *meta.Exchange) any { return policyNameOr(x.Policy(), Absent) },
	},
	{Name: "user_who_performed_action", HTTP: func(x *meta.Exchange) any { return "" }},
}}

// Binding is a binding in a list.
type Binding struct {
	*meta.Binding
	PropertiesKey string // names it in a URL
}

func (b Binding) destinationKind() any {
	if b.ToExchange {
		return "exchange"
	}
	return "queue"
}

// Bindings has the columns of bindings.
var Bindings = Table[Binding]{Columns: []Column[Binding]{
	{Name: "source_name", Help: "Source exchange; empty for the default exchange", Ctl: func(b Binding) any { return b.Source }},
	{Name: "source_kind", Help: "Always exchange", Ctl: func(b Binding) any { return "exchange" }},
	{Name: "destination_name", Help: "Destination queue or exchange", Ctl: func(b Binding) any { return b.Destination }},
	{Name: "destination_kind", Help: "queue or exchange", Ctl: Binding.destinationKind},
	{Name: "routing_key", Help: "Binding key", Value: func(b Binding) any { return b.Key }},
	{
		Name: "arguments",
		Help: "Binding arguments",
		Ctl:  func(b Binding) any { return api.ArgumentList(b.Args) },
		HTTP: func(b Binding) any { return api.Object(b.Args) },
	},
	{Name: "vhost", Help: "Vhost name", Value: func(b Binding) any { return b.VHost }},
	{Name: "source", HTTP: func(b Binding) any { return b.Source }},
	{Name: "destination", HTTP: func(b Binding) any { return b.Destination }},
	{Name: "destination_type", HTTP: Binding.destinationKind},
	{Name: "properties_key", HTTP: func(b Binding) any { return b.PropertiesKey }},
}}

// Policies has the columns of policies and operator policies.
var Policies = Table[*meta.Policy]{Columns: []Column[*meta.Policy]{
	{Name: "vhost", Help: "Vhost name", Value: func(p *meta.Policy) any { return p.VHost }},
	{Name: "name", Help: "Policy name", Value: func(p *meta.Policy) any { return p.Name }},
	{Name: "pattern", Help: "Regular expression for the names of queues and exchanges", Value: func(p *meta.Policy) any { return p.Pattern }},
	{Name: "apply-to", Help: "Kind of object that the policy applies to", Value: func(p *meta.Policy) any { return p.ApplyTo }},
	{
		Name: "definition",
		Help: "Keys and values, as a JSON object",
		Ctl:  func(p *meta.Policy) any { return string(api.Properties(p.Definition)) },
		HTTP: func(p *meta.Policy) any { return api.Properties(definitions.GivenDefinition(p)) },
	},
	{
		Name:  "priority",
		Help:  "Priority; the matching policy with the highest priority applies",
		Value: func(p *meta.Policy) any { return p.Priority },
	},
}}

// PolicyName returns the name of a policy, or "" for nil.
func PolicyName(p *meta.Policy) string {
	if p == nil {
		return ""
	}
	return p.Name
}

func policyNameOr(p *meta.Policy, otherwise any) any {
	if p == nil {
		return otherwise
	}
	return p.Name
}
