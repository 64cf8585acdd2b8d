package pipe

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/cmd/warren/pipe/jsonline"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

const persistent = 2

// template holds the parts of a message that the command line sets. They override those of a JSON line.
type template struct {
	exchange, key       string
	hasExchange, hasKey bool
	properties          []string // NAME=VALUE
	headers             mq.Table
	json                bool
}

// check returns the errors that every message would have.
func (t *template) check() error {
	if err := jsonline.CheckShort(t.exchange); err != nil {
		return fmt.Errorf("--exchange %w", err)
	}
	if err := jsonline.CheckShort(t.key); err != nil {
		return fmt.Errorf("the routing key %w", err)
	}
	if err := fieldtable.CheckLimits(t.headers); err != nil {
		return fmt.Errorf("--header: %w", err)
	}
	return t.setProperties(new(basic.Properties))
}

// addHeader parses NAME=TEXT or NAME:=JSON.
func (t *template) addHeader(flag string) (err error) {
	name, text, found := strings.Cut(flag, "=")
	name, isJSON := strings.CutSuffix(name, ":")
	if !found || name == "" {
		return errors.New("--header must be NAME=TEXT or NAME:=JSON")
	}
	var value any = text
	if isJSON {
		if value, err = jsonline.ParseHeader(name, text); err != nil {
			return fmt.Errorf("--header %s: %w", name, err)
		}
	}
	t.headers = withField(t.headers, mq.Field{Key: name, Value: value})
	return nil
}

func withField(t mq.Table, field mq.Field) mq.Table {
	return append(slices.DeleteFunc(t, func(f mq.Field) bool { return f.Key == field.Key }), field)
}

func (t *template) setProperties(p *basic.Properties) error {
	for _, flag := range t.properties {
		name, text, found := strings.Cut(flag, "=")
		if !found {
			return errors.New("--property must be NAME=VALUE")
		}
		if err := jsonline.SetProperty(p, name, text); err != nil {
			return fmt.Errorf("--property %s: %w", name, err)
		}
	}
	for _, f := range t.headers {
		p.Present, p.Headers = p.Present|basic.HasHeaders, withField(p.Headers, f)
	}
	return nil
}

// build returns the message for a body or a JSON line.
func (t *template) build(text []byte) (_ mq.Content, err error) {
	m := jsonline.Message{Body: text, Properties: basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: persistent}}
	if t.json {
		if m, err = jsonline.Parse(text); err != nil {
			return nil, err
		}
	}
	switch {
	case len(m.Body) > bodyBytesMax:
		return nil, fmt.Errorf("the body is larger than %d MiB", bodyBytesMax>>20)
	case t.hasKey:
		m.Exchange, m.RoutingKey = t.exchange, t.key
		// These keys are part of the old address, and could return a moved message to its source.
		m.Properties.Headers = slices.DeleteFunc(m.Properties.Headers, func(f mq.Field) bool { return f.Key == "CC" || f.Key == "BCC" })
	case t.hasExchange:
		m.Exchange = t.exchange
	case !m.HasAddress:
		return nil, errors.New("the message has no routing_key: add one, or name a queue on the command line")
	}
	if err := t.setProperties(&m.Properties); err != nil {
		return nil, err
	}
	return format.Encode(m.Exchange, m.RoutingKey, m.Properties, m.Body), nil
}
