package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"warren/node/settings"
)

// AddFlags adds a flag for each setting that has one. All are string flags, so that one table row parses the
// flag, the file and the environment variable.
func AddFlags(flags *pflag.FlagSet) {
	flags.SortFlags = false
	flags.String("config", "", "configuration `file`, or a directory of .conf files")
	flags.Bool("check", false, "validate the configuration, print the effective settings and exit")
	for _, row := range settings.NewReader(&settings.Config{}).Rows {
		if strings.Contains(row.Help, "(default ") {
			row.Default = ""
		}
		if row.Flag != "" {
			flags.String(row.Flag, row.Default, row.Help)
		}
	}
}

// Print writes the effective settings in the format of a configuration file.
func Print(out io.Writer, cfg *settings.Config) error {
	for _, s := range cfg.Environment() {
		if _, err := fmt.Fprintln(out, s); err != nil {
			return err
		}
	}
	for _, key := range cfg.Unused {
		if _, err := fmt.Fprintf(out, "# %s is not supported and is ignored\n", key); err != nil {
			return err
		}
	}
	for _, advice := range cfg.Advice {
		if _, err := fmt.Fprintf(out, "# %s\n", advice); err != nil {
			return err
		}
	}
	for _, warning := range cfg.Warnings() {
		if _, err := fmt.Fprintf(out, "# warning: %s\n", warning); err != nil {
			return err
		}
	}
	return nil
}

// expectUnset marks a BootstrapExpect that was not configured. A node with join addresses then does not
// bootstrap a cluster.
const expectUnset = -1

// load implements Load. withoutMQTT ignores what the files and the list of plugins say about MQTT.
func load(flags *pflag.FlagSet, getenv func(string) string, withoutMQTT bool) (settings.Config, error) {
	defaults := settings.Default()
	cfg := defaults
	cfg.Name = defaultName()
	cfg.BootstrapExpect, cfg.LogThread = expectUnset, true
	cfg.HTTPListen, cfg.MetricsListen = listenUnset, listenUnset
	path, err := flags.GetString("config")
	if err != nil {
		return cfg, err
	}
	if path == "" {
		path = getenv("WARREN_CONFIG")
	}
	env, err := extendEnv(path, getenv)
	if err != nil {
		return cfg, err
	}
	getenv, cfg.Unused = env.getenv, env.unused
	r := newConfigReader(&cfg, getenv)
	r.flags, r.withoutMQTT = flags, withoutMQTT
	err = r.readConfig(path)
	if err := cmp.Or(env.valueFileError(r.usedVariables), err); err != nil {
		return cfg, err
	}
	if err := r.applyLegacyListener(); err != nil {
		return cfg, err
	}
	if err := r.applyImageVariables(); err != nil {
		return cfg, err
	}
	r.applyHTTPListeners()
	if err := r.applyEnv(); err != nil {
		return cfg, err
	}
	if err := r.applyImageUser(&defaults); err != nil {
		return cfg, err
	}
	if err := r.applyFlags(); err != nil {
		return cfg, err
	}
	if err := r.chooseDataDir(); err != nil {
		return cfg, err
	}
	if err := applyCookie(&cfg, getenv); err != nil {
		return cfg, err
	}
	r.readFormation().setJoinAddresses(&cfg, localHost(getenv))
	cfg.MQTT.Optional = cfg.ServesMQTT() && !r.hasFlagOrVariable("mqtt.listeners.") && !r.hasFlagOrVariable("web_mqtt.")
	applyTLSDefaults(&cfg, &defaults)
	r.finalizeLog()
	cfg.Alias = cmp.Or(getenv("RABBITMQ_NODENAME"), getenv("RABBITMQ_NODE_NAME"))
	r.warnIgnoredNodeName()
	warnIgnoredOAuth(&cfg)
	warnIgnoredValidatorOptions(&cfg, &defaults)
	warnDefaultPassword(&cfg, &defaults)
	if cfg.BootstrapExpect == expectUnset {
		cfg.BootstrapExpect = 1
		if len(cfg.Join) > 0 {
			cfg.BootstrapExpect = 0
		}
	}
	if err := errors.Join(r.finalizeAccess(), r.checkDistribution(), r.checkDefinitionsSource(), cfg.Validate()); err != nil {
		return cfg, fmt.Errorf("invalid configuration: %w", err)
	}
	return cfg, nil
}

// applyFlags reads the flags that were given.
func (r *configReader) applyFlags() error {
	for _, row := range r.table.Rows {
		if f := r.flags.Lookup(row.Flag); f != nil && f.Changed {
			if err := r.table.SetRow(&row, f.Value.String()); err != nil {
				return fmt.Errorf("--%s: %w", row.Flag, err)
			}
		}
	}
	return nil
}

// defaultName returns warren@ followed by the host name up to the first dot.
func defaultName() string {
	host, err := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	if err != nil || host == "" {
		host = "localhost"
	}
	return "warren@" + host
}
