package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warren/cmd/warren/ctl"
	"warren/internal/timetext"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/mq/queuearg"
	"warren/mq/schedule"
	"warren/node"
	"warren/node/settings"
	"warren/test/harness"
)

// forms is what the inputs of one kind must read.
type forms struct {
	meanings  map[string]string // each text has the effect of its plain spelling
	ambiguous map[string]string // each text is refused with these readings
}

func durationsIn(spell func(time.Duration) string) forms {
	f := forms{map[string]string{}, map[string]string{"86.400s": "86.4s or 86400s", "30M": "30 minutes or 30 months"}}
	for text, d := range map[string]time.Duration{
		"90min": 90 * time.Minute, "1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, "1d": 24 * time.Hour, "2 minutes": 2 * time.Minute, "PT1M": time.Minute,
	} {
		f.meanings[text] = spell(d)
	}
	return f
}

func countedIn(unit time.Duration) forms {
	return durationsIn(func(d time.Duration) string { return fmt.Sprint(int64(d / unit)) })
}

func sizesWith(kilo int64) forms {
	return forms{
		map[string]string{"10GB": fmt.Sprint(10 * kilo * kilo * kilo), "64 kb": fmt.Sprint(64 * kilo), "64KiB": "65536", "8 MiB": "8388608", "8_388_608": "8388608"},
		map[string]string{"1.500GB": "1.5GB or 1500GB", "10.000": "10 or 10000"},
	}
}

var (
	booleans  = forms{meanings: map[string]string{"True": "true", "YES": "true", "on": "true", "1": "true", "False": "false", "no": "false", "0": "false"}}
	durations = durationsIn(func(d time.Duration) string { return fmt.Sprint(int64(d/time.Second), "s") })
	times     = forms{meanings: map[string]string{
		"2027-01-08 09:00 +0100": "2027-01-08T08:00:00Z", "2027-01-08 09:00 Europe/Berlin": "2027-01-08T08:00:00Z", "2027-01-08 08:00": "2027-01-08T08:00:00Z",
	}}
	formsOfUnit = map[typed.Unit]forms{
		typed.Count: {
			map[string]string{"10_000": "10000", "10 000": "10000", "1,000,000": "1000000", "+3": "3", "1.0": "1", "20.0": "20"},
			map[string]string{"10.000": "10 or 10000", "10,000": "10 or 10000"},
		},
		typed.Bytes:        sizesWith(1000),
		typed.BinaryBytes:  sizesWith(1024),
		typed.Milliseconds: countedIn(time.Millisecond),
		typed.Seconds:      countedIn(time.Second),
		typed.Minutes:      countedIn(time.Minute),
	}
)

// except omits an ambiguous text to which RabbitMQ gives a meaning.
func (f forms) except(text string) forms {
	rest := map[string]string{}
	for other, readings := range f.ambiguous {
		if other != text {
			rest[other] = readings
		}
	}
	return forms{f.meanings, rest}
}

// input is a place where a person types a value.
type input struct {
	name  string
	forms forms
	read  func(text string) (effect any, _ error)
}

func TestEveryTypedInputReadsTheSameForms(t *testing.T) {
	cfg := nodeConfig(t)
	startNode(t, cfg)

	inputs := slices.Concat(
		keyInputs(t), flagInputs(rootCommand()), argumentInputs(), timeInputs(),
		httpInputs(t, "http://"+cfg.HTTPListen),
		commandInputs(t, cfg.DataDir), // last, because its limits raise alarms
	)
	for _, in := range inputs {
		accepted := 0
		for text, plain := range in.forms.meanings {
			want, err := in.read(plain)
			if err != nil { // it is out of this input's range
				continue
			}

			accepted++
			if got, err := in.read(text); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s does not read %q as %s: %v", in.name, text, plain, err)
			}
		}
		if accepted == 0 {
			t.Errorf("%s accepts none of its forms", in.name)
		}

		for text, readings := range in.forms.ambiguous {
			if _, err := in.read(text); !strings.Contains(fmt.Sprint(err), readings) {
				t.Errorf("%s does not refuse %q as %s: %v", in.name, text, readings, err)
			}
		}
	}
}

// keyUnits matches the ends of the configuration keys that have a unit. Any other number is a count.
var keyUnits = []struct {
	pattern string
	forms   forms
}{
	{`operator\..*\.(expires|message_ttl)`, formsOfUnit[typed.Milliseconds].except("30M")},
	{`move_replicas_after`, durations},
	{`login_session_timeout`, formsOfUnit[typed.Minutes]},
	{`heartbeat|linger\.timeout|mqtt\.max_keepalive|_seconds|cors\.max_age`, formsOfUnit[typed.Seconds]},
	{`timeout|_ttl`, formsOfUnit[typed.Milliseconds]},
	{`frame_max|max_frame_size|max_length_bytes|max_in_memory_bytes`, formsOfUnit[typed.BinaryBytes]},
	{`_bytes|_size|packet_size_\w+|\.size|recbuf|sndbuf|body_memory|disk_ballast|\.absolute|override_value`, formsOfUnit[typed.Bytes]},
}

var (
	placeholderPattern = regexp.MustCompile(`\b[A-Z]+\b`)
	unitInTextPattern  = regexp.MustCompile(`in (bytes|milliseconds|seconds|minutes)`)
	// identifierPattern matches the keys whose number names or chooses something, and is no amount.
	identifierPattern = regexp.MustCompile(`port$|listeners\.|\.relative$|\.replicas$|\.versions\.`)
)

func keyInputs(t *testing.T) (inputs []input) {
	for _, row := range settings.NewReader(new(settings.Default())).Rows {
		key := placeholderPattern.ReplaceAllString(row.Key, "1")
		f, isTyped := formsOfKey(key, row)
		if !isTyped {
			continue
		}
		if reflect.DeepEqual(f, formsOfUnit[typed.Count]) && unitInTextPattern.MatchString(row.Text) && !strings.HasSuffix(key, "min_length") {
			t.Errorf("keyUnits lacks %s", key)
		}

		inputs = append(inputs, input{key, f, func(text string) (any, error) { return setKey(key, text) }})
	}
	return inputs
}

func formsOfKey(key string, row settings.Row) (_ forms, isTyped bool) {
	samples := []string{row.Default, row.Example}
	isNumber := func(text string) bool { _, err := strconv.Atoi(text); return err == nil }
	_, wordErr := setKey(key, "word")
	switch {
	case wordErr == nil, identifierPattern.MatchString(key):
		return forms{}, false
	case slices.Contains(samples, "true") || slices.Contains(samples, "false"):
		return booleans, true
	}

	for _, unit := range keyUnits {
		if regexp.MustCompile(`(`+unit.pattern+`)$`).MatchString(key) && !strings.HasSuffix(key, "pool_size") {
			return unit.forms, true
		}
	}
	return formsOfUnit[typed.Count], slices.ContainsFunc(samples, isNumber)
}

func setKey(key, text string) (any, error) {
	c := settings.Default()
	r := settings.NewReader(&c)
	err := r.Set(key, text)
	if advice := strings.Join(c.Advice, " "); strings.Contains(advice, "is ignored") {
		err = fmt.Errorf("%s", advice)
	}
	c.Advice = nil
	return c, err
}

func flagInputs(c *cobra.Command) (inputs []input) {
	c.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		f, isTyped := map[string]forms{"bool": booleans, "int": formsOfUnit[typed.Count], "int64": formsOfUnit[typed.Count], "duration": durations}[flag.Value.Type()]
		if flag.Name == "size" {
			f = formsOfUnit[typed.Bytes]
		}
		if isTyped {
			inputs = append(inputs, input{c.CommandPath() + " --" + flag.Name, f, func(text string) (any, error) {
				err := flag.Value.Set(text)
				return flag.Value.String(), err
			}})
		}
	})

	for _, sub := range c.Commands() {
		inputs = append(inputs, flagInputs(sub)...)
	}
	return inputs
}

// argumentInputs lists the arguments of queues and the keys of policies.
func argumentInputs() (inputs []input) {
	for row := range queuearg.All() {
		f := formsOfUnit[row.Unit]
		switch {
		case !row.IsTyped():
			continue
		case row.Type == queuearg.Boolean:
			f = booleans
		case row.Type == queuearg.Age && row.Own:
			f = durations
		case row.Type == queuearg.Age:
			f = durations.except("30M")
		}

		inputs = append(inputs, input{row.Name, f, func(text string) (any, error) {
			if err := row.CheckUnambiguous(text); err != nil {
				return nil, err
			}
			v, err := row.Read(text)
			return row.Describe(v), err
		}})
	}
	return inputs
}

func timeInputs() []input {
	before, after := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2027, 2, 1, 0, 0, 0, 0, time.UTC)
	past := func(text string) (any, error) {
		at, err := timetext.Past("since", text, after)
		return at.UnixMilli(), err
	}
	expiry := func(text string) (any, error) { return timetext.Expiry(text, before) }
	due := func(text string) (any, error) {
		properties := basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: "eta", Value: text}}}
		return schedule.Read(format.Encode("", "q", properties, nil), "eta")
	}
	return []input{
		{"--since and --until", times, past}, {"--since and --until", durations, past},
		{"the end of an acceptance", times, expiry}, {"the end of an acceptance", durations, expiry},
		{"the header with a delivery time", times, due},
	}
}

// commandInputs lists the values that a node reads. Their effect is in the output of a second command.
func commandInputs(t *testing.T, dir string) (inputs []input) {
	runCtl := func(line, text string) (string, error) {
		args := strings.Fields("ctl -q --data-dir " + dir + " " + line)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "VALUE", text)
		}
		return run(t, args...)
	}

	for _, c := range []struct {
		set, show string
		forms     forms
	}{
		{"set_trash_retention VALUE", "list_trash", durations},
		{"set_disk_free_limit VALUE", "environment", formsOfUnit[typed.Bytes]},
		{"set_vm_memory_high_watermark absolute VALUE", "environment", formsOfUnit[typed.Bytes]},
		{`set_vhost_limits {"max-bytes":"VALUE"}`, "list_vhost_limits", formsOfUnit[typed.Bytes]},
		{`set_user_limits guest {"max-channels":"VALUE"}`, "list_user_limits --user guest", formsOfUnit[typed.Count]},
		{`set_policy p p {"max-length":1} --priority VALUE`, "list_policies", formsOfUnit[typed.Count]},
		{"find_message id --limit VALUE", "list_vhosts", formsOfUnit[typed.Count]},
		{"list_messages q --count VALUE", "list_vhosts", formsOfUnit[typed.Count]},
		{"move_messages q --to-queue other --rate VALUE", "list_vhosts", formsOfUnit[typed.Count]},
	} {
		inputs = append(inputs, input{c.set, c.forms, func(text string) (any, error) {
			if _, err := runCtl(c.set, text); err != nil {
				return nil, err
			}
			return runCtl(c.show, "")
		}})
	}
	return inputs
}

// An option of ctl is read by the unit that it declares.
func TestOptionsOfCtlDeclareTheirUnits(t *testing.T) {
	units := map[string]typed.Unit{"<n>": typed.Count, "<ms>": typed.Milliseconds, "<seconds>": typed.Seconds, "<MiB>": typed.Mebibytes}
	for _, c := range ctl.Commands() {
		for _, o := range c.Options {
			if want, isNumber := units[o.Value]; isNumber && o.Default == nil && !strings.Contains(o.Help, "or all") && (!o.Integer || o.Unit != want) {
				t.Errorf("%s --%s takes %s, but is no Integer with the unit %q", c.Name, o.Name, o.Value, want)
			}
		}
	}
}

func nodeConfig(t *testing.T) settings.Config {
	cfg := settings.Default()
	cfg.DataDir, cfg.Name, cfg.MetricsListen = t.TempDir(), "node1", ""
	cfg.AMQPListen, cfg.HTTPListen, cfg.ClusterListen = harness.FreeAddress(t), harness.FreeAddress(t), harness.FreeAddress(t)
	cfg.LogFileBytes, cfg.BallastBytes = 4<<20, 1<<20
	return cfg
}

// startNode runs a node until the test ends.
func startNode(t *testing.T, cfg settings.Config) {
	ctx, cancel := context.WithCancel(context.Background())
	var runErr error
	stopped := make(chan struct{}, 1)
	go func() { runErr = node.Run(ctx, cfg, slog.New(slog.DiscardHandler)); stopped <- struct{}{} }()
	t.Cleanup(func() { cancel(); <-stopped })

	for tick := time.Tick(5 * time.Millisecond); len(stopped) == 0; <-tick {
		if _, err := os.Stat(filepath.Join(cfg.DataDir, api.ControlFileName)); err != nil {
			continue
		}
		if _, err := run(t, "ctl", "--data-dir", cfg.DataDir, "await_startup"); err == nil {
			return
		}
	}
	t.Fatalf("the node has stopped: %v", runErr)
}
