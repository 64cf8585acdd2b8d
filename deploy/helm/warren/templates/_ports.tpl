{{/*
The nodes' listeners as JSON: {PREFIX: {NAME: ADDRESSES}}, where PREFIX is that of a listener's keys, such as
stomp.listeners.tcp. They are read from the configuration and from extraEnv. The result may include a listener that
the node does not open, which is harmless.
*/}}
{{- define "warren.listeners" -}}
{{- $listeners := dict }}
{{- $defaults := dict }}
{{- range splitList "\n" (printf "%s\n%s" (include "warren.configuration" .) (.Values.configuration | default "")) }}
  {{- $line := splitn "=" 2 (regexReplaceAll "#.*" . "") }}
  {{- $key := trim $line._0 | replace "web_stomp.port" "web_stomp.tcp.port" }}
  {{- $value := $line._1 | default "" | trim | trimAll "'" }}
  {{- $list := regexFind `^((mqtt|stomp|stream)\.)?listeners\.(tcp|ssl)` $key }}
  {{- $single := regexFind `^(web_(mqtt|stomp|amqp)\.(tcp|ssl)|management\.(ssl|public))` $key }}
  {{- if and $list (eq $list $key) }}
    {{- $_ := set $listeners $list dict }}
  {{- else if $list }}
    {{- /* The default listener sorts first, so that its port keeps its name when another is added. */}}
    {{- $_ := set $listeners $list (set (get $listeners $list | default dict) (trimSuffix "default" $key) $value) }}
  {{- else if and $single (regexMatch `\.(listen|listener|port)$` $key) }}
    {{- $_ := set $listeners $single (dict "" $value) }}
  {{- else if and $single (regexMatch `\.ip$|\.ssl\.` $key) }}
    {{- $_ := set $defaults $single (dict "" "default") }}
  {{- end }}
{{- end }}
{{- $variables := dict "WARREN_AMQP_LISTEN" "listeners.tcp" "WARREN_AMQPS_LISTEN" "listeners.ssl" "WARREN_STOMP_LISTEN" "stomp.listeners.tcp"
  "WARREN_STREAM_LISTEN" "stream.listeners.tcp" "WARREN_WEB_STOMP_LISTEN" "web_stomp.tcp" "WARREN_HTTPS_LISTEN" "management.ssl"
  "WARREN_MQTT_LISTEN" "mqtt.listeners.tcp" "WARREN_WEB_MQTT_LISTEN" "web_mqtt.tcp" }}
{{- $plugins := dict "stomp.listeners.tcp" "rabbitmq_(web_)?stomp" "web_stomp.tcp" "rabbitmq_web_stomp" "stream.listeners.tcp" "rabbitmq_stream"
  "mqtt.listeners.tcp" "rabbitmq_(web_)?mqtt" "web_mqtt.tcp" "rabbitmq_web_mqtt" }}
{{- range $variable := .Values.extraEnv }}
  {{- if and .value (hasKey $variables .name) }}
    {{- $_ := set $listeners (get $variables .name) (dict "" .value) }}
  {{- else if and .value (has .name (list "RABBITMQ_ENABLED_PLUGINS" "RABBITMQ_PLUGINS")) }}
    {{- range $prefix, $pattern := $plugins }}
      {{- if regexMatch $pattern $variable.value }}
        {{- $_ := set $defaults $prefix (dict "" "default") }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $prefix, $addresses := $listeners }}
  {{- $_ := set $defaults $prefix $addresses }}
{{- end }}
{{- toJson $defaults }}
{{- end }}

{{/* The ports for clients, as a YAML list of names and ports. The Services, the pods and the NetworkPolicy all use it. */}}
{{- define "warren.ports" -}}
{{- $listeners := include "warren.listeners" . | fromJson }}
{{- $ports := list (dict "name" "amqp" "port" 5672) (dict "name" "http" "port" 15672) }}
{{- $names := list "amqp" "http" "metrics" "cluster" "cluster-udp" }}
{{- $numbers := list 0 5672 15672 15692 25672 }}
{{- $extraNumbers := list }}
{{- range .Values.extraPorts }}
  {{- $extraNumbers = append $extraNumbers (int .) }}
{{- end }}
{{- range list
  "amqp listeners.tcp 5672" "amqps listeners.ssl 5671"
  "stream stream.listeners.tcp 5552" "streams stream.listeners.ssl 5551"
  "stomp stomp.listeners.tcp 61613" "stomps stomp.listeners.ssl 61614"
  "web-stomp web_stomp.tcp 15674" "web-stomps web_stomp.ssl 15673"
  "web-amqp web_amqp.tcp 15678" "web-amqps web_amqp.ssl 15677"
  "https management.ssl 15671" "public management.public 15680"
  "mqtt mqtt.listeners.tcp 1883" "mqtts mqtt.listeners.ssl 8883"
  "web-mqtt web_mqtt.tcp 15675" "web-mqtts web_mqtt.ssl 15676" }}
  {{- $kind := split " " . }}
  {{- /* Values written for a chart without MQTT may use its names and numbers in extraPorts, and keep them. */}}
  {{- $yields := contains "mqtt" $kind._0 }}
  {{- $count := ternary 1 0 (has $kind._0 $names) }}
  {{- range $addresses := get $listeners $kind._1 | default dict }}
    {{- range splitList "," ($addresses | replace "default" $kind._2) }}
      {{- $port := trim . | regexFind `(^|:)[0-9]+$` | trimPrefix ":" | atoi }}
      {{- if not (or (has $port $numbers) (and $yields (has $port $extraNumbers))) }}
        {{- $count = add1 $count }}
        {{- $name := ternary $kind._0 (printf "%s-%d" $kind._0 $count) (eq $count 1) }}
        {{- if and $yields (hasKey ($.Values.extraPorts | default dict) $name) }}
          {{- $name = printf "%s-%d" $kind._0 $port }}
        {{- end }}
        {{- $ports = append $ports (dict "name" $name "port" $port) }}
        {{- $names = append $names $name }}
        {{- $numbers = append $numbers $port }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $name, $port := .Values.extraPorts }}
  {{- if or (has $name $names) (has (int $port) $numbers) }}
    {{- fail (printf "extraPorts: the chart already has a port named %s or numbered %d: remove or rename the entry." $name (int $port)) }}
  {{- end }}
  {{- $ports = append $ports (dict "name" $name "port" (int $port)) }}
  {{- $numbers = append $numbers (int $port) }}
{{- end }}
{{- toYaml $ports }}
{{- end }}

{{/*
The URL of the HTTP API. The argument is a list of the root context and a name of the Service. HTTPS closes the plain
port, unless the configuration opens that port too.
*/}}
{{- define "warren.managementURL" -}}
{{- $root := first . }}
{{- $https := dig "management.ssl" "" "" (include "warren.listeners" $root | fromJson) | replace "default" "15671" | regexFind `[0-9]+$` }}
{{- $plain := regexFindAll `(?m)^\s*management\.tcp\.(port|ip|listen)\s*=[^#\n]*` ($root.Values.configuration | default "") -1 | join " " }}
{{- range $root.Values.extraEnv }}
  {{- if and .value (eq .name "WARREN_HTTP_LISTEN") }}
    {{- $plain = .value }}
  {{- end }}
{{- end }}
{{- $isPlainOpen := and $plain (not (regexMatch `127\.0\.0\.1|::1\b|localhost|none` $plain)) }}
{{- if and $https (not $isPlainOpen) -}}
https://{{ last . }}:{{ $https }}
{{- else -}}
http://{{ last . }}:15672
{{- end }}
{{- end }}
