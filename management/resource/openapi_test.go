package resource

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/management/openapi/openapitest"
)

func isWarrenRoute(pattern string) bool { return strings.Contains(pattern, " /api/warren/") }

// Package management checks the reverse: that every documented operation is served.
func TestOpenAPIDocumentsWarrenRoutes(t *testing.T) {
	d := openapitest.Load(t)
	for _, rt := range routes() {
		switch o := d.Operation(rt.pattern); {
		case !isWarrenRoute(rt.pattern):
		case o == nil:
			t.Errorf("%s is missing from management/openapi/openapi.json", rt.pattern)
		case o.RequiredTag != requiredTag(rt.access):
			t.Errorf("%s: x-required-tag is %q, want %q", rt.pattern, o.RequiredTag, requiredTag(rt.access))
		}
	}
}

// The responses of a healthy node omit some fields, so the schemas are also compared with the Go types.
func TestSchemasMatchGoTypes(t *testing.T) {
	d := openapitest.Load(t)
	for name, value := range map[string]any{
		"Status": api.Status{}, "StatusMember": api.Member{}, "StatusGroup": api.Group{}, "StatusQueue": api.Queue{},
		"MessagePage": api.Browsed{}, "Message": api.Message{}, "Move": api.Move{}, "MoveRequest": moveBody{}, "MoveDestination": moveBody{}.To,
		"Inbox": api.Inbox{}, "DeadLetterGroup": api.DeadLetterGroup{}, "DeadLetterSample": api.DeadLetterSample{}, "ResendRequest": resendBody{},
		"DeadLetterQueue": api.DeadLetterQueue{}, "DeadLetterSelection": api.DeadLetterSelection{},
		"WaitingList": api.WaitingList{}, "WaitingMessages": api.Waiting{},
		"DelayedMessage": api.Delayed{}, "RouteStep": api.Step{}, "Right": api.Right{}, "Change": meta.Audit{}, "Refusal": api.Refusal{},
		"MigrationSource": api.MigrationSource{}, "MigrationSelection": api.MigrationSelection{}, "MigrationPlan": api.MigrationPlan{},
		"MigrationBacklog": api.MigrationBacklog{}, "MigrationClient": api.MigrationClient{}, "MigrationObstacle": api.MigrationObstacle{},
		"MigrationStatus": api.MigrationStatus{}, "MigrationQueue": api.MigrationQueue{}, "MigrationResult": api.MigrationResult{},
		"MQTTSessionPage": api.MQTTSessionPage{}, "MQTTSession": api.MQTTSession{}, "RetainedPage": api.RetainedPage{}, "RetainedMessage": api.RetainedMessage{},
		"StreamPage": api.StreamPage{}, "StreamMessage": api.StreamMessage{},
		"VHostContents": vhostContents{}, "TrashList": api.TrashList{}, "TrashEntry": api.TrashEntry{}, "TrashedQueue": api.TrashedQueue{}, "TrashRetention": retentionBody{},
		"UndoRequest": api.UndoOptions{}, "Undo": api.Undo{}, "Recreated": api.Recreated{}, "ReplayRequest": replayBody{}, "Replay": api.Replay{},
		"QueueChangeRequest": changeBody{}, "QueueChange": api.QueueChange{}, "Difference": api.Difference{}, "FormerDeclaration": api.FormerDeclaration{},
		"PolicyChange": command.PolicyChange{}, "ArgumentChange": command.ArgumentChange{},
	} {
		schema, typ := d.Components.Schemas.Get(name), reflect.TypeOf(value)
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		var documented, encoded []string
		for _, p := range schema.Properties {
			documented = append(documented, p.Key)
		}
		for field := range typ.Fields() {
			key, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			if key != "-" {
				encoded = append(encoded, key)
			}
			if options == "omitempty" && slices.Contains(schema.Required, key) {
				t.Errorf("%s.%s is documented as required, but can be omitted", name, key)
			}
		}
		slices.Sort(documented)
		slices.Sort(encoded)
		if !slices.Equal(documented, encoded) {
			t.Errorf("%s has the fields %v, but %v has %v", name, documented, typ, encoded)
		}
	}
}

func TestExamplesMatchSchemas(t *testing.T) {
	d := openapitest.Load(t)
	for _, s := range d.Components.Schemas {
		for _, example := range s.Value.Examples {
			if err := d.Validate(s.Value, example); err != nil {
				t.Errorf("%s: %s: %v", s.Key, example, err)
			}
		}
	}
}
