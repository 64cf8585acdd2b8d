package definitions

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// ShovelComponent is the component of the parameters that define shovels.
const ShovelComponent = "shovel"

// LinkComponents returns the components whose parameters operators set to define links. The parameters of
// all other components are internal: operators can neither see nor change them.
func LinkComponents() []string {
	return []string{"federation-upstream", "federation-upstream-set", ShovelComponent}
}

// IsLink reports whether a component is one of LinkComponents.
func IsLink(component string) bool { return slices.Contains(LinkComponents(), component) }

// Links returns the parameters that define the links of a vhost. Their values may contain passwords.
func Links(v *meta.View, vhost string) (params []*meta.Parameter) {
	for _, component := range LinkComponents() {
		for p := range v.Parameters(component) {
			if p.VHost == vhost {
				params = append(params, p)
			}
		}
	}
	return params
}

// SetLink validates a link parameter that author wants to set, and returns the change that sets it. Every
// request and command uses SetLink. A nil author is an administrator.
//
// A link of an administrator has unrestricted access to this cluster. Any other link logs in to this cluster
// as its author, so the author must be a user of the cluster, and must have the permissions that the link
// needs.
func SetLink(c Cluster, author *mq.User, vhost, component, name, value string) (meta.ParameterSet, error) {
	return setLink(c, author, vhost, component, name, value, false)
}

// setLink implements SetLink and imports. Stored links may have URI options that cannot take effect, so these
// are accepted in an import and in an unchanged value.
func setLink(c Cluster, author *mq.User, vhost, component, name, value string, imported bool) (meta.ParameterSet, error) {
	if !IsLink(component) {
		return meta.ParameterSet{}, mq.Errorf(mq.PreconditionFailed, "Validation failed\n\ncomponent %s not found: the components are %s and %s\n",
			component, strings.Join(LinkComponents(), ", "), LimitsComponent)
	}
	parsed, err := readJSON(value)
	if err != nil { // the parser's error could quote a password
		return meta.ParameterSet{}, mq.Errorf(mq.PreconditionFailed, "Could not parse JSON document: the value is not valid JSON")
	}
	p := meta.Parameter{VHost: vhost, Component: component, Name: name, Value: canonicalJSON(parsed)}
	restricted := author != nil && !author.Has("administrator")
	if restricted && author.Rights == nil {
		p.User = author.Name
	}
	old := c.View().Parameter(vhost, component, name)
	lenient := imported || old != nil && old.Value == p.Value
	localKey, err := c.CheckLink(p, lenient)
	if err != nil {
		return meta.ParameterSet{}, err
	}
	if restricted && p.User == "" && localKey != "" {
		return meta.ParameterSet{}, mq.Errorf(mq.AccessRefused, "%s: a link cannot log in as '%s', who is a user of an external backend. "+
			"Put a user name and password into the URI, or ask an administrator to set the parameter", localKey, author.Name)
	}
	if restricted && p.User == "" { // an external user's link must not have the privileges of an administrator's
		p.User = author.Name
		if _, err := c.CheckLink(p, lenient); err != nil {
			return meta.ParameterSet{}, err
		}
	}
	return meta.ParameterSet{Parameter: p}, nil
}

// canonicalJSON returns JSON with sorted and unique keys, so that equal values have equal texts.
func canonicalJSON(p jsonValue) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)     // URIs contain &
	_ = e.Encode(plainJSON(p)) // parsed JSON always encodes
	return strings.TrimSpace(b.String())
}

// linkPolicy selects how an import treats links.
type linkPolicy uint8

const (
	requireValidLinks linkPolicy = iota // an invalid link is an error
	skipInvalidLinks
	skipAllLinks
)

// planLink plans a parameter that defines links.
func (p *Plan) planLink(r *record, component, name string) {
	vhost := p.requireVHost(r)
	r.description = describeLink(entryKey{Name: name, Component: component, VHost: vhost})
	if p.linkPolicy == skipAllLinks {
		p.SkippedLinks = append(p.SkippedLinks, r.description)
		return
	}
	op, err := setLink(p.cluster, nil, vhost, component, name, canonicalJSON(r.fields["value"]), true)
	if err != nil {
		if text := strings.Join(strings.Fields(errorReason(err)), " "); p.linkPolicy == skipInvalidLinks {
			p.SkippedLinks = append(p.SkippedLinks, r.description)
			p.recordSkipped(r, "%s: %s", r.description, text)
		} else {
			p.errs.add(r.line, "%s: %s", r.description, text)
		}
		return
	}
	// The field "user" can only reduce a link's privileges, so it is not validated. If the user is missing or
	// lacks permissions, the link fails to log in, as it did in the exporting cluster. If the file omits the
	// field and does not change the link, the link keeps its stored user.
	op.User = r.text("user", "")
	if old := p.view.Parameter(vhost, component, name); old != nil && old.Value == op.Value && op.User == "" {
		op.User = old.User
	}
	if !p.view.IsNoOp(op) {
		p.planChange(&p.links, r, r.description, op)
	}
}

func errorReason(err error) string {
	if mqErr, ok := errors.AsType[*mq.Error](err); ok {
		return strings.TrimPrefix(mqErr.Text, "Validation failed")
	}
	return err.Error()
}

func describeLink(x entryKey) string {
	return fmt.Sprintf("%s '%s' in vhost '%s'", x.Component, x.Name, x.VHost)
}

// NewLinks describes the parameters of links that Apply adds or changes.
func (p *Plan) NewLinks() (descriptions []string) {
	for _, x := range p.links {
		descriptions = append(descriptions, x.description)
	}
	return descriptions
}

// OnlyLinks returns a definitions file that contains only the links of file, and a description of each link.
// If vhost is not nil, only the links of that vhost are included.
func OnlyLinks(file []byte, vhost *string) (links []byte, names []string, err error) {
	var parsed, selected struct {
		Parameters []json.RawMessage `json:"parameters"`
		ClusterID  string            `json:"original_cluster_id,omitempty"`
	}
	if err := json.Unmarshal(file, &parsed); err != nil {
		return nil, nil, err
	}
	for _, text := range parsed.Parameters {
		var x entryKey
		if err := json.Unmarshal(text, &x); err != nil {
			return nil, nil, fmt.Errorf("parameters: %w", err)
		}
		if IsLink(x.Component) && (vhost == nil || x.VHost == *vhost) {
			if x.Component == ShovelComponent && parsed.ClusterID != "" {
				text = withOriginalCluster(text, parsed.ClusterID)
			}
			selected.Parameters, names = append(selected.Parameters, text), append(names, describeLink(x))
		}
	}
	links, err = json.Marshal(selected)
	return links, names, err
}

// withOriginalCluster adds the ID of the backed-up cluster to a shovel's parameter, unless the parameter
// already has one. The shovel derives two names from that ID: the name of the queue that it binds to a remote
// exchange, and the name under which it stores its offset in a stream.
func withOriginalCluster(parameter json.RawMessage, id string) json.RawMessage {
	const key = "original-cluster-id"
	var fields, value map[string]json.RawMessage
	if json.Unmarshal(parameter, &fields) != nil || json.Unmarshal(fields["value"], &value) != nil || value["src-uri"] == nil || value[key] != nil {
		return parameter
	}
	value[key], _ = json.Marshal(id) // strings and valid JSON always encode
	fields["value"], _ = json.Marshal(value)
	parameter, _ = json.Marshal(fields)
	return parameter
}
