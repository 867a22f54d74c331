{{/* The Pod template of a component. */}}
{{- define "rutter.pod" -}}
{{- $values := .root.Values -}}
{{- $own := get $values .component -}}
{{- $name := include "rutter.name" .root -}}
metadata:
  labels: {{- merge (include "rutter.selector" . | fromYaml) $own.podLabels | toYaml | nindent 4 }}
  {{- with $own.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if eq .component (include "rutter.mainComponent" .root) }}
  serviceAccountName: {{ $name }}
  {{- else }}
  automountServiceAccountToken: false
  {{- end }}
  enableServiceLinks: false
  securityContext: {{- toYaml $values.podSecurityContext | nindent 4 }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}

  {{- range $key := list "affinity" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
  {{- with get $own $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- if not $own.affinity }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- include "rutter.selector" . | nindent 16 }}
  {{- end }}
  containers:
    - {{ include "rutter.container" . | indent 6 | trim }}
  volumes:
    - name: tls
      secret:
        secretName: {{ include "rutter.tlsSecretName" . }}
        defaultMode: 0440
    {{- if eq .component "agent" }}
    - name: data
      emptyDir: {}
    {{- else if $values.backups.enabled }}
    - name: backup-secret
      secret:
        secretName: {{ include "rutter.secretName" .root }}
        defaultMode: 0440
        items: [{ key: backup-secret, path: secret }]
    {{- with $values.backups.existingClaim }}
    - name: backups
      persistentVolumeClaim: { claimName: {{ quote . }} }
    {{- end }}
    {{- end }}
{{- end -}}

{{- define "rutter.container" -}}
{{- $values := .root.Values -}}
{{- $isServer := eq .component "server" -}}
{{- $repository := required "Set image.repository to where you have pushed the image of rutter" $values.image.repository -}}
name: rutter
image: {{ printf "%s:%s" $repository ($values.image.tag | default .root.Chart.AppVersion) | quote }}
imagePullPolicy: {{ $values.image.pullPolicy }}
command: [/bin/rutter, entrypoint]
args: [agent, -node=$(POD_NAME), -advertise=$(POD_IP)]
env: {{- include "rutter.environment" . | nindent 2 }}
ports:
  {{- if $isServer }}
  - { name: server, containerPort: 8300 }
  {{- end }}
  - { name: gossip, containerPort: 8301, protocol: TCP }
  - { name: gossip-udp, containerPort: 8301, protocol: UDP }
  - { name: https, containerPort: 8501 }
  - { name: dns, containerPort: 8600, protocol: UDP }
  - { name: dns-tcp, containerPort: 8600, protocol: TCP }
{{- /* This path responds also without a leader. */}}
startupProbe:
  httpGet: { path: /v1/status/leader, port: https, scheme: HTTPS }
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 300
livenessProbe:
  httpGet: { path: /v1/status/leader, port: https, scheme: HTTPS }
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: { path: {{ ternary "/v1/rutter/ready" "/v1/rutter/ready/dns" $isServer }}, port: https, scheme: HTTPS }
  periodSeconds: 3
  timeoutSeconds: 3
{{- /* kube-proxy needs a moment until it sends no more requests to a Pod that is being deleted. */}}
lifecycle:
  preStop:
    sleep: { seconds: 5 }
resources: {{ toJson (get $values .component).resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
volumeMounts:
  - { name: data, mountPath: /var/lib/rutter }
  - { name: tls, mountPath: /etc/rutter/tls, readOnly: true }
  {{- if and $isServer $values.backups.enabled }}
  - { name: backups, mountPath: /backups }
  - { name: backup-secret, mountPath: /etc/rutter/backup, readOnly: true }
  {{- end }}
{{- end -}}

{{- define "rutter.environment" -}}
{{- $extra := deepCopy (get .root.Values .component).extraConfig -}}
{{- $config := mergeOverwrite (include "rutter.config" . | fromYaml) $extra | toPrettyJson -}}
- { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
{{- if eq .component "server" }}
{{- /* Pods that are added later then never create a second cluster. */}}
- { name: RUTTER_HEADLESS_SERVICE, value: {{ include "rutter.headlessService" .root }} }
{{- end }}

{{- /* A Pod gets only the secrets that its configuration names: $(DNS_TOKEN) is the key dns-token. */}}
{{- range $reference := regexFindAll `\$\([A-Z_]+_(KEY|TOKEN)\)` $config -1 | uniq }}
{{- $variable := trimAll "$()" $reference }}
- name: {{ $variable }}
  valueFrom:
    secretKeyRef: { name: {{ include "rutter.secretName" $.root }}, key: {{ lower $variable | replace "_" "-" }} }
{{- end }}
- name: CONSUL_LOCAL_CONFIG
  value: | {{- $config | nindent 4 }}

{{- /* These are for commands that run through `kubectl exec`. */}}
- { name: CONSUL_HTTP_ADDR, value: "https://localhost:8501" }
- { name: CONSUL_CACERT, value: /etc/rutter/tls/ca.crt }
{{- if eq .component "server" }}
- { name: CONSUL_HTTP_TOKEN, value: $(MANAGEMENT_TOKEN) }
{{- end }}
{{- end -}}
