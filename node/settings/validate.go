package settings

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"

	"warren/broker/topology/arguments"
	"warren/cluster"
	"warren/cluster/member"
	"warren/fsm/meta"
	"warren/node/groups"
	"warren/storage/raftlog"
)

// Bounds of the fields. They match RabbitMQ's where it has any.
const (
	frameBytesMin      = 8192
	frameBytesMax      = 16 << 20  // a frame must fit into one read buffer
	firstFrameBytesMax = 128 << 10 // before a client has logged in
	messageBytesMax    = 128 << 20 // queue.BodyBytesMax
	bootstrapExpectMax = 64
	joinMax            = 256
	nameBytesMax       = 128
	logFileBytesMin    = 4 << 20
	logFileBytesMax    = raftlog.WALFileBytes // the ballast has space for one such file
)

var (
	nodeNamePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9@._-]*$`)
	zonePattern     = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
)

// Validate reports all errors in c.
func (c *Config) Validate() error {
	errs := append(c.identityErrors(), c.addressErrors()...)
	errs = append(errs, c.clusterErrors()...)
	errs = append(errs, c.Access.Validate(), c.Links.Validate(), c.Standby.validate())
	errs = append(errs, c.defaultsErrors()...)
	errs = append(errs, c.loginErrors()...)
	errs = append(errs, c.Tuning.Limits.Validate())
	return errors.Join(append(errs, c.clientErrors()...)...)
}

func (c *Config) identityErrors() (errs []error) {
	if c.DataDir == "" {
		errs = append(errs, errors.New("data_dir: must not be empty"))
	}
	if len(c.Name) > nameBytesMax || !nodeNamePattern.MatchString(c.Name) {
		errs = append(errs, fmt.Errorf("node_name %q: must have 1 to %d letters, digits or @ . _ - characters, and start with a letter or digit", c.Name, nameBytesMax))
	}
	if c.Zone != "" && (len(c.Zone) > member.ZoneBytesMax || !zonePattern.MatchString(c.Zone)) {
		errs = append(errs, fmt.Errorf("node.zone (--zone) %q: must have 1 to %d letters, digits or . _ - characters, and start with a letter or digit", c.Zone, member.ZoneBytesMax))
	}
	if c.ClusterName == "" || len(c.ClusterName) > meta.ClusterNameBytesMax {
		errs = append(errs, fmt.Errorf("cluster_name: must be 1 to %d bytes long", meta.ClusterNameBytesMax))
	}
	return errs
}

func (c *Config) clusterErrors() (errs []error) {
	if len(c.Join) > joinMax {
		errs = append(errs, fmt.Errorf("cluster.join (--join): has %d addresses, but the limit is %d", len(c.Join), joinMax))
	}
	for _, j := range c.Join {
		if err := checkAddress(j, true); err != nil {
			errs = append(errs, fmt.Errorf("cluster.join (--join): %w", err))
		}
	}
	if c.BootstrapExpect < 0 || c.BootstrapExpect > bootstrapExpectMax {
		errs = append(errs, fmt.Errorf("cluster.bootstrap_expect (--bootstrap-expect) %d: must be 0 to %d", c.BootstrapExpect, bootstrapExpectMax))
	}
	if c.BootstrapExpect != 1 && len(c.Join) == 0 {
		errs = append(errs, fmt.Errorf("cluster.bootstrap_expect (--bootstrap-expect) %d: needs the addresses of the other nodes in cluster.join (--join)", c.BootstrapExpect))
	}
	if c.Groups < 0 || c.Groups > groups.Max {
		errs = append(errs, fmt.Errorf("cluster.groups %d: must be 0 to %d", c.Groups, groups.Max))
	}
	if _, err := meta.ParseReplicaCount(strconv.Itoa(c.Replicas)); c.Replicas != 0 && err != nil {
		errs = append(errs, fmt.Errorf("cluster.replicas: %w", err))
	}
	if c.LogFileBytes != 0 && (c.LogFileBytes < logFileBytesMin || c.LogFileBytes > logFileBytesMax) {
		errs = append(errs, fmt.Errorf("raft.log_file_size %d: must be %d MiB to %d MiB", c.LogFileBytes, logFileBytesMin>>20, logFileBytesMax>>20))
	}
	if c.LogStore != cluster.LogStoreWAL && c.LogStore != cluster.LogStoreBolt {
		errs = append(errs, fmt.Errorf("raft.log_store %q: must be %s or %s", c.LogStore, cluster.LogStoreWAL, cluster.LogStoreBolt))
	}
	return errs
}

func (c *Config) clientErrors() (errs []error) {
	if c.FrameMax < frameBytesMin || c.FrameMax > frameBytesMax {
		errs = append(errs, fmt.Errorf("frame_max %d: must be %d to %d bytes", c.FrameMax, frameBytesMin, frameBytesMax))
	}
	if c.FirstFrameMax < frameBytesMin || c.FirstFrameMax > firstFrameBytesMax {
		errs = append(errs, fmt.Errorf("initial_frame_max %d: must be %d to %d bytes", c.FirstFrameMax, frameBytesMin, firstFrameBytesMax))
	}
	if c.ChannelMax == 0 {
		errs = append(errs, errors.New("channel_max 0: must be 1 to 65535"))
	}
	if c.MaxMessageBytes == 0 || c.MaxMessageBytes > messageBytesMax {
		errs = append(errs, fmt.Errorf("max_message_size %d: must be 1 to %d bytes", c.MaxMessageBytes, messageBytesMax))
	}
	if c.DefaultUser == "" || len(c.DefaultUser) > 255 {
		errs = append(errs, errors.New("default_user: must be 1 to 255 bytes long"))
	}
	if c.DefaultVHost == "" || len(c.DefaultVHost) > 255 {
		errs = append(errs, errors.New("default_vhost: must be 1 to 255 bytes long"))
	}
	if c.BodyMemoryBytes != 0 && c.BodyMemoryBytes < bodyMemoryFloor || c.BodyMemoryBytes > math.MaxInt64/2 {
		errs = append(errs, fmt.Errorf("body_memory %d: must be at least %d bytes, or 0 for the default", c.BodyMemoryBytes, bodyMemoryFloor))
	}
	if !(c.MemoryHighWatermark >= 0 && c.MemoryHighWatermark <= 1) {
		errs = append(errs, fmt.Errorf("vm_memory_high_watermark.relative %v: must be 0 to 1", c.MemoryHighWatermark))
	}
	return errs
}

func (c *Config) defaultsErrors() (errs []error) {
	check := func(name string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	checkPatterns := func(name string, patterns ...string) {
		for _, p := range patterns {
			check(name, arguments.CheckPattern(p))
		}
	}
	perms := c.DefaultPermissions
	checkPatterns("default permissions", perms.Configure, perms.Write, perms.Read)
	switch c.NewVHosts.QueueType {
	case "", "classic", "quorum", "stream":
	default:
		check("default queue type", fmt.Errorf("%q is not classic, quorum or stream", c.NewVHosts.QueueType))
	}
	for _, l := range c.NewVHosts.Limits {
		checkPatterns("default limits "+l.Name, l.VHostPattern)
	}
	for _, u := range c.NewVHosts.Users {
		checkPatterns("default user "+u.Name, u.VHostPattern, u.Permissions.Configure, u.Permissions.Write, u.Permissions.Read)
	}
	errs = append(errs, c.Passwords.Validate())
	d, err := c.VHostDefaults()
	check("defaults of new vhosts", err)
	for _, p := range d.Policies {
		checkPatterns("default policy "+p.Policy.Name, p.VHosts)
		check("default policy "+p.Policy.Name, arguments.CheckPolicy(&p.Policy))
	}
	return errs
}

func (c *Config) loginErrors() (errs []error) {
	steps := c.AuthSteps()
	if slices.ContainsFunc(steps, func(s AuthStep) bool { return s.uses(AuthCache) }) {
		cached := c.CachedLogins.Backend.Complete()
		if cached.Authn == "" || cached.uses(AuthCache) {
			errs = append(errs, errors.New("auth_cache.cached_backend: must name the backend to cache, such as http"))
		}
		steps = append(steps, cached)
	}
	backendUsage := func(backend string) (named, authorizes bool) {
		for _, s := range steps {
			named = named || s.uses(backend)
			authorizes = authorizes || s.Authz == backend
		}
		return named, authorizes
	}
	if named, authorizes := backendUsage(AuthHTTP); named {
		errs = append(errs, c.HTTPLogins.Validate(authorizes))
	}
	if named, _ := backendUsage(AuthLDAP); named {
		errs = append(errs, c.LDAPLogins.Validate())
	}
	if named, _ := backendUsage(AuthOAuth); named {
		errs = append(errs, c.OAuth.Validate())
	}
	return errs
}
