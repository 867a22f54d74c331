# docs/manual/kubernetes.md explains how to install and operate this chart.

image:
  # Where you have pushed the result of `make image`. You must set this.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The start of the names of all objects. The default is RELEASE-rutter, or RELEASE if that contains "rutter".
fullnameOverride: ""

datacenter: dc1
# The DNS domain of rutter, and the DNS domain of Kubernetes.
domain: consul
clusterDomain: cluster.local
logLevel: info

secrets:
  # Your own Secret with the gossip key and the tokens. Without it, the chart generates them once.
  # It needs the keys gossip-key, backup-secret, management-token, agent-token, dns-token, sink-token and metrics-token,
  # without trailing line feeds. The manual shows the keys for external servers.
  existingSecret: ""

tls:
  # Your own Secrets with ca.crt, tls.crt and tls.key. Without them, the chart creates an authority and signs with it.
  # Both certificates must allow server and client authentication, and include localhost. The servers' certificate also
  # needs server.DATACENTER.DOMAIN and the names of the API's Service.
  # With external servers, agentSecret needs only ca.crt, unless you turn off externalServers.autoEncrypt.
  serverSecret: ""
  agentSecret: ""
  # Further names and addresses under which clients reach the API. A rollback leaves the certificates alone, so
  # follow it with `helm upgrade --reuse-values` if that revision needs other names.
  extraDNSNames: []
  extraIPAddresses: []
  # How long the chart's certificates are valid. An upgrade in the second half of that time renews them.
  # To renew one earlier, first remove the annotation rutter/renew-after from its Secret.
  validityDays: 730

externalServers:
  # Entries of retry_join. If there are any, the chart runs no servers, and its agents run the source and the sink.
  join: []
  # Whether the agents get their certificates from those servers.
  autoEncrypt: true

# Lets the API server refuse a `kubectl scale` or `helm rollback` that would leave no leader or restore a replaced secret.
# ValidatingAdmissionPolicies belong to no namespace. So `enabled` defaults to `source.enabled`, with which the chart needs
# cluster-wide permissions anyway.
admissionPolicies: {}

server:
  # 1, 3, 5 or 7. Before you lower it, read "Scaling" in the manual.
  replicas: 3
  # Kubernetes does not let an upgrade change these two.
  storage: 10Gi
  storageClass: ""
  # Further keys of rutter's configuration.
  extraConfig: {}
  resources:
    requests: { cpu: 100m, memory: 128Mi }
  # The default prefers a different Node for each Pod.
  affinity: {}
  nodeSelector: {}
  tolerations: []
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# The client agents, which answer DNS. Each holds the whole catalog in memory.
agent:
  replicas: 2
  extraConfig: {}
  resources:
    requests: { cpu: 50m, memory: 128Mi }
  affinity: {}
  nodeSelector: {}
  tolerations: []
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start would open the private files in the data directory to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# The Service for the API and the web UI.
api:
  type: ClusterIP
  annotations: {}
  ui: true

dns:
  # A fixed address lets you configure CoreDNS before you install.
  clusterIP: ""
  annotations: {}

# Registers the Services of this cluster.
source:
  enabled: true
  # Give each Kubernetes cluster of one datacenter its own name.
  name: cluster
  # The service names that each namespace may take by an annotation, for example { shop: [web, "shop-*"] }.
  serviceNames: {}
  # Further keys of the block: "Kubernetes source" in docs/manual/configuration.md.
  config: {}

# Exports the services of the catalog as Services.
sink:
  enabled: false
  name: cluster
  # A namespace that exists. The default is the namespace of the release.
  namespace: ""
  # Further keys of the block: "Kubernetes sink" in docs/manual/configuration.md.
  config: {}

# Each server saves snapshots in /backups.
backups:
  interval: 1h
  keep: 48
  # Kubernetes does not let an upgrade change the following values, because they define the volumes.
  enabled: true
  storage: 10Gi
  storageClass: ""
  # A claim with the mode ReadWriteMany for all servers, instead of a second volume for each.
  existingClaim: ""

metrics:
  # For the Prometheus Operator. Without it, scrape /metrics on port 8501 with HTTPS, ca.crt, the server name localhost,
  # and metrics-token as the bearer token.
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
