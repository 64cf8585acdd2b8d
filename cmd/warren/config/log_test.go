package config

import "testing"

func TestLogKeys(t *testing.T) {
	const logKeys = `log.console.formatter = json
log.console.stdio = stdout
log.file.formatter = json
log.file.level = error
log.file.rotation.size = 10485760
log.file.rotation.date = $D0
log.file.rotation.count = 5
log.file.rotation.compress = true
log.connection.level = warning`
	runCases(t, map[string]configCase{
		"all keys":                         {files: rabbitMQConf(logKeys), want: logKeys},
		"invalid value":                    {files: rabbitMQConf("log.file.rotation.date = daily"), want: "# log.file.rotation.date is ignored"},
		"log.dir":                          {files: rabbitMQConf("node_name = n\nlog.dir = DIR"), want: "log.file = DIR/n.log"},
		"log.dir with file name":           {files: rabbitMQConf("log.dir = DIR\nlog.file = a.log"), want: "log.file = DIR/a.log"},
		"WARREN_LOG_DIR with file name":    {files: rabbitMQConf("log.file = a.log"), env: stringMap{"WARREN_LOG_DIR": "DIR"}, want: "log.file = DIR/a.log"},
		"WARREN_LOG_DIR without file name": {env: stringMap{"WARREN_LOG_DIR": "DIR"}, want: "log.file = false"},
		"log.dir with file disabled":       {files: rabbitMQConf("log.dir = DIR\nlog.file = false"), want: "log.file = false"},
		"missing directory":                {files: rabbitMQConf("log.dir = DIR/none"), want: "log.file = false\n# no log file is written: DIR/none"},
		"verbose category":                 {files: rabbitMQConf("log.queue.level = debug"), want: "log.console.level = debug\nlog.default.level = info"},
		"syslog only":                      {files: rabbitMQConf("log.console = false\nlog.syslog = true"), want: "log.console = true\n# log.syslog has no effect: the log is not sent"},
		"Erlang terms": {
			files: stringMap{"advanced.config": "[{rabbit, [{log, [{file, [{level, debug}]}, {categories, [{connection, [{level, none}]}]}]}]}]."},
			want:  "log.file.level = debug\nlog.connection.level = none",
		},
	})
}

func TestIgnoredKeyAdviceDependsOnValue(t *testing.T) {
	for text, want := range map[string]int{
		"deprecated_features.permit.global_qos = false": 1, "deprecated_features.permit.global_qos = true": 0,
		"ranch_connection_max = 9": 1, "ranch_connection_max = infinity": 0, "hipe_compile = true": 0,
	} {
		if c, err := loadText(t, text, nil); err != nil || len(c.Advice) != want {
			t.Errorf("%s: warnings = %q, err = %v", text, c.Advice, err)
		}
	}
}
