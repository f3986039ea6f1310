# Values of the chart. `##` opens a section of README.md, which is made from this file (`cargo xtask chart --write`); the comment
# above a value is its description there.

## Image

image:
  # Registry of the image. It is not published: make it with `cargo xtask image --build` as `localhost/halley`, and load it onto the
  # machines or push it to a registry of yours.
  registry: localhost
  repository: halley
  # Empty: the chart's `appVersion`.
  tag: ""
  # `sha256:…`; wins over `tag`.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with credentials of the registry.
  pullSecrets: []

## Settings of all nodes

# Settings of docs/configuration.md by their names, such as `retention.events_max: 500` or `cors.origins: [https://example.org]`. The chart
# sets names, addresses, directories, TLS and `bootstrap` by itself and refuses them here. `shards` and `retention` are taken only at the
# first start of a cluster; later `halley cluster set` changes retention. The names have dots: `--set 'config.log\.level=debug'`.
config: {}

# Longest time in seconds that a node that shuts down leaves its subscribers to go elsewhere. Its pod may take this time,
# `drainDelaySeconds` and 40 s more to end.
drainSeconds: 60

# Seconds between a pod's removal from its Services and its drain, for proxies and kube-proxy to notice.
drainDelaySeconds: 5

# Listen on IPv6 too, and give Services addresses of it. Needed if pods have only IPv6 addresses, or these first. On machines without IPv6,
# pods do not start with it.
ipv6: false

# What Kubernetes appends to names of Services.
clusterDomain: cluster.local

# Replaces the name of all objects, which otherwise follows from the release's name. Never change it: with another name you get another,
# empty cluster.
fullnameOverride: ""

## Replicas: they store events and vote

core:
  # 1, 3, 5 or 7. This version of the chart does not grow or shrink a cluster: the number must equal `bootstrapReplicas`.
  replicas: 3

  # How many replicas found the cluster. Kubernetes refuses to change it, because every node is told their names at every start.
  bootstrapReplicas: 3

  # The volume of each replica. An upgrade can change none of it; docs/kubernetes.md says how volumes grow.
  persistence:
    size: 10Gi
    # Empty: the cluster's default; `-`: none.
    storageClass: ""
    accessModes: [ReadWriteOnce]
    annotations: {}

  # CPU and memory. Better set no limit for CPU: it would delay elections and acknowledgements.
  resources:
    requests:
      cpu: 250m
      memory: 512Mi

  # `soft` prefers a machine for each replica, `hard` requires it, `none` does neither.
  antiAffinity: soft

  podDisruptionBudget:
    enabled: true
    # Replicas that may be evicted at once; refused if they could be a majority.
    maxUnavailable: 1

  # Replicas whose ordinal is below this number keep their version, so that you can try an upgrade on the others.
  updatePartition: 0

  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  # Instead of `antiAffinity`.
  affinity: {}
  # Instead of a preference for as many zones as there are.
  topologySpreadConstraints: []
  priorityClassName: ""

## Edges: they store nothing and serve browsers

edge:
  replicas: 0

  # Whether `service.http` leads to edges. When you add the first edges to a running release, set it to `false` until they are ready.
  serving: true

  autoscaling:
    # If you turn it on in a running release, Kubernetes starts again from one edge; the other edges end and send their subscribers there.
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # Percent of the requested CPU.
    targetCPU: 70
    # Further metrics, in the form of autoscaling/v2.
    metrics: []

  resources:
    requests:
      cpu: 250m
      memory: 256Mi

  podDisruptionBudget:
    enabled: true
    maxUnavailable: 25%

  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Instead of a preference for as many zones and machines as there are.
  topologySpreadConstraints: []
  priorityClassName: ""

## Services

service:
  # For browsers. Leads to edges if there are any (and `edge.serving` is on), otherwise to replicas.
  http:
    type: ClusterIP
    port: 80
    annotations: {}
    # For `type: LoadBalancer`.
    loadBalancerClass: ""
    loadBalancerSourceRanges: []

  # For back ends and operators. A Service balances connections, not calls.
  grpc:
    type: ClusterIP
    port: 9090
    annotations: {}
    loadBalancerClass: ""
    loadBalancerSourceRanges: []

## Ways in

ingress:
  enabled: false
  className: ""
  # Controller whose settings for streams that stay open are added: `nginx`, `haproxy`, or empty. If HAProxy's controller refuses snippets,
  # streamed events come up to 200 ms later, and Bayeux clients need `option abortonclose` set in another way.
  preset: ""
  annotations: {}
  # Required if it is enabled.
  hosts: []
  # Paths that are served. `auth` says who may do what. Without it, `[/v1/sse, /v1/poll, /halley]` lets people read but not publish;
  # `/v1/publish` and `/v1/ws` let them publish, `/v1/channels` delete.
  paths: [/]
  # As of an Ingress: `[{hosts: […], secretName: …}]`.
  tls: []

# Routes of the Gateway API.
gateway:
  enabled: false
  # Gateways that take the routes: `[{name: …, namespace: …}]`.
  parentRefs: []
  hostnames: []
  # As of `ingress.paths`.
  paths: [/]
  # Sets `timeouts.request: 0s`, without which some gateways end streams; some refuse the field.
  noTimeout: true
  # Hostnames for back ends, in a GRPCRoute; they must differ from `hostnames`.
  grpcHostnames: []

## TLS

tls:
  # TLS between nodes, and for back ends on the grpc listener. Without it everybody who reaches the pods can be a node of the cluster.
  enabled: false

  # A Secret with `tls.crt`, `tls.key` and `ca.crt`; docs/kubernetes.md names what the certificate must carry.
  existingSecret: ""

  # Without `existingSecret`: the issuer by which cert-manager makes the certificate, `{name: …, kind: Issuer}`.
  issuerRef: {}

  # Only back ends with a certificate may use the grpc listener. An authority in `clientSecret` must have signed it; without that Secret
  # `ca.crt` must have, and then back ends could also be nodes.
  clientAuth: false

  # A Secret whose `ca.crt` has the authority of back ends and also that of nodes, which `helm test` and commands in pods need.
  clientSecret: ""

  # A Secret with `tls.crt` and `tls.key` for the http listener: browsers then speak TLS to the pods, and plain HTTP is refused.
  httpSecret: ""

## Who may do what

# Without any of it, and without `auth.…` in `config`, everybody who reaches the http or grpc listener may read, publish and delete. With it
# everybody may do only what is granted: docs/access.md.
auth:
  # A Secret with keys that tokens are checked with: `kubectl create secret generic halley-keys --from-file=token.pub`.
  existingSecret: ""

  # Entries of `existingSecret` that are keys.
  keys: [token.pub]

  # Entry of `existingSecret` with the secret that signs requests to `auth.hook_url`; empty: they are not signed.
  hookSecretKey: ""

  # A Secret whose entry `token` is the token of commands in pods, such as `halley publish`, and of `helm test`. Another token in it counts
  # within minutes. Without it `helm test` only asks whether the nodes are ready.
  commandSecret: ""

## Security

# Only nodes reach the peer port, and only nodes, `helm test` and `opsFrom` the ops port. Needs a network plugin that enforces policies.
networkPolicy:
  enabled: false
  # Peers of a NetworkPolicy, such as Prometheus: `[{namespaceSelector: {…}}]`; empty: everybody.
  opsFrom: []
  # The same for back ends on the grpc port.
  grpcFrom: []

serviceAccount:
  # An existing one; empty: `default`. Halley never talks to Kubernetes, and no token is mounted.
  name: ""

## Watching

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

## More

# Further environment variables of all nodes, in the form of a container's `env`.
extraEnv: []

# Further objects, rendered as templates. Write an object as text if it has templates other than values in quotes.
extraObjects: []
