# Port 8500 accepts only TLS from now on. It keeps its number, so that the Service works during the rollout.
- { op: add, path: /spec/template/spec/containers/0/args/-, value: "-hcl=ports { http = -1 https = 8500 }" }
- { op: add, path: /spec/template/spec/containers/0/startupProbe/httpGet/scheme, value: HTTPS }
- { op: add, path: /spec/template/spec/containers/0/livenessProbe/httpGet/scheme, value: HTTPS }
- { op: add, path: /spec/template/spec/containers/0/readinessProbe/httpGet/scheme, value: HTTPS }

# A server with a new volume gets the gossip key and its first certificate from the other servers.
- op: add
  path: /spec/template/spec/initContainers
  value:
    - name: prepare
      image: rutter
      command: [/bin/rutter]
      args:
        - operator
        - secure
        - -prepare=/var/lib/rutter
        - -server
        - -if-new
        - -http-addr=https://rutter:8500
        - -ca-file=/etc/rutter-prepare/roots.pem
        - -token-file=/etc/rutter-prepare/management.token
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: data, mountPath: /var/lib/rutter }
        - { name: prepare, mountPath: /etc/rutter-prepare, readOnly: true }
- op: add
  path: /spec/template/spec/volumes/-
  value:
    name: prepare
    secret: { secretName: rutter-prepare }
