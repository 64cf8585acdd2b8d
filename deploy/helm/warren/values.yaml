# Number of nodes: 1, 3, 5 or 7.
replicas: 3
# To lower replicas, first remove the surplus nodes with "warren ctl shrink", then set this to true.
shrunk: false

# Keeps a rollback possible after each upgrade, until "warren ctl release_feature_level".
holdFeatureLevel: false

# Number of replicas of each queue: 3 or 5. If null, it is 5 with five or more initial nodes, and otherwise 3.
# It applies only when the cluster is bootstrapped. Later, use "warren ctl set_replicas".
raftReplicas: null
# Raises the disruption budget from one pod to two, and needs raftReplicas: 5. Set it only while
# "warren ctl doctor" reports that 2 more nodes may fail.
fiveReplicasConfirmed: false

image:
  repository: warren
  # Defaults to the chart's appVersion.
  tag: ""
  # Names of image pull Secrets.
  pullSecrets: []

# Name of the first user, an administrator. It applies only when the cluster is bootstrapped.
username: admin
# Name of a Secret with the keys username, password and cluster-secret. If empty, the chart generates one.
existingSecret: ""

# Name of a Secret with a server certificate (tls.crt, tls.key). It enables AMQP over TLS on port 5671.
tlsSecret: ""

# Serve the stream protocol on port 5552, and with tlsSecret also on port 5551. For clients outside
# Kubernetes, set stream.advertised_host in the configuration.
streams: false
# Serve MQTT on port 1883, and with tlsSecret also on port 8883.
mqtt: false

# Additional configuration, in the syntax of rabbitmq.conf. The ports of listeners that it or extraEnv
# enables are added to the pods, the Service and the NetworkPolicy.
configuration: ""
# Ports of listeners that the chart cannot see, such as those from extraEnvFrom. For example: {stomp: 61613}.
extraPorts: {}
# Definitions in JSON, as RabbitMQ exports them. They are imported when a node starts.
definitions: ""
# Additional environment variables, as in a container's env.
extraEnv: []
# Secrets and ConfigMaps to load as environment variables, as in a container's envFrom.
extraEnvFrom: []
# Additional volumes and mounts, as in a pod's volumes and a container's volumeMounts.
extraVolumes: []
extraVolumeMounts: []

# A node keeps message bodies in up to 25% of its memory limit, and blocks publishers above 60%.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

storage:
  # Size of each node's volume.
  size: 10Gi
  # StorageClass of the volumes. If empty, the default class is used.
  class: ""

# Scheduled online backups of definitions and messages.
backup:
  # Cron schedule, for example "15 3 * * *". If empty, backups are disabled.
  schedule: ""
  # Number of backups to keep.
  keep: 7
  # Maximum read rate, in MiB per second.
  rate: 20
  # Size of the backup volume, which uses storage.class. It must hold keep + 1 backups.
  size: 50Gi
  # Name of an existing PersistentVolumeClaim to use instead.
  existingClaim: ""
  # Name of a Secret with an administrator's username and password. If empty, the first user is used.
  existingSecret: ""

# The Service that clients connect to.
service:
  type: ClusterIP
  annotations: {}

# Set host to create an Ingress for the web UI and the HTTP API. It uses port 15680, which serves no metrics.
ingress:
  host: ""
  className: ""
  # Name of a Secret with the host's certificate.
  tlsSecret: ""
  annotations: {}

# Create a NetworkPolicy that lets only Warren's pods reach the inter-node port.
networkPolicy: false

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  # Labels that match the serviceMonitorSelector of your Prometheus.
  labels: {}

# Pods are spread evenly over hosts. ScheduleAnyway makes that a preference, DoNotSchedule a requirement.
spread: ScheduleAnyway
# The same for zones. If empty, spread applies. DoNotSchedule excludes hosts without a zone label.
zoneSpread: ""
nodeSelector: {}
tolerations: []

# Time limit for stopping a pod. The pod first waits until it can stop without any queue losing its
# majority. That wait ends one minute before the limit.
terminationGracePeriodSeconds: 300
