# raftkv-service(7) explains how to install and run this chart.

# An image that was built from examples/deploy/container/Containerfile. The default is raftkv, with the release as its tag.
image: ""

# The Secrets with which the image is pulled, such as [{name: registry}].
imagePullSecrets: []

# The number of voters, from 3 to 15. An even number survives no more failures than the odd number below it.
replicas: 3

# Whether three empty pods may bootstrap a new cluster. Set it to false after the first start. A restore implies false.
bootstrap: true

# The name of a Secret with tls.crt, tls.key and ca.crt. It turns on TLS, and is required unless "insecure" is set. The pods
# then serve clients only once authentication is enabled. To turn TLS on or off later, uninstall the chart and install it again.
tlsSecret: ""

# Whether the pods serve clients without TLS or without authentication. Whoever reaches them can then read and change all data.
insecure: false

# Further options of raftkv-node, such as --read-cache=128MiB.
extraArgs: []

storage:
  size: 10Gi
  className: ""

resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 1Gi}

# The label of nodes over whose values the pods are spread.
topologyKey: kubernetes.io/hostname

# These three are fields of the pods, including the archiver's.
nodeSelector: {}
tolerations: []
priorityClassName: ""

# The account of the pods. The chart allows it to read the StatefulSet, its pods and its namespace, also if it does not create it.
serviceAccount:
  create: true
  # The default is the name of the StatefulSet.
  name: ""
  annotations: {}

# Further containers and volumes of each member's pod. The volume "data" holds the data directory.
extraContainers: []
extraVolumes: []

# An admission policy refuses to scale the StatefulSet below three replicas, which would stop voters without removing them.
# It covers the StatefulSet of this name in the release's "namespace" or in the whole "cluster". Creating it requires
# rights in the whole cluster; "none" leaves it out.
scaleGuard: namespace

# A continuous backup; see raftkv-archive(7). Setting either "bucket" or "claim" starts the archiver.
archive:
  # A location of the form s3://BUCKET/PREFIX.
  bucket: ""
  # The name of a Secret whose key "credentials" has the form of ~/.aws/credentials. It is mounted at /run/raftkv-bucket, so
  # it can also hold a file for AWS_CA_BUNDLE or AWS_CONFIG_FILE.
  bucketSecret: ""
  # The name of an existing ServiceAccount for the archiver alone, such as one with a role for web identity.
  serviceAccountName: ""
  # The name of an existing PersistentVolumeClaim, on storage that does not fail together with the members' volumes.
  claim: ""
  # The name of a Secret whose key "archive.key" is the archive's key file.
  keySecret: ""
  # With authentication, the name of a Secret whose key "token" belongs to a user with the role admin.
  tokenSecret: ""
  # Further variables, such as AWS_REGION and AWS_ENDPOINT_URL.
  env: {}
  # Further options of raftkv-ctl archive run, such as --keep=7d.
  extraArgs: []
  # Further parts of the archiver's pod, which can supply a token or the program of credential_process. An init container with
  # "restartPolicy: Always" runs beside the archiver, and stops after it. The mounts are those of the archiver's container.
  initContainers: []
  extraVolumes: []
  extraVolumeMounts: []
  # The nodes report a problem while no archive is this recent.
  expect: 10m
  # The ephemeral storage must hold one copy of the state, and 128 MiB more.
  resources:
    requests: {cpu: 100m, memory: 128Mi, ephemeral-storage: 5Gi}
    limits: {memory: 512Mi}

# Setting either "backup" or "archive" starts the cluster from that state. It has no effect while any pod has data.
restore:
  # A file of raftkv-ctl backup: an http or https URL, or a path within "claim".
  backup: ""
  # An archive: s3://BUCKET/PREFIX, or a path within "claim", where the archiver uses the name of the StatefulSet. It is read
  # with archive.keySecret, archive.bucketSecret and archive.env.
  archive: ""
  # The name of an existing PersistentVolumeClaim. All pods mount it, so it must allow readers on several machines.
  claim: ""
  # The options --at and --line of raftkv-ctl archive get. The default is the latest state.
  at: ""
  line: ""
  # The option --above-version of raftkv-node restore.
  aboveVersion: ""

# Objects for the Prometheus Operator.
monitoring:
  # A PodMonitor, and an alert that fires when it finds no pod.
  podMonitor: false
  # The other alerts cover all RaftKV clusters that a Prometheus scrapes, so enable them in one release only.
  alerts: false
  # The labels by which your Prometheus selects these objects.
  labels: {}
  # With authentication, the name of a Secret whose key "token" belongs to a user with the role monitor.
  tokenSecret: ""
