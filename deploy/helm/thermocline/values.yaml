image:
  # Where you have pushed the image of `make packages`.
  repository: localhost/thermocline
  # Empty: the chart's version.
  tag: ""
  pullSecrets: []

# Three of them hold the metadata. Before you lower this number, empty the brokers
# that go: thermocline broker drain.
brokers: 3

store:
  # Required: s3://bucket/prefix?region=…&endpoint=… or minio://host:port/bucket/prefix.
  url: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or MINIO_ACCESS_KEY and
  # MINIO_SECRET_KEY. Empty: the service account's role.
  secret: ""

# A Secret with a broker's directory from `thermocline certs init` (deploy/README.md).
# With it every port speaks TLS, and clients log in. Empty: neither.
certsSecret: ""

# More settings of the brokers, as `thermocline config show` lists them.
settings: {}

# More for the brokers' container, as Kubernetes writes it: for example a volume with the private
# authority that the setting store.ssl.truststore.location names.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# For the write-ahead log, which may fill half of it unless wal.max.bytes is among the
# settings. The latency of its fdatasync is that of every acknowledgement.
volume:
  gibibytes: 50
  storageClass: ""

resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 4Gi}

# No two brokers get nodes with the same value of this label. Empty, for trials: they may,
# and one failure may take all replicas.
spreadBy: kubernetes.io/hostname

# A label of nodes that Kubernetes also puts on their pods, such as topology.kubernetes.io/zone from
# Kubernetes 1.35 on. Brokers are spread evenly over its values, and each has its value as broker.rack.
# Empty: no racks.
rackLabel: ""

# Keeps everybody but the brokers away from replication and etcd.
networkPolicy: true

clusterDomain: cluster.local
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
