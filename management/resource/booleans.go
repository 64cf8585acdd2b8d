package resource

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"

	"warren/internal/typed"
)

// boolParam reads a parameter of the query. As in RabbitMQ, an invalid one is false.
func (q *request) boolParam(name string) bool {
	on, _ := typed.Bool(q.URL.Query().Get(name))
	return on
}

// checkBoolParams refuses an invalid value of the parameters that must not be taken for false.
func (q *request) checkBoolParams(names ...string) error {
	query := q.URL.Query()
	for _, name := range names {
		if _, err := typed.Bool(query.Get(name)); err != nil && query.Has(name) {
			return badRequest("%s must be true or false, not '%s'", name, query.Get(name))
		}
	}
	return nil
}

// BodyOptions decode like encoding/json with UseNumber and DisallowUnknownFields. A Boolean can also be a text, 0 or 1.
var BodyOptions = jsonv2.JoinOptions(
	json.DefaultOptionsV1(),
	jsonv2.RejectUnknownMembers(true),
	jsonv2.WithUnmarshalers(jsonv2.JoinUnmarshalers(jsonv2.UnmarshalFromFunc(decodeBool), jsonv2.UnmarshalFromFunc(decodeNumber))),
)

func decodeBool(d *jsontext.Decoder, on *bool) error {
	if d.PeekKind() == 'n' {
		return errors.ErrUnsupported
	}

	value, err := d.ReadValue()
	if err != nil {
		return err
	}

	text := []byte(value)
	if value.Kind() == '"' {
		text, _ = jsontext.AppendUnquote(nil, value) // invalid UTF-8 is no Boolean either
	}
	if *on, err = typed.Bool(string(text)); err != nil {
		return badRequest("'%s' must be true or false, not %s", d.StackPointer().LastToken(), value)
	}
	return nil
}

func decodeNumber(d *jsontext.Decoder, v *any) error {
	if d.PeekKind() != '0' {
		return errors.ErrUnsupported
	}

	number, err := d.ReadValue()
	*v = json.Number(number)
	return err
}
