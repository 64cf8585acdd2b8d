package situation

import (
	"fmt"
	"reflect"
	"slices"

	linkops "warren/test/sim/link/ops"
	mqttops "warren/test/sim/mqtt/ops"
	queueops "warren/test/sim/queue/ops"
	"warren/test/sim/schedule"
	standbyops "warren/test/sim/standby/ops"
	streamops "warren/test/sim/stream/ops"
	undoops "warren/test/sim/undo/ops"
)

// plainFields say who performs a step, when, where and how often. All other fields are features.
var plainFields = []string{
	"Program", "Client", "Device", "Side", "Node", "Host", "From", "To", "VHost", "Queue", "Exchange", "Key", "Topic",
	"Pattern", "Password", "PauseMs", "Async", "AfterChange", "GapMs", "LastsMs", "Count", "Bytes",
}

// choiceFields have a few values with different behaviour, although their types are not enumerations.
var choiceFields = []string{"Type", "AckMode", "FromProtocol", "ToProtocol", "QoS"}

// FeaturesOfStep returns the features of a step, and of the client or the program that performs it.
func FeaturesOfStep(s *schedule.Schedule, step schedule.Step) []string {
	switch step := step.(type) {
	case *queueops.Step:
		return Features(step, s.Clients[step.Client])
	case *streamops.Step:
		return Features(step, s.Streams[step.Program])
	case *linkops.Step:
		return Features(step, s.Links[step.Program])
	case *mqttops.Step:
		return Features(step, s.MQTT[step.Program].Devices[step.Device])
	case *undoops.Step:
		return Features(step)
	case *standbyops.Step:
		if step.Queue == "" {
			return Features(step)
		}
		return append(Features(step), "Queue="+step.Queue) // each is named for its feature
	}
	return nil
}

// Features returns the features of structs from the ops packages: the operation, the names of the fields that are
// set, the values of enumerations, and the keys of tables. A new field or argument therefore needs no entry here.
func Features(structs ...any) (features []string) {
	for _, s := range structs {
		features = appendFeatures(features, "", reflect.ValueOf(s))
	}
	return features
}

func appendFeatures(features []string, field string, v reflect.Value) []string {
	if v.IsZero() || slices.Contains(plainFields, field) {
		return features
	}
	v = reflect.Indirect(v)
	switch v.Kind() {
	case reflect.Struct:
		if field != "" {
			features = append(features, field)
		}
		for i := range v.NumField() {
			if !v.Field(i).IsZero() {
				features = appendFeatures(features, v.Type().Field(i).Name, v.Field(i))
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			features = appendFeatures(features, field, v.Index(i))
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			features = append(features, key.String())
		}
	default:
		features = append(features, scalarFeature(field, v))
	}
	return features
}

func scalarFeature(field string, v reflect.Value) string {
	isEnumeration := v.Kind() == reflect.String && v.Type().PkgPath() != ""
	switch {
	case field == "Op":
		return v.String()
	case isEnumeration || slices.Contains(choiceFields, field):
		return fmt.Sprint(field, "=", v)
	}
	return field
}
