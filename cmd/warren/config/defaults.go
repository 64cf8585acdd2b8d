package config

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/node"
)

// applyDefault reads the keys that say what new clusters and vhosts begin with, and
// that have a name in them: default_users.NAME.password. It reports whether key is
// one of them.
func (r *configReader) applyDefault(key, value string) (known bool, err error) {
	if tag, ok := strings.CutPrefix(key, "default_user_tags."); ok && tag != "" {
		return true, r.defaultTag(tag, value)
	}
	c := &r.to.NewVHosts
	if id, what, ok := named(key, "default_limits.vhosts."); ok {
		return setDefaultLimit(ofName(&c.Limits, id, func(l *node.DefaultLimits) *string { return &l.Name }), what, value)
	}
	if id, what, ok := named(key, "default_policies.operator."); ok && !strings.HasSuffix(id, ".classic_queues") {
		if !isPolicyKey(what) {
			return false, nil
		}
		return true, setDefaultPolicy(ofName(&c.Policies, id, func(p *node.DefaultPolicy) *string { return &p.Name }), what, value)
	}
	if id, what, ok := named(key, "default_users."); ok {
		return setDefaultUser(ofName(&c.Users, id, func(u *node.DefaultUser) *string { return &u.Name }), what, value)
	}
	return false, nil
}

// named takes a key apart into the name and what is said of it.
func named(key, prefix string) (name, what string, ok bool) {
	rest, ok := strings.CutPrefix(key, prefix)
	at := strings.LastIndex(rest, ".")
	if !ok || at <= 0 {
		return "", "", false
	}
	return unescapeDots(rest[:at]), rest[at+1:], true
}

// ofName finds the element of a list that has a name, or adds one.
func ofName[T any](list *[]T, name string, field func(*T) *string) *T {
	for i := range *list {
		if *field(&(*list)[i]) == name {
			return &(*list)[i]
		}
	}
	var one T
	*field(&one) = name
	switch one := any(&one).(type) { // what the file may leave out
	case *node.DefaultLimits:
		one.VHostPattern, one.Limits = ".*", map[string]int64{}
	case *node.DefaultPolicy:
		one.VHostPattern, one.QueuePattern, one.Definition = ".*", ".*", map[string]int64{}
	case *node.DefaultUser:
		one.VHostPattern, one.Permissions = ".*", node.AllPermissions()
	}
	*list = append(*list, one)
	return &(*list)[len(*list)-1]
}

// defaultTag notes a tag of the default user. The first that a file says stands
// instead of those without a file.
func (r *configReader) defaultTag(tag, value string) error {
	on, err := parseBool(value)
	if err != nil {
		return err
	}
	if !r.tagged {
		r.tagged, r.to.DefaultUserTags = true, nil
	}
	tags := slices.DeleteFunc(r.to.DefaultUserTags, func(t string) bool { return t == tag })
	if on {
		tags = append(tags, tag)
	}
	r.to.DefaultUserTags = tags
	return nil
}

func setDefaultLimit(l *node.DefaultLimits, what, value string) (known bool, err error) {
	switch what {
	case "pattern":
		l.VHostPattern = value
	case "max_connections", "max_queues":
		l.Limits[strings.ReplaceAll(what, "_", "-")], err = positive(value)
	default:
		return false, nil
	}
	return true, err
}

// isPolicyKey reports whether something is said of an operator policy that has a
// meaning here.
func isPolicyKey(what string) bool {
	return slices.Contains([]string{
		"vhost_pattern", "queue_pattern", "expires", "message_ttl",
		"max_length", "max_length_bytes", "max_in_memory_length", "max_in_memory_bytes", "delivery_limit",
	}, what)
}

func setDefaultPolicy(p *node.DefaultPolicy, what, value string) (err error) {
	var n int64
	switch what {
	case "vhost_pattern":
		p.VHostPattern = value
		return nil
	case "queue_pattern":
		p.QueuePattern = value
		return nil
	case "expires", "message_ttl":
		n, err = parseDuration(value)
	case "max_length_bytes", "max_in_memory_bytes":
		n, err = parseBytes(value)
	default:
		n, err = positive(value)
	}
	p.Definition[strings.ReplaceAll(what, "_", "-")] = n
	return err
}

func setDefaultUser(u *node.DefaultUser, what, value string) (known bool, err error) {
	switch what {
	case "vhost_pattern":
		u.VHostPattern = value
	case "password":
		u.Password = value
	case "configure":
		u.Permissions.Configure = value
	case "write":
		u.Permissions.Write = value
	case "read":
		u.Permissions.Read = value
	case "tags":
		u.Tags = api.ParseList(value)
	default:
		return false, nil
	}
	return true, nil
}

func parseBool(v string) (bool, error) {
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, fmt.Errorf("%q is neither true nor false", v)
	}
	return on, nil
}

func positive(v string) (int64, error) {
	n, err := strconv.ParseInt(v, 10, 32)
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("%q is not a whole number from 1 to %d", v, math.MaxInt32)
	}
	return n, nil
}

// byteUnits are those of keys that have a size in whole bytes. Unlike those of the
// memory's and the disk's limits, all of them are powers of 1024.
var byteUnits = map[string]int64{"": 1, "kb": 1 << 10, "mb": 1 << 20, "gb": 1 << 30}

var wholeWithUnit = regexp.MustCompile(`^([0-9]{1,18})([a-z]*)$`)

// parseBytes reads a size like 131072 or 128KB.
func parseBytes(v string) (int64, error) {
	found := wholeWithUnit.FindStringSubmatch(strings.ToLower(v))
	if found != nil {
		n, err := strconv.ParseInt(found[1], 10, 64)
		if unit := byteUnits[found[2]]; err == nil && unit > 0 && n <= math.MaxInt64/unit {
			return n * unit, nil
		}
	}
	return 0, fmt.Errorf("%q is not a number of bytes, like 131072 or 128KB", v)
}

// durationUnitsMs are those of keys that have a duration: a fortnight, a week, …
var durationUnitsMs = map[string]float64{
	"f": 14 * 86400e3, "w": 7 * 86400e3, "d": 86400e3, "h": 3600e3, "m": 60e3, "s": 1e3, "ms": 1,
}

var (
	duration     = regexp.MustCompile(`^([0-9]+(\.[0-9]+)?(f|w|d|h|ms|m|s))+$`)
	durationPart = regexp.MustCompile(`([0-9.]+)(f|w|d|h|ms|m|s)`)
)

// parseDuration reads a duration like 1h30m, or a number of milliseconds.
func parseDuration(v string) (ms int64, err error) {
	v = strings.ToLower(v)
	if n, err := strconv.ParseInt(v, 10, 64); err == nil && n >= 0 {
		return n, nil
	}
	sum := 0.0
	for _, p := range durationPart.FindAllStringSubmatch(v, -1) {
		n, _ := strconv.ParseFloat(p[1], 64) // duration has looked at it
		sum += n * durationUnitsMs[p[2]]
	}
	if !duration.MatchString(v) || sum > 1<<53 {
		return 0, fmt.Errorf("%q is not a duration, like 1h30m or 5000ms", v)
	}
	return int64(math.Round(sum)), nil
}
