package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/node/settings"
)

// fieldValues returns the values in a Config by their paths, such as OAuth.Servers.Names. A struct without
// exported fields counts as one value.
func fieldValues(c settings.Config) map[string]string {
	all := map[string]string{}
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		switch t := v.Type(); {
		case t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).IsExported() && path != "Tuning":
			for field := range t.Fields() {
				walk(strings.TrimPrefix(path+"."+field.Name, "."), v.FieldByIndex(field.Index))
			}
		case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct:
			walk(path, reflect.Zero(t.Elem())) // lists the paths of an empty slice
			for _, element := range v.Seq2() {
				walk(path, element)
			}
		case v.IsZero():
			all[path] += ""
		default:
			all[path] += fmt.Sprintf("%v;", reflect.Indirect(v))
		}
	}
	walk("", reflect.ValueOf(c))
	return all
}

// changedFields returns the paths at which two configurations differ.
func changedFields(a, b settings.Config) (paths []string) {
	other := fieldValues(b)
	for path, value := range fieldValues(a) {
		if value != other[path] {
			paths = append(paths, path)
		}
	}
	return paths
}

// fieldsWithoutKey matches the fields that no configuration key sets, because the loader or the program does.
var fieldsWithoutKey = regexp.MustCompile(`^(Alias|ConfigFiles|Unused|Advice|DiscoveryProblem|LogPipes|LogLevelVar|Audit|HoldMemory|FreeMemory|CPUScarcity|Network|Files|Fatal|Begun|Served|Waiting|Reread|Plugins\.\w+|Tuning)$|` +
	`^(AMQP10)?LinkTLS\.(Refusal|ShovelFiles)|\.AnyName$|` +
	`^Web(AMQP|MQTT)\.Options\.(Binary|HTTPAuth)$|^MQTT\.Optional$|\.(SecretIsCookie|IssuersFile|Subprotocols|OtherPath|BinaryOnly)$|^HTTP\.\w+\.(PathPrefix|MetricsPath|Origins|PreflightSeconds|BodyBytesMax)$`)

// unprintedFields matches the fields that `server --check` does not print.
var unprintedFields = regexp.MustCompile(`\.(Versions|Ciphers|Pairs?\.Password)$|(Logins\.TLS|LinkTLS\.Client)\.Depth$|^MetricsTLS\.Listen$`)

func TestEveryConfigFieldRoundTrips(t *testing.T) {
	longtest.Require(t, "loads a configuration for each key")
	loader := newKeyLoader(t)
	uncovered, defaults := fieldValues(settings.Config{}), loader.loadWithout("")
	forEachKey(func(key string, row *settings.Row) {
		withKey, _ := loader.load(key, row.Example) // another test reports the errors
		changed, lostInPrint := changedFields(withKey, defaults), changedFields(withKey, reparsePrinted(t, &withKey))
		for _, path := range changed {
			delete(uncovered, path)
			if slices.Contains(lostInPrint, path) && !fieldsWithoutKey.MatchString(path) && !unprintedFields.MatchString(path) && !strings.Contains(key, ".certificates.") {
				t.Errorf("%s = %s changes Config.%s, but the printed settings do not", key, row.Example, path)
			}
		}
	})
	for path := range uncovered {
		if !fieldsWithoutKey.MatchString(path) {
			t.Errorf("no row's example changes Config.%s: add a row in node/settings", path)
		}
	}
}

// reparsePrinted parses the printed settings of c, and checks that the result prints identically.
func reparsePrinted(t *testing.T, c *settings.Config) settings.Config {
	printed := c.Unmasked()
	var text strings.Builder
	for _, s := range printed {
		if s.String() != "disk_free_limit.absolute = 0" { // this is printed for the default, and is read as one byte
			fmt.Fprintln(&text, s)
		}
	}
	reparsed := settings.Default()
	reparsed.LogThread = true // as in Load
	if err := readText(&reparsed, "printed", text.String()); err != nil || !slices.Equal(reparsed.Unmasked(), printed) {
		t.Fatalf("\n%v is read back as\n%v (error: %v)", printed, reparsed.Unmasked(), err)
	}
	return reparsed
}
